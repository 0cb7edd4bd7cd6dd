// VectorRecorder is one session of a simulated client. It makes random calls on the C++ core, connects the core to the
// simulated servers, and writes down each input with what the core did, as a conformance vector.
//
// The other cores talk HTTP, where a few answers mean something else than on a stream. The vector ends before such an
// answer, and the session is left to expire.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include <nlohmann/json.hpp>

#include "base/random.h"
#include "sim/coordination/session_link.h"
#include "sim/run/runner.h"
#include "sim/vectors/player.h"

namespace conclave::sim {

class VectorRecorder final : public SessionLink::Client, public std::enable_shared_from_this<VectorRecorder> {
 public:
  static constexpr const char* kPool = "pool";

  VectorRecorder(World& world, NodeCluster& cluster, Random random, RunResult& result);
  void start();
  void end();
  [[nodiscard]] bool has_ended() const { return has_ended_; }
  [[nodiscard]] nlohmann::json vector(const std::string& name) const;

  void on_link_up() override;
  void on_link_response(const v1::SessionResponse& response) override;
  void on_link_down() override;
  [[nodiscard]] bool is_paused() const override { return false; }
  [[nodiscard]] Instant unreachable_until(size_t /*node*/) const override { return unreachable_until_; }

 private:
  // The callback is dropped if the vector has ended by then.
  void after(Duration pause, std::function<void()> callback);
  [[nodiscard]] Instant now() const;
  [[nodiscard]] Instant next_deadline() const;
  void step(nlohmann::json action);
  void record(nlohmann::json action);

  void act();
  void call(nlohmann::json action);
  void acquire();
  void end_a_claim();
  void return_an_item(bool only_if_recalled);
  void break_claim(const std::string& name, int64_t session);
  void disturb();

  void connect();
  void send(const v1::SessionRequest& request);
  void on_renewal_answered(const v1::SessionsKept& kept);
  [[nodiscard]] bool differs_over_http(const v1::SessionResponse& response) const;

  World& world_;
  NodeCluster& cluster_;
  Random random_;
  RunResult& result_;
  const Instant began_;
  const Duration ttl_;
  const uint64_t refusal_percent_;
  VectorPlayer player_;
  nlohmann::json steps_ = nlohmann::json::array();
  bool has_ended_ = false;
  Instant timer_at_ = kNever;
  uint64_t last_label_ = 0;
  std::set<Instant> wait_ends_;
  std::set<std::string> names_with_timed_waits_;

  std::shared_ptr<SessionLink> link_;
  bool is_link_up_ = false;
  uint64_t links_ = 0;
  Instant unreachable_until_{};
  std::map<uint64_t, v1::SessionRequest> last_attempts_;  // by sequence number
  uint64_t last_renewal_ = 0;
  // The unanswered renewals by id. A vector answers the oldest first, so a newer one may wait here with its error.
  std::map<uint64_t, std::optional<std::string>> renewals_;
};

}  // namespace conclave::sim
