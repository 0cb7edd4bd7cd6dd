// Takes sessions that have lost their permission out of the queues of locks and elections.
//
// A grant follows from the state alone, so such a claim has to be deleted before its turn comes. The leader reviews all
// sessions that have a user after each change of the rules, and when its term begins. Holders are left alone.
#pragma once

#include <deque>
#include <optional>
#include <string>

#include "coordination/claims/session_claims.h"
#include "coordination/common/decision_pacer.h"
#include "coordination/session/primitive.h"

namespace conclave::coordination {

class RevokedWaiters final : public Primitive {
 public:
  RevokedWaiters(const SessionParts& parts, SessionClaims& claims)
      : options_(parts.options), backend_(parts.backend), claims_(claims) {}

  void on_applied(Instant now, const keyspace::Applied& applied) override;
  void on_access_changed() override { begin_review(); }
  void set_leader_term(Term term) override;
  [[nodiscard]] std::optional<Proposal> next_proposal(Instant now) override;
  [[nodiscard]] Instant next_deadline() const override { return pacer_.next_deadline(); }
  void tick(Instant now) override { pacer_.tick(now); }
  [[nodiscard]] bool has_work() const override {
    return !next_user_record_.empty() || !sessions_to_review_.empty() || (!suspects_.empty() && pacer_.may_propose());
  }
  void work(Instant now) override;

 private:
  // A claim or candidacy without permission, which may be waiting.
  struct Suspect {
    LeaseId lease;
    std::string name;
  };

  void begin_review();
  // Reviews up to `keys_max` keys of the first session, and returns how many it has read.
  size_t review_session(size_t keys_max);
  void add_if_forbidden(LeaseId lease, std::string name);
  // Returns whether the suspect still waits without permission.
  [[nodiscard]] bool add_removal(const Suspect& suspect, CommandBuilder& command);

  const CoordinatorOptions& options_;
  SessionsBackend& backend_;
  SessionClaims& claims_;
  bool is_leader_ = false;
  std::string next_user_record_;  // empty unless sessions are being listed
  std::deque<LeaseId> sessions_to_review_;
  std::string next_key_;  // of the first of those sessions
  std::deque<Suspect> suspects_;
  DecisionPacer pacer_{32};
};

}  // namespace conclave::coordination
