// The workload of the access suite. Calls arrive at random times, without waiting for earlier ones, and use every kind
// of credentials. The clients provoke two races that are too narrow to occur by chance: calling a server that has not
// yet applied a rule change, and attaching a key to a lease just before a write that names the lease.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "sim/access/access_calls.h"
#include "sim/access/access_operator.h"
#include "sim/access/access_redirects.h"
#include "sim/access/access_requests.h"

namespace conclave::sim {

class AccessClients final : public Workload {
 public:
  AccessClients(World& world, NodeCluster& cluster, RunResult& result);
  void start() override;
  // Stops the load. From now on root must be able to log in and to write through every server.
  void begin_liveness_phase() override;
  [[nodiscard]] std::string describe_pending_work() const override;

 private:
  struct Session {
    int64_t id = 0;
    std::string user;
    uint64_t sequence = 0;
  };

  void schedule_repeatedly(Duration mean, void (AccessClients::*act)());
  [[nodiscard]] Caller draw_caller(const std::string& user);
  [[nodiscard]] Caller draw_caller() { return draw_caller(draw_user(random_)); }

  void run_operator_action();
  void transfer() { calls_.transfer_leadership(); }
  void renew_token();
  void log_in(size_t node, const std::string& name, const std::string& password);
  void send_key_request();
  void grant_lease();
  void watch();
  void redirect() { redirects_.redirect(draw_caller()); }
  void probe_lagging_servers();

  void open_session();
  void acquire(Session session);
  void release(Session session, const std::string& name, int64_t token);

  void check_server_liveness(size_t node);

  NodeCluster& cluster_;
  AccessCalls calls_;
  AccessCheck& access_check_;
  Random random_;
  AccessRequests requests_;
  AccessOperator operator_;
  AccessRedirects redirects_;
  std::map<std::string, std::vector<Caller>> tokens_by_user_;  // each user's tokens, oldest first
  std::map<std::string, std::string> last_passwords_;          // keyed by user name
  size_t pending_rule_change_count_ = 0;
  bool is_load_stopped_ = false;
  std::set<size_t> servers_awaiting_liveness_;
};

}  // namespace conclave::sim
