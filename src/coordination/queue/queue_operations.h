// Implements Consume, Take, Done and Failed (conclave/v1/queue.proto).
#pragma once

#include "coordination/queue/queues.h"
#include "coordination/session/operation.h"
#include "coordination/work/session_items.h"
#include "coordination/work/task_endings.h"

namespace conclave::coordination {

// Registers the session as a consumer, or unregisters it if the requested capacity is zero.
class ConsumeOperation : public Operation {
 public:
  ConsumeOperation(SessionsBackend& backend, SessionItems& items) : backend_(backend), items_(items) {}
  [[nodiscard]] std::string_view validate(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool reads_keys(const v1::SessionRequest&) const override { return true; }
  void require_access(access::Check& check, const OperationContext& context) const override;
  [[nodiscard]] Plan plan(const OperationContext& context) override;
  [[nodiscard]] Outcome on_applied(const OperationContext& context, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const OperationContext& context, uint64_t guard) override;

 protected:
  [[nodiscard]] const keyspace::View& view() const { return backend_.view(); }

 private:
  SessionsBackend& backend_;
  SessionItems& items_;
};

// Consumes until the session has a task or the time is up, and then answers with the session's tasks.
class TakeOperation final : public ConsumeOperation {
 public:
  using ConsumeOperation::ConsumeOperation;
  [[nodiscard]] bool may_wait() const override { return true; }
  [[nodiscard]] std::optional<Duration> wait_timeout(const v1::SessionRequest& request) const override;
  [[nodiscard]] Outcome on_applied(const OperationContext& context, bool repeated) override;
  [[nodiscard]] WaitState wait_state(const OperationContext& context) const override;
  [[nodiscard]] std::optional<CommandBuilder> stop_waiting(SessionId session) const override;
};

// Implements Done and Failed. Both release the task. Done also deletes it, and Failed counts an attempt.
class EndTaskOperation final : public Operation {
 public:
  EndTaskOperation(SessionsBackend& backend, SessionItems& items, const Queues& queues)
      : backend_(backend), items_(items), queues_(queues) {}
  [[nodiscard]] std::string_view validate(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool reads_keys(const v1::SessionRequest&) const override { return true; }
  void require_access(access::Check& /*check*/, const OperationContext& /*context*/) const override {}
  [[nodiscard]] Plan plan(const OperationContext& context) override;
  [[nodiscard]] Outcome on_applied(const OperationContext& context, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const OperationContext& context, uint64_t guard) override;

 private:
  // These two add what follows from the report, and return how the attempt has ended.
  [[nodiscard]] Ending add_postponement(const v1::Postpone& postpone, const keyspace::KeyValue& task,
                                        CommandBuilder& command) const;
  [[nodiscard]] Ending add_failure(const v1::Failed& failed, const keyspace::KeyValue& task, bool is_owner,
                                   CommandBuilder& command) const;

  SessionsBackend& backend_;
  SessionItems& items_;
  const Queues& queues_;
};

}  // namespace conclave::coordination
