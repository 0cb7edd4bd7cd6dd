// ServiceHost: the product's whole api::Service on a simulated server. It stands in for net::Server: it opens a handler
// for each call and ends it as the wire would. It also shows NodeCheck what the replica applies.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>

#include "api/options.h"
#include "net/server.h"
#include "node/replica.h"
#include "sim/node_check.h"
#include "sim/world.h"

namespace conclave::api {
class Service;
}

namespace conclave::sim {

// What a client shows with a call.
struct Credentials {
  std::string token;
  bool as_bearer = false;   // the token travels in `authorization` instead of `token`
  std::string certificate;  // its common name
  bool is_member = false;   // the certificate is a server's
  bool is_local = false;    // the call comes through the local socket
};

// The callbacks run in events of their own, never inside the server's turn.
struct ServiceCall {
  std::string path;
  Credentials credentials;
  std::string address;
  // `applied` is how far the server had applied the log when it sent the message.
  std::function<void(const std::string& message, LogIndex applied)> on_message;
  // Not called if the call is cancelled or the server dies.
  std::function<void(const net::GrpcStatus& status)> on_finish;
};

class ServiceHost final : private node::ReplicaClients {
 public:
  // Becomes the replica's clients. `wake` asks the server for a turn.
  ServiceHost(World& world, NodeCheck& check, size_t node, node::Replica& replica, api::ServiceOptions options,
              std::function<void()> wake);
  ~ServiceHost() override;

  // The client chooses an id that is unique in the run. The other three ignore a call that has ended.
  void open(uint64_t id, ServiceCall call);
  void send(uint64_t id, const std::string& message);
  void half_close(uint64_t id);
  void cancel(uint64_t id);

  // Returns whether another turn is due at once.
  [[nodiscard]] bool turn_end(Instant now);
  [[nodiscard]] Instant next_deadline() const;

 private:
  class Wire;

  void on_write_applied(node::Ticket ticket, const keyspace::Reply& reply) override;
  void on_write_refused(node::Ticket ticket, node::RequestRefusal refusal) override;
  void on_write_unknown(node::Ticket ticket) override;
  void on_read_ready(node::Ticket ticket) override;
  void on_read_refused(node::Ticket ticket, node::RequestRefusal refusal) override;
  void on_kept_alive(node::Ticket ticket, std::span<const int64_t> ttl_ms) override;
  void on_keep_alive_refused(node::Ticket ticket, node::RequestRefusal refusal) override;
  void on_change_done(node::Ticket ticket) override;
  void on_change_refused(node::Ticket ticket, node::ChangeRefusal refusal) override;
  void on_change_unknown(node::Ticket ticket) override;
  void on_applied(const keyspace::Effects& effects) override;
  void on_state_replaced() override;
  void on_state_loaded() override;
  void on_role_changed(const raft::Status& status) override;

  [[nodiscard]] api::AccessOptions access_options();
  [[nodiscard]] Wire* find_open(uint64_t id);

  World& world_;
  NodeCheck& check_;
  const size_t node_;
  node::Replica& replica_;
  const std::function<void()> wake_;
  Random random_;
  std::unique_ptr<api::Service> service_;
  std::map<uint64_t, std::unique_ptr<Wire>> wires_;
};

}  // namespace conclave::sim
