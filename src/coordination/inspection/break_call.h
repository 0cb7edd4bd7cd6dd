// Takes a lock or a term from its holder without an overlap. No holder acknowledges a request, so the only evidence
// that it has stopped is a release or an expiry (docs/internals/safety.md, rule 2). The claim is never deleted here.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "conclave/v1/lock.pb.h"
#include "coordination/claims/owned_claim.h"
#include "coordination/inspection/inspection_call.h"

namespace conclave::coordination {

inline constexpr Duration kBreakPollInterval = std::chrono::milliseconds(100);

// Returns how long after its last renewal a lease ends at the latest, with the leader's margin for the drift of clocks.
[[nodiscard]] constexpr Duration expiry_after(Duration ttl) {
  return ttl * 103 / 100;
}

class BreakCall : public ReadModifyWriteCall {
 public:
  using ReadModifyWriteCall::ReadModifyWriteCall;

  void on_request(ByteView message) override;
  bool run_step(uint32_t& units) final;
  void on_timer(Instant /*now*/) final { begin(); }

 protected:
  // `event` is the name under which the server logs the break.
  void start(v1::BreakLock request, std::string_view event);
  // Adds to each command what makes the right client the next holder. If it returns false, it has ended the call.
  [[nodiscard]] virtual bool add_successor(CommandBuilder& /*command*/) { return true; }
  void done() final;

 private:
  enum class Stage : uint8_t { kAsk, kStopRenewals };

  void find_claim();
  void follow_claim(const OwnedClaim& claim);
  [[nodiscard]] bool may_end(LeaseId lease);
  void fail_as_foreign();

  v1::BreakLock request_;
  std::string_view event_;
  v1::BreakOutcome outcome_;
  std::optional<OwnedClaim> claim_;
  std::string holder_description_;
  Stage stage_ = Stage::kAsk;
  Duration ttl_{};
  Instant next_stage_at_;
};

}  // namespace conclave::coordination
