// Turns the delays of feature levels 4 and 5, which are leases, into timers.
//
// The data does not say how much of such a lease is left, so the delay starts again once. It ends late, but never
// early.
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <string>

#include "coordination/common/decision_pacer.h"
#include "coordination/session/primitive.h"

namespace conclave::coordination {

class OldDelays final : public Primitive {
 public:
  explicit OldDelays(const SessionParts& parts);

  void on_applied(Instant now, const keyspace::Applied& applied) override;
  void rebuild() override { next_key_to_load_.emplace(); }
  void set_leader_term(Term term) override { is_leader_ = term != Term(); }
  [[nodiscard]] std::optional<Proposal> next_proposal(Instant now) override;
  [[nodiscard]] Instant next_deadline() const override { return pacer_.next_deadline(); }
  void tick(Instant now) override { pacer_.tick(now); }
  [[nodiscard]] bool has_work() const override { return next_key_to_load_ || has_decisions(); }
  void work(Instant now) override;

 private:
  [[nodiscard]] bool has_decisions() const;
  void note_lease(Instant now, LeaseId lease);
  void add_conversion(Instant now, LeaseId lease, Instant ends_by, CommandBuilder& command) const;

  const CoordinatorOptions& options_;
  SessionsBackend& backend_;
  std::optional<std::string> next_key_to_load_;
  // Each lease with the local time by which its delay has surely passed.
  std::map<LeaseId, Instant> leases_to_convert_;

  bool is_leader_ = false;
  DecisionPacer pacer_;
};

}  // namespace conclave::coordination
