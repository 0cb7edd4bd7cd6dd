// One history of a cluster: three voters and a standby, each the production Replica and api::Service, advanced in fixed
// steps. A write is durable, and a frame arrives, in the next step.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "env/clock.h"
#include "keyspace/keyspace.h"
#include "net/server.h"
#include "node/testing/stepped_server.h"
#include "sim/queues/attempts_check.h"
#include "sim/region/idle_worker_check.h"

namespace conclave::sim {

// A call to a server of a region. Its client may keep it after the region has ended.
class RegionCall final : public net::ServerCall {
 public:
  // The user of all calls but root's, should access control be switched on.
  static constexpr const char* kUser = "app";

  RegionCall(std::string_view path, size_t server, bool is_root) : path_(path), server_(server), is_root_(is_root) {}

  // --- The client's side
  void send_request(const std::string& message);
  void cancel();
  [[nodiscard]] bool has_ended() const { return has_ended_; }
  std::deque<std::string> responses;
  std::optional<net::GrpcStatus> status;  // unset unless the server has ended the call

  // --- net::ServerCall
  [[nodiscard]] std::string_view path() const override { return path_; }
  [[nodiscard]] std::string_view header(std::string_view name) const override {
    return is_root_ && name == "conclave-operator" ? "true" : "";
  }
  [[nodiscard]] Instant deadline() const override { return kNever; }
  [[nodiscard]] size_t queued_bytes() const override { return 0; }
  [[nodiscard]] std::string client() const override { return {}; }
  [[nodiscard]] net::ClientIdentity identity() const override {
    return {.certificate_name = is_root_ ? "root" : kUser};
  }
  void send(std::string message) override { responses.push_back(std::move(message)); }
  void finish(const net::GrpcStatus& ended) override {
    status = ended;
    has_ended_ = true;
  }

 private:
  friend class Region;
  const std::string path_;
  const size_t server_;
  const bool is_root_;
  bool has_ended_ = false;
  std::unique_ptr<net::CallHandler> handler_;
};

[[nodiscard]] std::string save_state(keyspace::Keyspace& keyspace);
[[nodiscard]] std::unique_ptr<keyspace::Keyspace> load_state(const std::string& saved);

class Region {
 public:
  static constexpr size_t kVoters = 3;
  static constexpr size_t kStandby = kVoters;  // the index of the last server

  // All servers begin with the `saved` state, as those of a restore do. `clock` must outlive the region. Without a
  // `history`, the cluster's id derives from the seed.
  Region(env::Clock& clock, std::string saved, uint64_t seed, keyspace::ClusterHistory history = {});
  Region(const Region&) = delete;
  Region& operator=(const Region&) = delete;
  ~Region();

  [[nodiscard]] static NodeId member_of(size_t server) { return NodeId(server + 1); }

  void step();
  // Proposes it, unless it has been done. Returns whether it has.
  bool make_standby_a_spare();
  [[nodiscard]] std::optional<std::string> find_disagreement(size_t server);
  // Returns an empty string unless work has waited beside an idle worker, or a task has had too many attempts.
  [[nodiscard]] std::string work_violation() const { return idle_workers_.violation() + attempts_violation_; }
  // For a suite whose workers never close their sessions, and whose outages excuse a crash for at most `excused_for`.
  void count_crashes(Duration excused_for) { crashes_excused_for_ = excused_for; }
  // Drops the frames to and from the server until then. Its clients still reach it.
  void cut_off(size_t server, Instant until);
  // The server loses its calls and the writes that are not durable yet, and starts again at once.
  void crash(size_t server);
  [[nodiscard]] std::shared_ptr<RegionCall> open(size_t server, std::string_view path, bool is_root = false);
  // Makes a call with one request.
  std::shared_ptr<RegionCall> call(size_t server, std::string_view path, const std::string& request,
                                   bool is_root = false);
  [[nodiscard]] const keyspace::ClusterHistory& history() const { return history_; }

  [[nodiscard]] keyspace::Keyspace& keyspace(size_t server);
  // Returns the state of the server that has applied most.
  [[nodiscard]] keyspace::Keyspace& newest_keyspace();

 private:
  struct Server;

  [[nodiscard]] static size_t index_of(NodeId member) { return member.value() - 1; }
  void start(Server& server);

  env::Clock& clock_;
  const std::string saved_;
  const uint64_t seed_;
  const keyspace::ClusterHistory history_;
  std::deque<node::testing::SentFrame> frames_;
  std::vector<std::unique_ptr<Server>> servers_;
  std::vector<std::shared_ptr<RegionCall>> calls_;
  IdleWorkerCheck idle_workers_;
  AttemptsCheck attempts_;
  std::string attempts_violation_;
  std::optional<Duration> crashes_excused_for_;
  Instant faults_end_at_ = clock_.now();
};

}  // namespace conclave::sim
