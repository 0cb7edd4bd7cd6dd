// A simulated client that watches a group through the real API (api/native/groups.h). It moves between servers, resumes
// or starts over, and sometimes stops reading. GroupCheck verifies what it receives.
#pragma once

#include <memory>
#include <string>

#include "base/random.h"
#include "net/server.h"
#include "sim/coordination/checks/group_check.h"
#include "sim/world/world.h"

namespace conclave::sim {

class NodeCluster;

// The server side of one Watch call, which forwards messages to the simulated client.
class GroupCall final : public net::ServerCall, public std::enable_shared_from_this<GroupCall> {
 public:
  class Client {
   public:
    virtual ~Client() = default;
    virtual void on_group_change(const v1::GroupChange& change) = 0;
    // This is the last callback of the call.
    virtual void on_group_call_ended() = 0;
  };
  GroupCall(World& world, Random random, Client& client) : world_(world), random_(random), client_(&client) {}

  // ---- net::ServerCall ----
  [[nodiscard]] std::string_view path() const override { return "/conclave.v1.Groups/Watch"; }
  [[nodiscard]] std::string_view header(std::string_view) const override { return {}; }
  [[nodiscard]] Instant deadline() const override { return kNever; }
  void send(std::string message) override;
  void finish(const net::GrpcStatus& status) override;
  // Reports a full send buffer while the client is not reading.
  [[nodiscard]] size_t queued_bytes() const override { return is_client_reading_ ? 0 : size_t{1} << 30; }

  // ---- Called by the server ----
  void begin(std::unique_ptr<net::CallHandler> handler, const v1::WatchGroup& request);
  [[nodiscard]] bool is_finished() const { return is_finished_; }
  // Destroys the handler. Called when the server stops or the client disconnects.
  void end();
  void set_client_reading(bool read);

  // ---- Called by the client ----
  void forget_client() { client_ = nullptr; }

 private:
  void send_to_client(std::function<void()> step);

  World& world_;
  Random random_;
  Client* client_;
  std::unique_ptr<net::CallHandler> handler_;
  bool is_client_reading_ = true;
  bool is_finished_ = false;
  Instant last_arrival_{};  // when the last message reaches the client
};

class GroupWatcher final : public GroupCall::Client {
 public:
  GroupWatcher(World& world, NodeCluster& cluster, GroupCheck& check, Random random, std::string group);
  ~GroupWatcher() override;

  void start();
  void begin_liveness_phase();
  void switch_server();
  [[nodiscard]] size_t server() const { return server_; }
  [[nodiscard]] std::string describe_lag() const { return check_.describe_lag(state_); }

  void on_group_change(const v1::GroupChange& change) override;
  void on_group_call_ended() override;

 private:
  void connect();
  void disconnect();
  void schedule_fault();

  World& world_;
  NodeCluster& cluster_;
  GroupCheck& check_;
  Random random_;
  GroupCheck::Watcher state_;
  size_t server_ = SIZE_MAX;
  std::shared_ptr<GroupCall> call_;
  bool is_connecting_ = false;
  bool faults_stopped_ = false;
};

}  // namespace conclave::sim
