#include "coordination/claims/session_claims.h"

#include <algorithm>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "coordination/claims/holders.h"
#include "coordination/claims/session_members.h"
#include "coordination/common/recipe.h"
#include "keyspace/tables/clearance.h"

namespace conclave::coordination {
void erase_claim(CommandBuilder& command, const keyspace::View& view, SessionId session, ByteView name) {
  erase_claim_key(command, view, session, claim_key(name, lease_of(session)));
}

void erase_claim_key(CommandBuilder& command, const keyspace::View& view, SessionId session, ByteView key) {
  // With access control, delete the key only if it is on the session's lease. Releasing needs no permission and clients
  // choose their session ids, so session 0x8f3a could otherwise delete anybody's key emails/8f3a by cancelling a claim.
  const bool has_access_control = view.system_record(keyspace::kAccessRulesVersionKey) != nullptr;
  command.erase(key, has_access_control ? lease_of(session) : LeaseId());
  for (const std::string_view kind : {kClaimRecordPrefix, kReleaseRequestRecordPrefix}) {
    if (!view.may_have_records(kind)) continue;
    const JoinedKey record(kind, key);
    if (view.system_record(record) != nullptr) command.erase_record(record);
  }
}

// ---- Tracking claims ----

const SessionClaims::Claim* SessionClaims::find(SessionId session, const std::string& name) const {
  const auto of_session = sessions_.find(session);
  if (of_session == sessions_.end()) return nullptr;
  const auto found = of_session->second.claims.find(name);
  return found == of_session->second.claims.end() ? nullptr : &found->second;
}

size_t SessionClaims::waiting_below(const std::string& prefix) const {
  size_t count = queue_.waiting_below(prefix);
  for (auto at = candidacies_.lower_bound(prefix); at != candidacies_.end() && at->first.starts_with(prefix); ++at)
    ++count;
  return count;
}

size_t SessionClaims::count_of(SessionId session) const {
  const auto found = sessions_.find(session);
  return found == sessions_.end() ? 0 : found->second.claims.size();
}

bool SessionClaims::has_all_claims(SessionId session, const std::vector<std::string>& names) const {
  return std::ranges::all_of(names, [&](const std::string& name) { return find(session, name) != nullptr; });
}

bool SessionClaims::has_later_claim(SessionId session, const std::string& name, uint64_t operation) const {
  const Claim* const claim = find(session, name);
  return claim != nullptr && claim->operation > operation;
}

const SessionClaims::Claim& SessionClaims::track(SessionId session, const std::string& name, ClaimKind kind,
                                                 Revision token, uint64_t operation) {
  const auto [at, is_new] = sessions_[session].claims.try_emplace(name);
  Claim& claim = at->second;
  if (!is_new) stop_following(claim);
  claim = {.kind = kind, .key = claim_key(name, lease_of(session)), .token = token, .operation = operation};
  if (token == Revision()) {
    candidacies_[claim.key] = {session, name};
  } else {
    claim.waiter = ++last_waiter_id_;
    const ClaimQueue::Outcome outcome = queue_.wait(backend_.view(), claim.waiter, claim_prefix(name), claim.key, token,
                                                    ClaimQueue::NotifyUntil::kLost);
    ASSERT(outcome != ClaimQueue::Outcome::kLost);  // the caller has just read the claim
    claim.granted = outcome == ClaimQueue::Outcome::kGranted;
    waiters_[claim.waiter] = {session, name};
  }
  return claim;
}

void SessionClaims::stop_following(const Claim& claim) {
  if (claim.waiter != 0) {
    queue_.forget(claim.waiter);
    waiters_.erase(claim.waiter);
  } else {
    candidacies_.erase(claim.key);
  }
}

void SessionClaims::forget(SessionId session, const std::string& name) {
  const auto of_session = sessions_.find(session);
  if (of_session == sessions_.end()) return;
  const auto found = of_session->second.claims.find(name);
  if (found == of_session->second.claims.end()) return;
  stop_following(found->second);
  of_session->second.claims.erase(found);
  if (of_session->second.claims.empty()) sessions_.erase(of_session);
}

void SessionClaims::forget(SessionId session) {
  for (auto found = sessions_.find(session); found != sessions_.end(); found = sessions_.find(session)) {
    forget(session, std::string(found->second.claims.begin()->first));
  }
}

void SessionClaims::forget_cancelled_claims(SessionId session, const v1::Cancel& cancel) {
  for (const std::string& name : cancel.names()) {
    // If the cancelled operation never took effect, the claim belongs to another operation and must stay.
    const Claim* const claim = find(session, name);
    if (claim == nullptr) continue;
    const std::optional<keyspace::KeyValue> own = backend_.view().get(claim->key);
    if (own && own->create == claim->token) continue;
    const bool is_candidate = backend_.view().system_record(candidate_record_key(name, session)) != nullptr;
    if (claim->token == Revision() && is_candidate) continue;
    if (claim->operation == cancel.operation()) {
      forget(session, name);
    } else {
      // Somebody may rely on this claim. The loss goes before the Cancel's response, or a client that asks for the name
      // again at once could take it for the loss of its next claim.
      send_lost(session, name);
    }
  }
}

v1::SessionResponse SessionClaims::claim_state_response(SessionId session,
                                                        const std::vector<std::string>& names) const {
  v1::SessionResponse out;
  for (const std::string& name : names) {
    v1::ClaimState& state = *out.mutable_claimed()->add_claims();
    state.set_name(name);
    const Claim* const claim = find(session, name);
    if (claim == nullptr) continue;
    state.set_token(claim->token.value());
    state.set_granted(claim->granted);
  }
  return out;
}

bool SessionClaims::is_holder(const std::string& name, const Claim& claim) {
  if (claim.granted || claim.token == Revision()) return claim.granted;
  const keyspace::View& view = backend_.view();
  const std::optional<keyspace::KeyValue> owner = owner_of(view, name);
  if (!owner || owner->key == claim.key) return owner.has_value();
  return holder_limit_of(view, *owner) > 1 &&
         shared_queues_.holds(view, name, {.create = claim.token, .key = claim.key});
}

void SessionClaims::describe(SessionId session, v1::SessionAttached& out) {
  const auto found = sessions_.find(session);
  if (found == sessions_.end()) return;
  for (const auto& [name, claim] : found->second.claims) {
    v1::Claim& claim_message = *out.add_claims();
    claim_message.set_name(name);
    claim_message.set_kind(claim.kind == ClaimKind::kLock ? v1::LOCK : v1::ELECTION);
    claim_message.set_token(claim.token.value());
    claim_message.set_granted(is_holder(name, claim));
  }
}

// ---- Withdrawing claims ----

void SessionClaims::erase(SessionId session, const v1::Cancel& cancel, CommandBuilder& command) const {
  if (!cancel.member().empty()) {
    erase_member(command, backend_.view(), session, member_key(cancel.names(0), cancel.member()));
    return;
  }
  for (const std::string& name : cancel.names()) {
    // A server of release 0.6 or earlier may have answered this Cancel long ago, without using up its number.
    if (has_later_claim(session, name, cancel.operation())) continue;
    erase_claim(command, backend_.view(), session, name);
    // The leader can convert between a candidate record and a claim while this command is in flight, so delete both.
    command.erase_record(candidate_record_key(name, session));
    command.erase_record(claim_record_key(claim_key(name, lease_of(session))));
  }
}

// Deletes an operation's waiting claims. A granted claim must stay, because another server may already have notified
// the client. Each deletion therefore requires that the earlier claims that block the waiting claim still exist.
class SessionClaims::ClaimWithdrawal final : public AbandonedClaims {
 public:
  struct Name {
    std::string name;
    Revision token;  // zero if unknown or if the candidate has no claim yet
    // After `token` was read, an election claim may have become a candidate record, or a claim with another token.
    bool may_be_candidate = true;
  };

