// Turns the delays of feature levels 4 and 5, which are leases, into timers once the cluster has reached level 6.
//
// Only the leader knows how much of a lease is left, and each new leader starts it again. So every server asks the
// leader as soon as it sees such a lease. In a rolling upgrade that is while the old leader still leads, and the delay
// ends on time.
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
  [[nodiscard]] Instant next_deadline() const override;
  void tick(Instant now) override;
  [[nodiscard]] bool has_work() const override { return next_key_to_load_ || may_ask() || has_decisions(); }
  void work(Instant now) override;

 private:
  [[nodiscard]] bool may_ask() const;
  [[nodiscard]] bool has_decisions() const;
  void note_lease(Instant now, LeaseId lease);
  void ask_leader();
  void add_conversion(Instant now, LeaseId lease, Instant ends_by, CommandBuilder& command) const;

  const CoordinatorOptions& options_;
  SessionsBackend& backend_;
  PendingRequests& pending_;
  std::optional<std::string> next_key_to_load_;
  // Each lease with the local time by which its delay has surely passed.
  std::map<LeaseId, Instant> leases_to_ask_about_;
  std::map<LeaseId, Instant> leases_to_convert_;
  size_t questions_in_flight_ = 0;
  Instant ask_again_at_ = kNever;

  bool is_leader_ = false;
  DecisionPacer pacer_;
};

}  // namespace conclave::coordination
