// Implements DoneMany (conclave/v1/queue.proto).
//
// A token that has ended never comes back. So the command leaves out the tasks that the session no longer has, and
// stores their results. If a guard fails all the same, the operation is planned again without that task.
#pragma once

#include "coordination/queue/queues.h"
#include "coordination/session/operation.h"
#include "coordination/work/session_items.h"

namespace conclave::coordination {

class DoneManyOperation final : public Operation {
 public:
  DoneManyOperation(SessionsBackend& backend, SessionItems& items, const Queues& queues)
      : backend_(backend), items_(items), queues_(queues) {}
  [[nodiscard]] std::string_view validate(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool reads_keys(const v1::SessionRequest& /*request*/) const override { return true; }
  void require_access(access::Check& /*check*/, const OperationContext& /*context*/) const override {}
  [[nodiscard]] Plan plan(const OperationContext& context) override;
  [[nodiscard]] Outcome on_applied(const OperationContext& context, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const OperationContext& context, uint64_t guard) override;

 private:
  SessionsBackend& backend_;
  SessionItems& items_;
  const Queues& queues_;
};

}  // namespace conclave::coordination
