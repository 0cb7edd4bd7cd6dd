// Implements Acquire and Release (conclave/v1/lock.proto).
#pragma once

#include "coordination/claims/session_claims.h"
#include "coordination/session/operation.h"

namespace conclave::coordination {

// Says why a session cannot claim a name, given that it is a candidate already or the key of its claim exists.
[[nodiscard]] Refusal refuse_second_claim(const keyspace::View& view, ByteView name, SessionId session);

// Creates a claim on each name in one log entry. The operation completes when all claims are granted.
class AcquireOperation final : public Operation {
 public:
  AcquireOperation(SessionsBackend& backend, SessionClaims& claims) : backend_(backend), claims_(claims) {}
  [[nodiscard]] std::string_view validate(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool reads_keys(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool queues_claim() const override { return true; }
  [[nodiscard]] std::optional<Duration> wait_timeout(const v1::SessionRequest& request) const override;
  void require_access(access::Check& check, const OperationContext& context) const override;
  [[nodiscard]] Plan plan(const OperationContext& context) override;
  [[nodiscard]] Outcome on_applied(const OperationContext& context, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const OperationContext& context, uint64_t guard) override;

 private:
  [[nodiscard]] std::optional<bool> is_free(const std::string& name, uint32_t at_once);

  SessionsBackend& backend_;
  SessionClaims& claims_;
};

class ReleaseOperation final : public Operation {
 public:
  ReleaseOperation(SessionsBackend& backend, SessionClaims& claims) : backend_(backend), claims_(claims) {}
  [[nodiscard]] std::string_view validate(const v1::SessionRequest&) const override { return {}; }
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override {
    return {request.release().name()};
  }
  void require_access(access::Check& /*check*/, const OperationContext& /*context*/) const override {}
  [[nodiscard]] Plan plan(const OperationContext& context) override;
  [[nodiscard]] Outcome on_applied(const OperationContext& context, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const OperationContext& context, uint64_t guard) override;

 private:
  SessionsBackend& backend_;
  SessionClaims& claims_;
};

// Starts tracking the claims of an applied Acquire or Campaign, and returns whether they are granted, waiting or lost.
[[nodiscard]] Outcome track_claims(SessionsBackend& backend, SessionClaims& claims, const OperationContext& context,
                                   ClaimKind kind, bool repeated);
// Stops tracking the released claim and builds the response.
[[nodiscard]] v1::SessionResponse finish_release(SessionClaims& claims, const OperationContext& context, int64_t token);

}  // namespace conclave::coordination
