#include "coordination/election/elections.h"

#include "base/mark.h"
#include "coordination/claims/holders.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/recipe.h"

#include <utility>

namespace conclave::coordination {
namespace {

// Limits the candidates that are skipped because their claim's key already exists.
constexpr size_t kCandidatesSkippedMax = 64;

// Appends operations that turn the waiting claim `queued`, whose record is `was`, back into a candidate record.
void add_revert_to_candidate(CommandBuilder& command, const keyspace::View& view, const keyspace::KeyValue& owner,
                             const keyspace::KeyValue& queued, const ClaimRecord& was) {
  const ByteView name = name_of(queued.key);
  command.if_create_revision(owner.key, owner.create).if_create_revision(queued.key, queued.create);
  command.if_no_claim_created_after(claim_prefix(name), view.revision());
  command.erase(queued.key)
      .erase_record(claim_record_key(queued.key))
      .put_record(
          candidate_record_key(name, session_of(queued.lease)),
          encode(CandidateRecord{
              .priority = was.priority, .value = std::string(queued.value), .campaign_index = was.campaign_index}),
          queued.lease);
}

// Returns the first claim from the key `from` on that has a record. Each search skips ahead to what the other has
// found, so neither the claims of etcd's clients nor the records of nested names are read one by one.
std::optional<keyspace::KeyValue> next_recorded_claim(const keyspace::View& view, const std::string& prefix,
                                                      std::string from) {
  while (!from.empty()) {
    const std::vector<keyspace::KeyValue> claims = view.leased_children(prefix, std::exchange(from, {}), 1);
    if (claims.empty()) break;
    view.scan_records(claim_record_key(prefix), claim_record_key(claims.front().key), 1,
                      [&from](ByteView key, const keyspace::Record&) {
                        from = key.substr(kClaimRecordPrefix.size());
                        return false;
                      });
    if (from == claims.front().key) return claims.front();
  }
  return std::nullopt;
}

}  // namespace

ElectionClaims election_claims_of(const keyspace::View& view, ByteView name) {
  const std::string prefix = claim_prefix(name);
  const std::vector<keyspace::KeyValue> oldest = view.oldest_leased_children(prefix, 2);
  if (oldest.empty()) return {};
  ElectionClaims line{.owner = oldest.front(), .claims = view.count_leased_children(prefix)};
  if (oldest.size() > 1) line.next = oldest.back();
  int64_t of_sessions = 0;
  for (auto claim = next_recorded_claim(view, prefix, prefix); claim;
       claim = next_recorded_claim(view, prefix, std::string(claim->key) + '\0')) {
    if (claim_record_of(view, claim->key).kind != ClaimKind::kElection || !is_on_original_lease(*claim)) continue;
    ++of_sessions;
    if (claim->key != oldest.front().key) line.queued_native_claim = claim;
  }
  line.has_etcd_claim = line.claims > of_sessions;
  return line;
}

bool make_room_for_successor(CommandBuilder& command, const keyspace::View& view, const ElectionClaims& line) {
  if (line.claims != 2 || !line.owner || !line.queued_native_claim) return line.claims == 1;
  ClaimRecord was = claim_record_of(view, line.queued_native_claim->key);
  if (was.campaign_index != LogIndex()) return false;
  was.campaign_index = view.index();
  add_revert_to_candidate(command, view, *line.owner, *line.queued_native_claim, was);
  return true;
}

void add_elect_candidate(CommandBuilder& command, const keyspace::View& view, const std::string& name,
                         const Candidate& candidate) {
  const std::string record_key = candidate_record_key(name, candidate.session);
  const LeaseId lease = lease_of(candidate.session);
  const std::string key = claim_key(name, lease);
  CandidateRecord record;
  const keyspace::Record* found = view.system_record(record_key);
  // If the record cannot be decoded, the candidate is elected with an empty value.
  if (found == nullptr || !decode(found->value, record)) record = {};
  command.if_record_written_at(record_key, candidate.record_index)
      .if_create_revision(key, Revision())
      .put(key, record.value, lease)
      .put_record(claim_record_key(key),
                  encode(ClaimRecord{.kind = ClaimKind::kElection,
                                     .priority = candidate.priority,
                                     .campaign_index = candidate.campaign_index}),
                  lease)
      .erase_record(record_key);
}

void Elections::begin_rebuild() {
  for (auto at = elections_by_name_.begin(); at != elections_by_name_.end();) {
    at->second.candidates.clear();
    at = at->second.has_command_in_flight ? std::next(at) : forget(at);
  }
  candidates_by_session_.clear();
  changed_elections_.clear();
  is_rebuilding_ = true;
  next_key_to_rebuild_.clear();
}

Elections::ElectionsByName::iterator Elections::forget(ElectionsByName::iterator name) {
  watch_.unwatch(name->first);
  changed_elections_.erase(name->first);
  return elections_by_name_.erase(name);
}

bool Elections::rebuild(const keyspace::View& view, size_t records_max) {
  if (!is_rebuilding_) return true;
  std::vector<std::string> keys;
  view.scan_records(kCandidateRecordPrefix, next_key_to_rebuild_, records_max,
                    [&](ByteView key, const keyspace::Record&) {
                      keys.emplace_back(key);
                      return true;
                    });
  for (const std::string& key : keys) on_record(view, key);
  if (keys.size() < records_max) {
    is_rebuilding_ = false;
    return true;
  }
  next_key_to_rebuild_ = keys.back() + '\0';
  return false;
}

void Elections::on_record(const keyspace::View& view, ByteView key) {
  std::string name;
  SessionId session;
  if (!decode_candidate_key(key, name, session)) return;
  remove(name, session);
  const keyspace::Record* found = view.system_record(key);
  if (const auto candidate = found == nullptr ? std::nullopt : candidate_of(session, *found)) {
    const auto [at, is_new] = elections_by_name_.try_emplace(name);
    if (is_new) watch_.watch(name);
    at->second.candidates.insert(*candidate);
    candidates_by_session_[{name, session}] = *candidate;
  }
  on_claims_changed(name);
}

void Elections::remove(const std::string& name, SessionId session) {
  const auto known = candidates_by_session_.find({name, session});
  if (known == candidates_by_session_.end()) return;
  const auto at = elections_by_name_.find(name);
  at->second.candidates.erase(known->second);
  candidates_by_session_.erase(known);
  if (at->second.candidates.empty() && !at->second.has_command_in_flight) forget(at);
}

std::vector<Candidate> Elections::candidates(const std::string& name, size_t count) const {
  std::vector<Candidate> out;
  const auto found = elections_by_name_.find(name);
  if (found == elections_by_name_.end()) return out;
  for (const Candidate& candidate : found->second.candidates) {
    if (out.size() == count) break;
    out.push_back(candidate);
  }
  return out;
}

size_t Elections::count(const std::string& name) const {
  const auto found = elections_by_name_.find(name);
  return found == elections_by_name_.end() ? 0 : found->second.candidates.size();
}

std::optional<Candidate> Elections::best_candidate(const keyspace::View& view, const std::string& name,
                                                   SessionId except) const {
  const auto found = elections_by_name_.find(name);
  if (found == elections_by_name_.end()) return std::nullopt;
  size_t looked_at = 0;
  for (const Candidate& candidate : found->second.candidates) {
    if (candidate.session == except) continue;
    // Skip a candidate whose claim key already exists because its client also uses etcd's recipe.
    if (!view.get(claim_key(name, lease_of(candidate.session)))) return candidate;
    REACHED(candidate_has_a_key);
    if (++looked_at == kCandidatesSkippedMax) break;
  }
  return std::nullopt;
}

void Elections::set_leader_term(Term term) {
  if (leader_term_ == term) return;
  leader_term_ = term;
  on_all_changed();
}

void Elections::on_claims_changed(const std::string& name) {
  if (elections_by_name_.contains(name)) changed_elections_.insert(name);
}

void Elections::on_all_changed() {
  for (const auto& [name, state] : elections_by_name_) changed_elections_.insert(name);
}

std::optional<Elections::Decision> Elections::next_proposal(const keyspace::View& view) {
  while (has_decisions()) {
    const std::string name = *changed_elections_.begin();
    changed_elections_.erase(changed_elections_.begin());
    const auto at = elections_by_name_.find(name);
    if (at == elections_by_name_.end()) continue;
    // on_proposal_finished() will queue this election again when the command in flight completes.
    if (at->second.has_command_in_flight) continue;
    std::optional<std::string> command = build_next_command(view, name);
    if (!command) continue;
    at->second.has_command_in_flight = true;
    return Decision{.name = name, .command = std::move(*command)};
  }
  return std::nullopt;
}

std::optional<std::string> Elections::build_next_command(const keyspace::View& view, const std::string& name) const {
  const std::optional<Candidate> candidate = best_candidate(view, name);
  if (!candidate) return std::nullopt;
  const ElectionClaims line = election_claims_of(view, name);
  // Behind a member, the candidate's claim would show as one more member.
  if (line.owner && is_group_member(view, *line.owner)) return std::nullopt;
  CommandBuilder command;
  if (!line.owner) {
    command.if_no_claim_created_after(claim_prefix(name), view.revision());
    add_elect_candidate(command, view, name, *candidate);
  } else if (line.has_etcd_claim && !line.queued_native_claim) {
    REACHED(candidate_bound_behind_others);
    add_elect_candidate(command, view, name, *candidate);
  } else if (!line.has_etcd_claim && line.queued_native_claim) {
    const ClaimRecord was = claim_record_of(view, line.queued_native_claim->key);
    if (was.campaign_index == LogIndex()) return std::nullopt;
    add_revert_to_candidate(command, view, *line.owner, *line.queued_native_claim, was);
    REACHED(candidate_is_bound_no_more);
  } else {
    return std::nullopt;
  }
  return command.build();
}

void Elections::on_proposal_finished(const std::string& name) {
  const auto at = elections_by_name_.find(name);
  if (at == elections_by_name_.end()) return;
  at->second.has_command_in_flight = false;
  if (at->second.candidates.empty()) {
    forget(at);
    return;
  }
  // Changes were skipped while the command was in flight, so check the election again.
  changed_elections_.insert(name);
}

v1::Candidates candidates_of(const keyspace::View& view, const Elections& elections, const std::string& name) {
  v1::Candidates out;
  out.set_waiting(static_cast<int64_t>(elections.count(name)));
  for (const Candidate& known : elections.candidates(name, kObservedCandidatesMax)) {
    v1::Candidate& candidate = *out.add_best();
    candidate.set_session(lease_of(known.session).value());
    candidate.set_priority(known.priority);
    if (const keyspace::Session* session = view.session(known.session)) {
      candidate.set_description(session->description);
    }
  }
  return out;
}

}  // namespace conclave::coordination
