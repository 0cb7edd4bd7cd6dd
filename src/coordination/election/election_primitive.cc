#include "coordination/election/election_primitive.h"

#include <memory>
#include <utility>

#include "coordination/election/election_operations.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::coordination {

namespace {

// A failed proposal is planned again after this delay.
constexpr Duration kElectionRetryDelay = std::chrono::milliseconds(100);
// Limits the candidate records read per turn of the event loop while the index is rebuilt.
constexpr size_t kCandidatesPerTurn = 1024;

}  // namespace

ElectionPrimitive::ElectionPrimitive(const SessionParts& parts, SessionClaims& claims)
    : options_(parts.options),
      backend_(parts.backend),
      claims_(claims),
      observers_(backend_, parts.pending, parts.registry, elections_, watch_) {
  parts.operations.add(v1::SessionRequest::kCampaign, std::make_unique<CampaignOperation>(parts.backend, claims));
  parts.operations.add(v1::SessionRequest::kProclaim, std::make_unique<ProclaimOperation>(parts.backend));
  parts.operations.add(v1::SessionRequest::kResign,
                       std::make_unique<ResignOrTransferOperation>(parts.backend, claims, elections_));
  parts.operations.add(v1::SessionRequest::kTransfer,
                       std::make_unique<ResignOrTransferOperation>(parts.backend, claims, elections_));
}

void ElectionPrimitive::on_applied(Instant /*now*/, const keyspace::Applied& applied) {
  if (applied.events.size() > options_.events_per_entry_max) {
    elections_.on_all_changed();
    observers_.on_all_changed();
  } else if (!applied.events.empty() && !watch_.empty()) {
    for (const keyspace::Version* const event : applied.events) watch_.on_event(*event);
    const std::vector<NameWatch::Change> changes = watch_.take_changes();
    for (const NameWatch::Change& change : changes) elections_.on_claims_changed(change.name);
    observers_.on_changes(changes);
  }
  for (const keyspace::RecordChange& change : applied.effects.records) {
    if (!change.key.starts_with(kCandidateRecordPrefix)) continue;
    elections_.on_record(backend_.view(), change.key);
    std::string name;
    SessionId candidate;
    if (!decode_candidate_key(change.key, name, candidate)) continue;
    observers_.on_candidates_changed(name);
    claims_.on_candidate_record(candidate, name);
  }
  observers_.run_deferred();
}

void ElectionPrimitive::rebuild() {
  observers_.before_state_replaced();
  elections_.begin_rebuild();
}

void ElectionPrimitive::set_leader_term(Term term) {
  if (term == Term()) {
    elections_.step_down();
  } else {
    elections_.set_leader_term(term);
  }
  // Elections that were waiting for a retry can be planned again immediately.
  for (const auto& [at, name] : std::exchange(retries_, {})) elections_.on_proposal_finished(name);
}

std::optional<Proposal> ElectionPrimitive::next_proposal(Instant /*now*/) {
  std::optional<Elections::Decision> decision = elections_.next_proposal(backend_.view());
  if (!decision) return std::nullopt;
  return Proposal{.command = std::move(decision->command),
                  .on_finished = [this, name = decision->name](Instant at, ProposalOutcome outcome) {
                    if (outcome == ProposalOutcome::kRetryLater) {
                      retries_.emplace(at + kElectionRetryDelay, name);
                    } else {
                      elections_.on_proposal_finished(name);
                    }
                  }};
}

Instant ElectionPrimitive::next_deadline() const {
  return std::min(observers_.next_deadline(), retries_.empty() ? kNever : retries_.begin()->first);
}

void ElectionPrimitive::tick(Instant now) {
  observers_.tick(now);
  while (!retries_.empty() && retries_.begin()->first <= now) {
    elections_.on_proposal_finished(retries_.begin()->second);
    retries_.erase(retries_.begin());
  }
}

bool ElectionPrimitive::has_work() const {
  return elections_.is_rebuilding() || elections_.has_decisions() || observers_.has_deferred();
}

void ElectionPrimitive::work(Instant /*now*/) {
  observers_.run_deferred();
  if (elections_.is_rebuilding()) (void)elections_.rebuild(backend_.view(), kCandidatesPerTurn);
}

}  // namespace conclave::coordination
