// Implements Enqueue and EnqueueMany (conclave/v1/queue.proto).
#pragma once

#include "coordination/queue/queues.h"
#include "coordination/session/operation.h"

namespace conclave::coordination {

class EnqueueOperation final : public Operation {
 public:
  EnqueueOperation(SessionsBackend& backend, Queues& queues) : backend_(backend), queues_(queues) {}
  [[nodiscard]] std::string_view validate(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool reads_keys(const v1::SessionRequest& /*request*/) const override { return true; }
  void require_access(access::Check& check, const OperationContext& context) const override;
  [[nodiscard]] bool may_be_given_up() const override { return true; }
  [[nodiscard]] Plan plan(const OperationContext& context) override;
  [[nodiscard]] LeadersPart add_leaders_part(Instant now, const OperationContext& context,
                                             CommandBuilder& command) override;
  [[nodiscard]] Outcome on_applied(const OperationContext& context, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const OperationContext& context, uint64_t guard) override;

 private:
  SessionsBackend& backend_;
  Queues& queues_;
};

}  // namespace conclave::coordination
