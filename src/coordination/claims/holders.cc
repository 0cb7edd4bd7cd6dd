#include "coordination/claims/holders.h"

#include <algorithm>
#include <utility>

#include "base/key_strings.h"
#include "base/to_text.h"
#include "coordination/claims/shared_lock_queue.h"
#include "coordination/common/recipe.h"
#include "coordination/common/retired_sessions.h"
#include "coordination/common/timer_record.h"

namespace conclave::coordination {
namespace {

using keyspace::KeyValue;
using keyspace::Record;
using keyspace::View;

// A lock delay moves a claim to another lease, so the version before that counts too.
bool deletes_claim(const keyspace::Version& event) {
  if (!event.is_tombstone() || event.previous == nullptr || !event.previous->is_in_line()) return false;
  if (event.previous->is_moved_claim()) return true;
  const auto is_on_named_lease = [&event](const keyspace::Version* version) {
    return version != nullptr && is_named_after_lease(event.key->bytes(), LeaseId(version->lease()));
  };
  return is_on_named_lease(event.previous) || is_on_named_lease(event.previous->previous);
}

// Returns the session that owns the claim, or null for the claim of an etcd client.
const keyspace::Session* session_of(const View& view, ByteView key) {
  const SessionId session(lease_id_in_key(key));
  return session.is_set() ? view.session(session) : nullptr;
}

}  // namespace

uint64_t lease_id_in_key(ByteView key) {
  return parse_hex(key.substr(key.rfind('/') + 1)).value_or(0);
}

ClaimRecord claim_record_of(const View& view, ByteView key) {
  ClaimRecord record;
  const Record* found = view.system_record(claim_record_key(key));
  if (found == nullptr || !decode(found->value, record)) return {};
  return record;
}

std::optional<KeyValue> owner_of(const View& view, ByteView name) {
  return oldest_direct_claim(view, JoinedKey(name, "/"));
}

std::optional<KeyValue> holder_of(const View& view, ByteView name, int64_t token) {
  const std::vector<KeyValue> holders = holders_of(view, name, SIZE_MAX, Revision(token));
  if (holders.empty() || holders.back().create.value() != token) return std::nullopt;
  return holders.back();
}

bool is_on_original_lease(const KeyValue& claim) {
  return is_named_after_lease(claim.key, claim.lease);
}

bool is_in_lock_delay(const View& view, const KeyValue& key) {
  if (key.version == 1 || is_on_original_lease(key) || lease_id_in_key(key.key) == 0) return false;
  // A user's key `orders/17` can look the same, but its lease has no timer.
  return view.system_record(lock_delay_timer_key(key.lease)) != nullptr;
}

bool is_group_member(const View& view, const KeyValue& key) {
  return !is_on_original_lease(key) && view.session(coordination::session_of(key.lease)) != nullptr;
}

v1::LockValidity validity_of(const View& view, ByteView name, int64_t token) {
  v1::LockValidity validity;
  validity.set_revision(view.revision().value());
  const std::optional<KeyValue> holder = holder_of(view, name, token);
  validity.set_valid(holder && is_on_original_lease(*holder) && !is_retired(session_of(view, holder->key)));
  return validity;
}

v1::Leadership leadership_of(const View& view, ByteView name) {
  v1::Leadership leadership;
  leadership.set_name(std::string(name));
  const std::optional<KeyValue> owner = owner_of(view, name);
  if (!owner || is_group_member(view, *owner)) {
    leadership.set_mod_revision(view.revision().value());
    return leadership;
  }
  leadership.set_token(owner->create.value());
  leadership.set_value(std::string(owner->value));
  leadership.set_lease(owner->lease.value());
  leadership.set_mod_revision(owner->mod.value());
  return leadership;
}

v1::LockClaim lock_claim_of(const View& view, const KeyValue& claim) {
  v1::LockClaim out;
  // A list of 1,000 locks must fit into the 4 MiB that a gRPC client accepts. Real claims are far shorter than this.
  constexpr size_t kWholeKeyBytesMax = 3 * kShortTextBytesMax;
  if (claim.key.size() <= kWholeKeyBytesMax && is_utf8(claim.key)) {
    out.set_key(std::string(claim.key));
  } else {
    // Escapes make a key up to four times as long, so it is the text that is cut.
    out.set_key(to_short_text(to_text(claim.key.substr(0, kWholeKeyBytesMax))));
  }
  if (claim.key.size() <= kShortTextBytesMax && !is_utf8(claim.key)) out.set_raw_key(std::string(claim.key));
  out.set_token(claim.create.value());
  out.set_lease(claim.lease.value());
  const ClaimRecord record = claim_record_of(view, claim.key);
  out.set_is_moved(claim.is_moved_claim && !is_on_original_lease(claim));
  out.set_note(out.is_moved() ? "a put changed its lease" : record.note);
  out.set_lock_delay_ms(record.lock_delay_ms);
  if (const uint32_t at_once = holder_limit_of(view, claim); at_once > 1) out.set_at_once(at_once);
  out.set_carries_value(out.at_once() == 0 && !claim.value.empty());
  if (const keyspace::Session* session = session_of(view, claim.key)) {
    out.set_is_session(true);
    out.set_description(session->description);
  }
  return out;
}

// Candidates of an election are meant to wait, so they do not count. Those of etcd's recipe cannot be told from waiters
// for a lock, except by their value: a lock's claim has none.
bool is_waiting_for_lock(const View& view, const KeyValue& key, std::map<std::string, Revision>& newest_holders,
                         uint32_t& units) {
  if (!is_on_original_lease(key)) return false;
  const ByteView name = name_of(key.key);
  const std::string prefix = claim_prefix(name);
  const std::optional<KeyValue> oldest = oldest_direct_claim(view, prefix);
  if (!oldest || oldest->key == key.key) return false;
  if (claim_record_of(view, key.key).kind == ClaimKind::kElection) return false;
  const uint32_t holder_limit = holder_limit_of(view, key);
  if (holder_limit == 1) return key.value.empty();
  const auto key_count = static_cast<uint64_t>(view.count_leased_children(prefix));
  if (key_count <= holder_limit && holder_limit_of(view, *oldest) == holder_limit) return false;
  // The search takes a step for each holder of a shared lock.
  const auto [newest_holder, is_new] = newest_holders.try_emplace(std::string(name));
  if (is_new) {
    const std::vector<KeyValue> holders = holders_of(view, name, SIZE_MAX);
    if (!holders.empty()) newest_holder->second = holders.back().create;
    units -= static_cast<uint32_t>(std::min<uint64_t>(units, key_count));
  }
  return key.create > newest_holder->second;
}

std::vector<Departure> departures_in(const View& view, const keyspace::Applied& applied) {
  std::vector<Departure> departures;
  for (const keyspace::Version* const event : applied.events) {
    if (deletes_claim(*event)) departures.push_back({.name = name_of(event->key->bytes()), .deletion = event});
  }
  if (departures.size() > 1) {
    // Waiters may end in the same entry as their holder, which is the oldest of them.
    std::ranges::stable_sort(
        departures, {}, [](const Departure& each) { return std::pair(each.name, each.deletion->previous->create); });
    const auto others = std::ranges::unique(departures, {}, &Departure::name);
    departures.erase(others.begin(), others.end());
  }
  for (Departure& departure : departures) departure.successor = owner_of(view, departure.name);
  std::erase_if(departures, [](const Departure& each) {
    const bool was_waiter = each.successor && each.successor->create < Revision(each.deletion->previous->create);
    return was_waiter;
  });
  return departures;
}

}  // namespace conclave::coordination
