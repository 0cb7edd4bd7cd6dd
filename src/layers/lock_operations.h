// Implements Acquire and Release (conclave/v1/lock.proto).
#pragma once

#include "layers/operation.h"
#include "layers/session_claims.h"

namespace conclave::layers {

// Creates a claim on each name in one log entry. The operation completes when all claims are granted.
class AcquireOperation final : public Operation {
 public:
  AcquireOperation(SessionsWorld& world, SessionClaims& claims) : world_(world), claims_(claims) {}
  [[nodiscard]] std::string_view fault_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool looks(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool stands_in_line() const override { return true; }
  [[nodiscard]] std::optional<Duration> waits_up_to(const v1::SessionRequest& request) const override;
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;

 private:
  [[nodiscard]] std::optional<bool> is_free(const std::string& name, uint32_t at_once);

  SessionsWorld& world_;
  SessionClaims& claims_;
};

class ReleaseOperation final : public Operation {
 public:
  ReleaseOperation(SessionsWorld& world, SessionClaims& claims) : world_(world), claims_(claims) {}
  [[nodiscard]] std::string_view fault_of(const v1::SessionRequest&) const override { return {}; }
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override {
    return {request.release().name()};
  }
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;

 private:
  SessionsWorld& world_;
  SessionClaims& claims_;
};

// Starts tracking the claims of an applied Acquire or Campaign, and returns whether they are granted, waiting or lost.
[[nodiscard]] Outcome claimed(SessionsWorld& world, SessionClaims& claims, const Asking& asking, ClaimKind kind);
// Stops tracking the released claim and builds the response.
[[nodiscard]] v1::SessionResponse released(SessionClaims& claims, const Asking& asking, int64_t token);

}  // namespace conclave::layers
