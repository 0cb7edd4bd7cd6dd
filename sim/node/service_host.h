// Runs the real api::Service on a simulated server. It replaces net::Server by opening and closing a handler for each
// call, and reports applied entries to NodeCheck.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "api/common/options.h"
#include "net/server.h"
#include "node/replica.h"
#include "sim/node/node_check.h"
#include "sim/world/world.h"

namespace conclave::api {
class Service;
class Timeline;
}  // namespace conclave::api

namespace conclave::sim {

// The credentials that a client presents with a call.
struct Credentials {
  std::string token;
  bool uses_bearer_header = false;  // the token travels in `authorization` instead of `token`
  std::string certificate;          // the common name of the client certificate
  bool is_member = false;           // the certificate is a server's
  bool is_forwarded = false;        // the certificate is that of a proxy, which has passed the call on
  bool is_local = false;            // the call comes through the local socket
};

// Clients that do not test access control are root, because another workload may switch it on.
[[nodiscard]] inline Credentials root_credentials() {
  return {.certificate = "root"};
}

// A simulated RPC. Its callbacks run as separate scheduler events, never from inside the server. Each may be empty.
struct ServiceCall {
  std::string path;
  Credentials credentials = root_credentials();
  std::string address;
  // `applied` is how far the server had applied the log when it sent the message.
  std::function<void(const std::string& message, LogIndex applied)> on_message;
  // Not called if the call is cancelled or the server dies.
  std::function<void(const net::GrpcStatus& status)> on_finish;
  // Called instead of on_finish if the server dies.
  std::function<void()> on_broken;
};

class ServiceHost final : private node::ReplicaClients {
 public:
  // Registers itself for the replica's callbacks. `wake` schedules an iteration of the server's event loop.
  ServiceHost(World& world, NodeCheck& check, size_t node, node::Replica& replica, api::ServiceOptions options,
              std::function<void()> wake);
  ~ServiceHost() override;

  // The client chooses a call id that is unique in the run. The other functions ignore an ended call.
  void open(uint64_t id, ServiceCall call);
  void send(uint64_t id, const std::string& message);
  void half_close(uint64_t id);
  void cancel(uint64_t id);
  // While the client is not reading, the server sees a full send buffer.
  void set_client_reading(uint64_t id, bool is_reading);

  [[nodiscard]] api::Timeline& timeline();
  // Proposes a quota, which may be smaller than the API allows.
  void force_quota(uint64_t bytes);
  // Returns the number of writes that the replica has refused or given up on.
  [[nodiscard]] uint64_t failed_write_count() const { return failed_write_count_; }

  // Finishes an event loop iteration. Returns whether another one is needed immediately.
  [[nodiscard]] bool turn_end(Instant now);
  [[nodiscard]] Instant next_deadline() const;

 private:
  class SimulatedCall;

  void on_write_applied(node::RequestId ticket, const keyspace::Reply& reply) override;
  void on_write_refused(node::RequestId ticket, node::RequestRefusal refusal) override;
  void on_write_unknown(node::RequestId ticket) override;
  void on_read_ready(node::RequestId ticket) override;
  void on_read_refused(node::RequestId ticket, node::RequestRefusal refusal) override;
  void on_keep_alive_done(node::RequestId ticket, std::span<const int64_t> ttl_ms) override;
  void on_keep_alive_refused(node::RequestId ticket, node::RequestRefusal refusal) override;
  void on_change_done(node::RequestId ticket) override;
  void on_change_refused(node::RequestId ticket, node::ChangeRefusal refusal) override;
  void on_change_unknown(node::RequestId ticket) override;
  void on_applied(const keyspace::Effects& effects) override;
  void before_state_replaced() override;
  void on_state_loaded() override;
  void on_role_changed(const raft::Status& status) override;

  [[nodiscard]] api::AccessOptions access_options();
  [[nodiscard]] SimulatedCall* find_open(uint64_t id);
  void check_coordination();

  World& world_;
  NodeCheck& check_;
  const size_t node_;
  node::Replica& replica_;
  const std::function<void()> wake_;
  Random random_;
  std::unique_ptr<api::Service> service_;
  std::map<uint64_t, std::unique_ptr<SimulatedCall>> calls_;
  std::vector<uint64_t> ended_calls_;  // their handlers are destroyed at the end of the turn
  bool is_stopping_ = false;           // the process has died, so nothing more reaches a client
  uint64_t failed_write_count_ = 0;
  uint64_t turns_since_check_ = 0;
  node::RequestId last_forced_request_ = UINT64_MAX;  // counts down, so that it never meets the service's ids
};

}  // namespace conclave::sim
