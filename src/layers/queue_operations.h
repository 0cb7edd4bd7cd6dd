// Implements Consume, Done, Failed and Enqueue (conclave/v1/queue.proto).
#pragma once

#include "layers/operation.h"
#include "layers/session_items.h"

namespace conclave::layers {

// Registers the session as a consumer, or unregisters it if the requested capacity is zero.
class ConsumeOperation final : public Operation {
 public:
  ConsumeOperation(SessionsWorld& world, SessionItems& items) : world_(world), items_(items) {}
  [[nodiscard]] std::string_view fault_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool looks(const v1::SessionRequest&) const override { return true; }
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;

 private:
  SessionsWorld& world_;
  SessionItems& items_;
};

// Implements Done and Failed. Both release the task. Done also deletes it, and Failed counts an attempt.
class EndTaskOperation final : public Operation {
 public:
  EndTaskOperation(SessionsWorld& world, SessionItems& items) : world_(world), items_(items) {}
  [[nodiscard]] std::string_view fault_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool looks(const v1::SessionRequest&) const override { return true; }
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;

 private:
  SessionsWorld& world_;
  SessionItems& items_;
};

class EnqueueOperation final : public Operation {
 public:
  explicit EnqueueOperation(SessionsWorld& world) : world_(world) {}
  [[nodiscard]] std::string_view fault_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool looks(const v1::SessionRequest&) const override { return true; }
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;

 private:
  SessionsWorld& world_;
};

}  // namespace conclave::layers
