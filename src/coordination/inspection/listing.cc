#include "coordination/inspection/listing.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/to_text.h"
#include "coordination/common/recipe.h"
#include "coordination/common/retired_sessions.h"

namespace conclave::coordination {
namespace {

using keyspace::KeyRange;
using keyspace::KeyValue;
using keyspace::Record;
using keyspace::View;

template <class Ordered>
void insert_bounded(Ordered& all, size_t count) {
  if (all.size() > count) all.erase(std::prev(all.end()));
}

// Marks the description as cut short if it has none.
bool has_room_for_claim(v1::SessionDescription& session) {
  session.set_more_claims(static_cast<size_t>(session.claims_size()) == kListedClaimsMax);
  return !session.more_claims();
}

bool has_lost_lease(const KeyValue& key) {
  return key.is_moved_claim && !key.lease.is_set();
}

// The oldest claim may only seem to hold the lock. Its note then says why.
v1::LockClaim describe_owner(const View& view, ByteView name, const KeyValue& key) {
  v1::LockClaim owner = lock_claim_of(view, key);
  if (!owner.is_session() && is_on_original_lease(key)) {
    const std::string prefix = claim_prefix(name);
    const KeyValue oldest = view.oldest_keys(KeyRange::of(prefix, claim_prefix_end(prefix)), 1).front();
    if (oldest.create < key.create)
      owner.set_note(fmt::format("on etcd's recipe, it still waits for the older key '{}'", to_short_text(oldest.key)));
  }
  return owner;
}

}  // namespace

// ---- Describing one lock or election ----

ClaimScan::ClaimScan(ByteView name) : name_(name), prefix_(claim_prefix(name)), scan_from_(prefix_) {}

bool ClaimScan::step(const View& view, size_t keys_max) {
  if (scan_from_ == prefix_) {
    const std::optional<KeyValue> owner = oldest_direct_claim(view, prefix_);
    if (owner && holder_limit_of(view, *owner) > 1) shared_queue_ = std::make_unique<SharedLockQueue>();
  }
  const std::vector<KeyValue> claims = view.leased_children(prefix_, scan_from_, keys_max);
  for (const KeyValue& key : claims) {
    ++count_;
    if (shared_queue_ != nullptr) {
      shared_queue_->put({.create = key.create, .key = std::string(key.key)}, holder_limit_of(view, key));
    } else {
      oldest_claims_.emplace(key.create, std::string(key.key));
      insert_bounded(oldest_claims_, kListedWaitersMax + 1);
    }
  }
  if (claims.size() < keys_max) return true;
  scan_from_.assign(claims.back().key).push_back('\0');
  return false;
}

int64_t ClaimScan::waiter_count(const std::optional<KeyValue>& owner) const {
  return std::max<int64_t>(0, count_ - (owner ? 1 : 0));
}

v1::LockDescription ClaimScan::lock(const View& view) const {
  v1::LockDescription out;
  out.set_name(name_);
  out.set_revision(view.revision().value());
  const std::optional<KeyValue> owner = oldest_direct_claim(view, prefix_);
  if (owner) *out.mutable_owner() = describe_owner(view, name_, *owner);
  if (shared_queue_ != nullptr) {
    describe_shared(view, out);
    return out;
  }
  if (owner) *out.add_holders() = out.owner();
  out.set_holding(out.holders_size());
  for (const auto& [create, key] : oldest_claims_) {
    const std::optional<KeyValue> claim = view.get(key);
    if (!claim || claim->create != create || (owner && claim->key == owner->key)) continue;
    if (static_cast<size_t>(out.waiters_size()) == kListedWaitersMax) break;
    *out.add_waiters() = lock_claim_of(view, *claim);
  }
  out.set_waiting(std::max<int64_t>(waiter_count(owner), out.waiters_size()));
  return out;
}

void ClaimScan::describe_shared(const View& view, v1::LockDescription& out) const {
  (void)shared_queue_->compute_holders(SIZE_MAX);
  shared_queue_->visit([&](const SharedLockQueue::Claim& one, bool holds) {
    const auto listed_count = static_cast<size_t>(holds ? out.holders_size() : out.waiters_size());
    if (!holds && listed_count == kListedWaitersMax) return false;
    const std::optional<KeyValue> claim = listed_count == kListedWaitersMax ? std::nullopt : view.get(one.key);
    if (claim && claim->create == one.create)
      *(holds ? out.add_holders() : out.add_waiters()) = lock_claim_of(view, *claim);
    return true;
  });
  out.set_holding(static_cast<int64_t>(shared_queue_->holders()));
  out.set_waiting(count_ - out.holding());
}

v1::ElectionDescription ClaimScan::election(const View& view) const {
  v1::ElectionDescription out;
  out.set_name(name_);
  *out.mutable_leader() = leadership_of(view, name_);
  out.set_claims_waiting(waiter_count(oldest_direct_claim(view, prefix_)));
  return out;
}

CandidateScan::CandidateScan(ByteView name) : name_(name), prefix_(kCandidateRecordPrefix) {
  prefix_.append(name).push_back('\0');
  scan_from_ = prefix_;
}

bool CandidateScan::step(const View& view, size_t records_max) {
  size_t looked_at = 0;
  view.scan_records(prefix_, scan_from_, records_max, [&](ByteView key, const Record& record) {
    ++looked_at;
    scan_from_.assign(key).push_back('\0');
    std::string name;
    SessionId session;
    if (!decode_candidate_key(key, name, session)) return true;
    const std::optional<Candidate> candidate = candidate_of(session, record);
    if (!candidate) return true;
    ++count_;
    best_candidates_.insert(*candidate);
    insert_bounded(best_candidates_, kListedWaitersMax);
    return true;
  });
  return looked_at < records_max;
}

void CandidateScan::describe(const View& view, v1::ElectionDescription& out) const {
  out.set_waiting(count_);
  for (const Candidate& known : best_candidates_) {
    const Record* found = view.system_record(candidate_record_key(name_, known.session));
    CandidateRecord record;
    if (found == nullptr || !decode(found->value, record)) continue;
    v1::Candidate& candidate = *out.add_candidates();
    candidate.set_session(lease_of(known.session).value());
    candidate.set_priority(record.priority);
    candidate.set_value(std::move(record.value));
    if (const keyspace::Session* session = view.session(known.session)) {
      candidate.set_description(session->description);
    }
  }
}

// ---- Listing locks and elections ----

NameScan::NameScan(Options options)
    : options_(std::move(options)), scan_from_(std::max(options_.prefix, options_.after)) {
  has_scanned_candidates_ = options_.name_kind == NameKind::kLocks;
}

bool NameScan::step(const View& view, size_t keys_max) {
  if (!has_scanned_candidates_) {
    scan_candidates(view, keys_max / 8 + 1);
    return false;
  }
  bool stopped = false;
  const std::string end = options_.prefix.empty() ? std::string(1, '\0') : claim_prefix_end(options_.prefix);
  const std::optional<std::string> next = view.scan(KeyRange::of(scan_from_, end), keys_max, [&](const KeyValue& key) {
    if (!scan_end_key_.empty() && key.key >= scan_end_key_) {
      stopped = true;
      return false;
    }
    const ByteView name = name_of(key.key);
    if (name <= options_.after || !name.starts_with(options_.prefix)) return true;
    // The claim of a negative lease has a sign, which lease_id_in_key() does not read.
    const bool is_claim = is_on_original_lease(key) || has_lost_lease(key);
    if (!is_claim && lease_id_in_key(key.key) == 0) return true;
    const Record* found = view.system_record(claim_record_key(key.key));
    if (found == nullptr && !is_claim) return true;
    ClaimRecord record;
    const bool elects = found != nullptr && decode(found->value, record) && record.kind == ClaimKind::kElection;
    if (elects != (options_.name_kind == NameKind::kElections) || validate_name(name)) return true;
    add(std::string(name), 1);
    return true;
  });
  if (next) scan_from_ = *next;
  return stopped || !next;
}

// An election can have many candidates, so the scan skips to the next name after finding one.
void NameScan::scan_candidates(const View& view, size_t names_max) {
  const std::string prefix = std::string(kCandidateRecordPrefix) + options_.prefix;
  std::string from = std::string(kCandidateRecordPrefix) + scan_from_;
  if (scan_from_ == options_.after && !scan_from_.empty()) from.push_back('\1');
  for (size_t i = 0; i < names_max && !has_more(); ++i) {
    std::string name;
    SessionId session;
    bool found = false;
    view.scan_records(prefix, from, 1, [&](ByteView key, const Record&) {
      found = true;
      from.assign(key).push_back('\0');
      if (decode_candidate_key(key, name, session)) from = std::string(kCandidateRecordPrefix) + name + '\1';
      return false;
    });
    if (!found) break;
    scan_from_ = from.substr(kCandidateRecordPrefix.size());
    if (name.empty()) continue;
    add(std::move(name), 0);
    if (i + 1 == names_max) return;
  }
  has_scanned_candidates_ = true;
  scan_from_ = std::max(options_.prefix, options_.after);
}

void NameScan::add(std::string name, int64_t claims) {
  const auto [at, is_new] = claim_counts_by_name_.try_emplace(std::move(name), 0);
  at->second += claims;
  if (!is_new || claim_counts_by_name_.size() <= options_.count) return;
  if (claim_counts_by_name_.size() > options_.count + 1)
    claim_counts_by_name_.erase(std::prev(claim_counts_by_name_.end()));
  scan_end_key_ = scan_end_key_for(claim_counts_by_name_.rbegin()->first);
}

// Key order differs from name order when one name is a prefix of another: "a/1" sorts after "a-b/1". The scan must
// therefore continue past the claims of all such prefixes.
std::string NameScan::scan_end_key_for(ByteView name) const {
  size_t length = name.size();
  for (size_t i = std::max<size_t>(options_.prefix.size(), 1); i < name.size(); ++i) {
    if (static_cast<unsigned char>(name[i]) > '/' || name.substr(0, i) <= options_.after) continue;
    length = i;
    break;
  }
  std::string end(name.substr(0, length));
  end.push_back('/' + 1);
  return end;
}

std::vector<NameScan::FoundName> NameScan::found() const {
  std::vector<FoundName> out;
  for (const auto& [name, claims] : claim_counts_by_name_) {
    if (out.size() == options_.count) break;
    out.push_back({.name = name, .claims = claims});
  }
  return out;
}

v1::LockDescription describe_lock(const View& view, const NameScan::FoundName& name) {
  v1::LockDescription out;
  out.set_name(name.name);
  out.set_revision(view.revision().value());
  const std::vector<KeyValue> holders = holders_of(view, name.name, kListedWaitersMax);
  if (!holders.empty()) *out.mutable_owner() = lock_claim_of(view, holders.front());
  out.set_holding(static_cast<int64_t>(holders.size()));
  // The name's count includes neither a foreign key nor a claim in its lock delay.
  out.set_waiting(std::max<int64_t>(0, name.claims - std::ranges::count_if(holders, is_on_original_lease)));
  // Behind a claim that never expires, an election's candidates count too.
  if (!holders.empty() && has_lost_lease(holders.front()))
    out.set_waiting(view.count_leased_children(claim_prefix(name.name)) - out.holding());
  return out;
}

v1::ElectionDescription describe_election(const View& view, const NameScan::FoundName& name) {
  v1::ElectionDescription out;
  out.set_name(name.name);
  *out.mutable_leader() = leadership_of(view, name.name);
  out.set_claims_waiting(std::max<int64_t>(0, name.claims - (out.leader().token() != 0 ? 1 : 0)));
  return out;
}

// ---- Sessions ----

std::optional<v1::SessionDescription> describe_session(const View& view, SessionId id) {
  const keyspace::Session* session = view.session(id);
  if (session == nullptr) return std::nullopt;
  v1::SessionDescription out;
  out.set_session(lease_of(id).value());
  out.set_description(session->description);
  out.set_incarnation(session->incarnation);
  out.set_is_retired(is_retired(session));
  if (const std::optional<keyspace::LeaseInfo> lease = view.lease(session->lease)) out.set_ttl_ms(lease->ttl_ms);
  return out;
}

SessionScan::SessionScan(SessionId session) : session_(session), lease_(lease_of(session)) {}

bool SessionScan::step(const View& view, size_t claims_max, v1::SessionDescription& out) {
  if (!has_scanned_claims_) {
    const std::vector<std::string> keys = view.lease_keys(lease_, scan_from_, claims_max);
    for (const std::string& key : keys) {
      if (!add_claim(view, key, out)) return true;
    }
    has_scanned_claims_ = keys.size() < claims_max;
    scan_from_ = has_scanned_claims_ ? std::string(kCandidateRecordPrefix) : keys.back() + '\0';
    return false;
  }
  size_t looked_at = 0;
  bool more = true;
  view.scan_lease_records(lease_, scan_from_, claims_max, [&](ByteView key, const Record&) {
    ++looked_at;
    scan_from_.assign(key).push_back('\0');
    std::string name;
    SessionId candidate;
    more = key.starts_with(kCandidateRecordPrefix) && has_room_for_claim(out);
    if (!more || !decode_candidate_key(key, name, candidate)) return more;
    v1::Claim& claim = *out.add_claims();
    claim.set_name(name);
    claim.set_kind(v1::ELECTION);
    return true;
  });
  return !more || looked_at < claims_max;
}

// Returns false when the description is full.
bool SessionScan::add_claim(const View& view, const std::string& key, v1::SessionDescription& out) const {
  const std::optional<KeyValue> value = view.get(key);
  if (!value || !is_on_original_lease(*value)) return true;
  if (!has_room_for_claim(out)) return false;
  const ByteView name = name_of(value->key);
  const std::optional<KeyValue> holder = holder_of(view, name, value->create.value());
  v1::Claim& claim = *out.add_claims();
  claim.set_name(to_short_text(name));
  claim.set_kind(claim_record_of(view, key).kind == ClaimKind::kElection ? v1::ELECTION : v1::LOCK);
  claim.set_token(value->create.value());
  claim.set_granted(holder && holder->key == value->key);
  return true;
}

}  // namespace conclave::coordination