  // `is_partly_lost` means that one of several claims was lost, so the operation can never be granted as a whole.
  ClaimWithdrawal(SessionClaims& claims, SessionId session, std::vector<Name> names, bool is_partly_lost)
      : claims_(claims), session_(session), names_(std::move(names)), is_partly_lost_(is_partly_lost) {}

  void clear() override { names_.clear(); }

  std::optional<CommandBuilder> next() override {
    const keyspace::View& view = claims_.backend_.view();
    remaining_claims_.clear();
    std::vector<SharedLockQueue::Claim> before;
    for (const auto& [name, token, may_be_candidate] : names_) {
      const std::string key = claim_key(name, lease_of(session_));
      const std::optional<keyspace::KeyValue> own = view.get(key);
      const bool is_it = token == Revision() || may_be_candidate || (own && own->create == token);
      if (own && own->lease == lease_of(session_) && is_it) {
        if (before.empty()) before = blockers_of(view, name, *own);
        remaining_claims_.emplace_back(name, own->create);
        continue;
      }
      const std::string candidate = candidate_record_key(name, session_);
      const keyspace::Record* record = view.system_record(candidate);
      if (record == nullptr || !may_be_candidate) continue;
      // If our candidate had a claim, skip a record that was not converted from a claim: a later campaign wrote it.
      CandidateRecord decoded;
      if (token != Revision() && (!decode(record->value, decoded) || decoded.campaign_index == LogIndex())) continue;
      return CommandBuilder().if_record_written_at(candidate, record->last_write_index).erase_record(candidate);
    }
    if (remaining_claims_.empty() || (before.empty() && !is_partly_lost_)) return std::nullopt;
    CommandBuilder command;
    if (!is_partly_lost_) {
      for (const auto& [create, claim] : before) command.if_create_revision(claim, create);
    }
    for (const auto& [name, create] : remaining_claims_)
      command.if_create_revision(claim_key(name, lease_of(session_)), create);
    for (const auto& [name, create] : remaining_claims_) erase_claim(command, view, session_, name);
    return command;
  }

