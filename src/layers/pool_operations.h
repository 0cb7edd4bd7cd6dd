// Implements Serve, StopServing and GiveBack (conclave/v1/pool.proto).
#pragma once

#include "layers/operation.h"
#include "layers/session_items.h"
#include "layers/session_members.h"

namespace conclave::layers {

// Registers the session as a worker: it joins the pool's worker group and stores its capacity and weight.
class ServeOperation final : public Operation {
 public:
  ServeOperation(SessionsWorld& world, SessionMembers& members, SessionItems& items)
      : world_(world), members_(members), items_(items) {}
  [[nodiscard]] std::string_view fault_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] bool looks(const v1::SessionRequest&) const override { return true; }
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;

 private:
  SessionsWorld& world_;
  SessionMembers& members_;
  SessionItems& items_;
};

class StopServingOperation final : public Operation {
 public:
  StopServingOperation(SessionsWorld& world, SessionMembers& members) : world_(world), members_(members) {}
  [[nodiscard]] std::string_view fault_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;

 private:
  SessionsWorld& world_;
  SessionMembers& members_;
};

class GiveBackOperation final : public Operation {
 public:
  GiveBackOperation(SessionsWorld& world, SessionItems& items) : world_(world), items_(items) {}
  [[nodiscard]] std::string_view fault_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;

 private:
  SessionsWorld& world_;
  SessionItems& items_;
};

}  // namespace conclave::layers
