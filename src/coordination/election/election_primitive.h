// Elections. The leader turns the best candidate into a claim, and from then on a term is a lock.
#pragma once

#include "coordination/claims/session_claims.h"
#include "coordination/election/election_observers.h"
#include "coordination/election/elections.h"
#include "coordination/election/name_watch.h"
#include "coordination/session/primitive.h"

namespace conclave::coordination {

class ElectionPrimitive final : public Primitive {
 public:
  ElectionPrimitive(const SessionParts& parts, SessionClaims& claims);
  [[nodiscard]] ElectionObservers& observers() { return observers_; }

  void on_applied(Instant now, const keyspace::Applied& applied) override;
  void rebuild() override;
  void set_leader_term(Term term) override;
  [[nodiscard]] std::optional<Proposal> next_proposal(Instant now) override;
  [[nodiscard]] Instant next_deadline() const override;
  void tick(Instant now) override;
  [[nodiscard]] bool has_work() const override;
  void work(Instant now) override;
  [[nodiscard]] const Elections& elections() const { return elections_; }
  void check_state(StateCheck& check) const { elections_.check_state(check); }

  void on_detached(StreamId stream, SessionId session) override { observers_.stop(stream, session); }
  void on_stream_closed(StreamId stream) override { observers_.stop(stream); }

 private:
  const CoordinatorOptions& options_;
  SessionsBackend& backend_;
  SessionClaims& claims_;
  NameWatch watch_;
  Elections elections_{watch_};
  ElectionObservers observers_;
  std::set<std::pair<Instant, std::string>> retries_;  // the elections whose last proposal failed
};

}  // namespace conclave::coordination
