// AccessClients: the load of suite access. Calls arrive at random times whatever became of earlier ones, with every
// kind of credentials. Two races are too narrow to be met by chance, so the clients provoke them: a call to a server
// that has not yet applied a change of the rules, and a key put on a lease just ahead of a write that names the lease.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "sim/access_cluster.h"
#include "sim/access_operator.h"
#include "sim/access_requests.h"

namespace conclave::sim {

class AccessClients {
 public:
  explicit AccessClients(AccessCluster& cluster);
  void start();
  // The load stops. From now on root must be able to log in and to write through every server.
  void begin_liveness();
  [[nodiscard]] std::string why_not_done() const;

 private:
  struct Session {
    int64_t id = 0;
    std::string user;
    uint64_t sequence = 0;
  };

  void repeat(Duration mean, void (AccessClients::*act)());
  [[nodiscard]] Caller draw_caller(const std::string& user);
  [[nodiscard]] Caller draw_caller() { return draw_caller(draw_user(random_)); }

  void operate();
  void transfer() { cluster_.transfer_leadership(); }
  void renew_token();
  void log_in(size_t node, const std::string& name, const std::string& password);
  void use_keys();
  void grant_lease();
  void watch();
  void probe_lagging_servers();

  void open_session();
  void acquire(Session session);
  void release(Session session, const std::string& name, int64_t token);

  void prove_live(size_t node);

  AccessCluster& cluster_;
  AccessCheck& oracle_;
  Random random_;
  AccessRequests requests_;
  AccessOperator operator_;
  std::map<std::string, std::vector<Caller>> tokens_;  // by user, oldest first
  std::map<std::string, std::string> last_passwords_;  // by user
  int64_t leases_ = 0;                                 // sessions take their numbers from here too
  size_t changes_open_ = 0;
  bool has_stopped_ = false;
  std::set<size_t> unproven_;
};

}  // namespace conclave::sim