  bool finish() override;

 private:
  // Returns the claims that block `own`. The result is empty if `own` holds the lock.
  [[nodiscard]] std::vector<SharedLockQueue::Claim> blockers_of(const keyspace::View& view, const std::string& name,
                                                                const keyspace::KeyValue& own) {
    const std::optional<keyspace::KeyValue> owner = owner_of(view, name);
    if (!owner || owner->key == own.key) return {};
    if (holder_limit_of(view, *owner) == 1) return {{.create = owner->create, .key = std::string(owner->key)}};
    const SharedLockQueue::Claim claim{.create = own.create, .key = std::string(own.key)};
    const SharedLockQueue& line = claims_.shared_queues_.load_now(view, name);
    return line.holds(claim) ? std::vector<SharedLockQueue::Claim>() : line.blockers(claim, holder_limit_of(view, own));
  }

  SessionClaims& claims_;
  const SessionId session_;
  std::vector<Name> names_;
  const bool is_partly_lost_;
  std::vector<std::pair<std::string, Revision>>
      remaining_claims_;  // the name and token of each claim that next() found
};

bool SessionClaims::ClaimWithdrawal::finish() {
  if (remaining_claims_.empty()) return true;
  if (!claims_.registry_.is_attached(session_)) return false;
  REACHED(session_withdrawn_too_late);
  for (const auto& [name, create] : remaining_claims_) {
    const ClaimKind kind = claim_record_of(claims_.backend_.view(), claim_key(name, lease_of(session_))).kind;
    const Claim& claim = claims_.track(session_, name, kind, create, 0);
    if (claim.granted) claims_.send_granted(session_, name, claim);
  }
  return false;
}

std::unique_ptr<AbandonedClaims> SessionClaims::start_withdrawal(SessionId session, uint64_t sequence,
                                                                 const std::vector<std::string>& names,
                                                                 bool may_be_in_flight) {
  std::vector<ClaimWithdrawal::Name> remaining;
  bool is_partly_lost = false;
  // Such claims are not withdrawn, and their holder must still hear if it loses them.
  const bool is_held = std::ranges::all_of(names, [&](const std::string& name) {
    const Claim* const claim = find(session, name);
    return claim != nullptr && claim->granted;
  });
  for (const std::string& name : names) {
    const Claim* const claim = find(session, name);
    // Leave a claim alone if it belongs to another operation or was loaded when the session attached.
    const bool belongs_to_operation = claim != nullptr && claim->operation == sequence;
    if (!belongs_to_operation && !may_be_in_flight) {
      is_partly_lost = true;
      continue;
    }
    if (claim == nullptr) {
      remaining.push_back({.name = name});
    } else {
      remaining.push_back(
          {.name = name, .token = claim->token, .may_be_candidate = claim->kind == ClaimKind::kElection});
    }
    if (belongs_to_operation && !is_held) forget(session, name);
  }
  return std::make_unique<ClaimWithdrawal>(*this, session, std::move(remaining), is_partly_lost);
}

// ---- Loading claims from the keyspace ----

void SessionClaims::list(Instant now, SessionId session, std::move_only_function<void(Instant now)> callback) {
  LeaseScan scan{.session = session, .from = {}, .names = {}, .callback = std::move(callback)};
  if (scan_lease_batch(scan)) {
    finish(now, std::move(scan));
    return;
  }
  REACHED(session_listed_in_pieces);
  // Only the scan at the front of the queue sees concurrent changes, so any scan behind it must start over.
  if (!lease_scans_.empty()) scan.from.clear();
  lease_scans_.push_back(std::move(scan));
}

// Scans one batch of the lease's keys. Returns true when the scan is complete.
bool SessionClaims::scan_lease_batch(LeaseScan& scan) const {
  const LeaseId lease = lease_of(scan.session);
  const std::string suffix = claim_key("", lease);  // a slash and the lease id in hexadecimal
  const std::vector<std::string> keys = backend_.view().lease_keys(lease, scan.from, lease_keys_per_turn_);
  // The lease can also have keys that are not claims.
  for (const std::string& key : keys) {
    if (key.size() > suffix.size() && key.ends_with(suffix)) {
      scan.names.insert(key.substr(0, key.size() - suffix.size()));
    }
  }
  if (keys.size() < lease_keys_per_turn_) return true;
  scan.from = keys.back() + '\0';
  return false;
}

// Reads each claim again, because some may have been deleted during the scan.
void SessionClaims::finish(Instant now, LeaseScan scan) {
  const keyspace::View& view = backend_.view();
  const SessionId session = scan.session;
  struct LoadedClaim {
    ClaimKind kind = ClaimKind::kElection;
    Revision token;  // zero for a candidate that has no claim yet
  };
  std::map<std::string, LoadedClaim> found;
  for (const std::string& name : scan.names) {
    // Anybody may put a key on the session's lease. With such a name, it is no claim that the session has made.
    if (validate_name(name)) continue;
    const std::string key = claim_key(name, lease_of(session));
    const std::optional<keyspace::KeyValue> own = view.get(key);
    if (own && own->lease == lease_of(session)) {
      found[name] = {.kind = claim_record_of(view, key).kind, .token = own->create};
    }
  }
  view.scan_lease_records(lease_of(session), kCandidateRecordPrefix, SIZE_MAX,
                          [&](ByteView key, const keyspace::Record&) {
                            std::string name;
                            SessionId candidate;
                            if (!decode_candidate_key(key, name, candidate))
                              return key.starts_with(kCandidateRecordPrefix);
                            if (candidate == session) found.try_emplace(std::move(name));
                            return true;
                          });
  if (const auto known = sessions_.find(session); known != sessions_.end()) {
    std::vector<std::string> gone;
    for (const auto& [name, claim] : known->second.claims) {
      if (!found.contains(name)) gone.push_back(name);
    }
    for (const std::string& name : gone) forget(session, name);
  }
  for (const auto& [name, standing] : found) {
    const Claim* const known = find(session, name);
    if (known != nullptr && known->token == standing.token) continue;
    track(session, name, standing.kind, standing.token, known == nullptr ? 0 : known->operation);
  }
  scan.callback(now);
  if (!registry_.is_attached(session)) forget(session);
}

void SessionClaims::work(Instant now, size_t rechecks_max) {
  if (queue_.is_rechecking()) {
    (void)queue_.recheck(backend_.view(), rechecks_max);
    take_decisions();
  }
  if (shared_queues_.has_work()) {
    queue_.grant_shared_claims(backend_.view());
    take_decisions();
  }
  if (lease_scans_.empty() || !scan_lease_batch(lease_scans_.front())) return;
  LeaseScan scan = std::move(lease_scans_.front());
  lease_scans_.pop_front();
  finish(now, std::move(scan));
}

// ---- Applied entries ----

void SessionClaims::on_event(const keyspace::Version& event) {
  queue_.on_event(event);
  if (!shared_queues_.empty()) shared_queues_.on_event(backend_.view(), event.key->bytes());
  if (event.is_tombstone()) return;
  const ByteView key = event.key->bytes();
  const auto candidacy = candidacies_.find(key);
  if (candidacy != candidacies_.end()) changed_candidacies_.push_back(candidacy->second);
  if (lease_scans_.empty()) return;
  const LeaseId listed = lease_of(lease_scans_.front().session);
  if (LeaseId(event.lease()) == listed && key == claim_key(name_of(key), listed)) {
    REACHED(session_claimed_while_listed);
    lease_scans_.front().names.insert(std::string(name_of(key)));
  }
}

void SessionClaims::finish_entry() {
  queue_.finish_entry(backend_.view());
  take_decisions();
  for (const auto& [session, name] : std::exchange(changed_candidacies_, {})) refresh_candidate(session, name);
}

void SessionClaims::on_too_many_events() {
  shared_queues_.clear();
  queue_.begin_recheck();
  std::vector<std::pair<SessionId, std::string>> all;
  all.reserve(candidacies_.size());
  for (const auto& [key, candidacy] : candidacies_) all.push_back(candidacy);
  std::ranges::sort(all);
  for (const auto& [session, name] : all) refresh_candidate(session, name);
  // Restart the scan, because the entry may have created claims in the part that was already scanned.
  if (!lease_scans_.empty()) lease_scans_.front().from.clear();
}

void SessionClaims::before_state_replaced() {
  shared_queues_.clear();
  if (!lease_scans_.empty()) lease_scans_.front().from.clear();
}

void SessionClaims::on_candidate_record(SessionId session, const std::string& name) {
  // A candidacy that the session withdrew itself is no longer tracked, so it is not reported as lost.
  if (sessions_.contains(session)) refresh_candidate(session, name);
}

// Checks whether a tracked candidate has received a claim, is still waiting, or has been removed.
void SessionClaims::refresh_candidate(SessionId session, const std::string& name) {
  const Claim* const known = find(session, name);
  if (known == nullptr || known->token != Revision()) return;
  const std::optional<keyspace::KeyValue> own = backend_.view().get(known->key);
  if (own && own->lease == lease_of(session)) {
    const Claim& claim = track(session, name, ClaimKind::kElection, own->create, known->operation);
    if (claim.granted) send_granted(session, name, claim);
    return;
  }
  if (backend_.view().system_record(candidate_record_key(name, session)) == nullptr) send_lost(session, name);
}

void SessionClaims::take_decisions() {
  for (const ClaimQueue::Decision& decision : queue_.take_decisions()) {
    const auto waiter = waiters_.find(decision.waiter);
    ASSERT(waiter != waiters_.end());
    const auto [session, name] = waiter->second;
    Claim& claim = sessions_.at(session).claims.at(name);
    if (decision.outcome == ClaimQueue::Outcome::kGranted) {
      claim.granted = true;
      send_granted(session, name, claim);
    } else if (!claim.granted && claim.kind == ClaimKind::kElection &&
               backend_.view().system_record(candidate_record_key(name, session)) != nullptr) {
      REACHED(session_candidate_again);
      track(session, name, ClaimKind::kElection, {}, claim.operation);
    } else {
      send_lost(session, name);
    }
  }
}

// ---- Notifications ----

void SessionClaims::send_granted(SessionId session, const std::string& name, const Claim& claim) {
  v1::SessionResponse out = registry_.response(session, 0);
  out.mutable_granted()->set_name(name);
  out.mutable_granted()->set_token(claim.token.value());
  registry_.push(session, std::move(out));
  const std::vector<std::string>* const names = operations_->awaited_names(session, claim.operation);
  if (names == nullptr) return;
  const auto waits = [&](const std::string& other) {
    const Claim* const known = find(session, other);
    return known != nullptr && !known->granted;
  };
  if (std::ranges::none_of(*names, waits)) operations_->end_wait(session, claim.operation);
}

void SessionClaims::send_lost(SessionId session, const std::string& name) {
  const Claim claim = *find(session, name);
  v1::SessionResponse out = registry_.response(session, 0);
  v1::Lost& lost = *out.mutable_lost();
  lost.set_name(name);
  lost.set_token(claim.token.value());
  ReleaseRequestRecord record;
  const keyspace::Record* request = backend_.view().system_record(release_request_record_key(claim.key));
  if (request != nullptr && decode(request->value, record) && record.forced && record.token == claim.token.value()) {
    lost.set_reason(v1::Lost::FORCED);
    lost.set_note(record.note);
  }
  forget(session, name);
  const std::vector<std::string>* const names = operations_->awaited_names(session, claim.operation);
  // The operation's other claims remain until the client cancels them or the wait times out.
  const auto exists = [&](const std::string& other) { return find(session, other) != nullptr; };
  if (names != nullptr && std::ranges::none_of(*names, exists)) operations_->end_wait(session, claim.operation);
  registry_.push(session, std::move(out));
}

// Reports claims that an operator released by force. This is repeated on every attachment, and the client ignores
// tokens that it does not hold.
void SessionClaims::send_forced_releases(StreamId stream, SessionId session) {
  backend_.view().scan_lease_records(
      lease_of(session), kReleaseRequestRecordPrefix, SIZE_MAX, [&](ByteView key, const keyspace::Record& record) {
        if (!key.starts_with(kReleaseRequestRecordPrefix)) return false;
        ReleaseRequestRecord request;
        const std::string name(name_of(key.substr(kReleaseRequestRecordPrefix.size())));
        if (!decode(record.value, request) || !request.forced || find(session, name) != nullptr) return true;
        v1::SessionResponse out = registry_.response(session, 0);
        v1::Lost& lost = *out.mutable_lost();
        lost.set_name(name);
        lost.set_token(request.token);
        lost.set_reason(v1::Lost::FORCED);
        lost.set_note(request.note);
        registry_.send(stream, std::move(out));
        return true;
      });
}

void SessionClaims::send_release_requests(SessionId session) {
  const auto found = sessions_.find(session);
  if (found == sessions_.end()) return;
  for (const auto& [name, claim] : found->second.claims) {
    if (!is_holder(name, claim)) continue;
    ReleaseRequestRecord record;
    const keyspace::Record* request = backend_.view().system_record(release_request_record_key(claim.key));
    if (request != nullptr && decode(request->value, record)) send_release_request(session, name, claim, record);
  }
}

void SessionClaims::on_release_request_record(ByteView key) {
  const keyspace::Record* record = backend_.view().system_record(key);
  if (record == nullptr) return;
  const SessionId session = session_of(record->lease);
  const std::string name(name_of(key.substr(kReleaseRequestRecordPrefix.size())));
  const Claim* const claim = find(session, name);
  ReleaseRequestRecord request;
  if (claim != nullptr && decode(record->value, request)) send_release_request(session, name, *claim, request);
}

// An election's claim outlives its record if an etcd client has moved it to another lease. Its value then counts as a
// holder limit.
void SessionClaims::on_claim_record_erased(ByteView record_key) {
  const ByteView key = record_key.substr(kClaimRecordPrefix.size());
  if (!needs_events() || !backend_.view().get(key)) return;
  queue_.on_key_changed(key);
  shared_queues_.on_event(backend_.view(), key);
  finish_entry();
}

void SessionClaims::send_release_request(SessionId session, const std::string& name, const Claim& claim,
                                         const ReleaseRequestRecord& record) {
  if (record.forced || record.token != claim.token.value()) return;
  v1::SessionResponse out = registry_.response(session, 0);
  out.mutable_release_requested()->set_name(name);
  out.mutable_release_requested()->set_token(record.token);
  out.mutable_release_requested()->set_note(record.note);
  registry_.push(session, std::move(out));
}

}  // namespace conclave::coordination
