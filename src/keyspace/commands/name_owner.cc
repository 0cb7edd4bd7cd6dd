#include "keyspace/commands/name_owner.h"

#include <algorithm>

#include "base/key_layout.h"
#include "base/key_strings.h"
#include "keyspace/commands/claim_order.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::keyspace {
namespace {

bool do_names_have_owners(const Tables& tables) {
  return feature_level_in(tables.visible_record(kFeatureLevelRecordKey)) >= kNameOwnersFeatureLevel;
}

// Returns NAME for NAME/CHILD, and nothing for any other key.
ByteView name_above(ByteView key) {
  const size_t slash = find_last_slash(key);
  return slash == ByteView::npos || slash + 1 == key.size() ? ByteView() : key.substr(0, slash);
}

bool is_lease_of_session(const Tables& tables, int64_t lease) {
  return lease != 0 && tables.visible_session(SessionId(static_cast<uint64_t>(lease))) != nullptr;
}

// Two of our own programs enqueue in a transaction, and neither does so by accident. `every` records its period below
// QUEUE/.every/, and `kv restore` requires that the queue is still paused.
bool means_to_enqueue(const ParsedTxn& txn, ByteView queue) {
  const JoinedKey periods(queue, "/.every/");
  const JoinedKey declaration(kQueueKeyPrefix, queue);
  return std::ranges::any_of(txn.puts, [&](const PutRequest& put) { return put.key.starts_with(periods); }) ||
         std::ranges::any_of(txn.compares, [&](const Compare& compare) { return compare.key == declaration; });
}

std::optional<NameConflict> conflict_of_deletion(const Tables& tables, const Version& version, bool is_in_range) {
  const ByteView key = version.key->bytes();
  const ByteView name = name_above(key);
  const auto conflict = [key](ErrorId error, ByteView owner) { return NameConflict{error, key, owner}; };
  // A server refuses to propose such a delete, unless it has not yet seen the first of these keys.
  if (is_in_range && has_prefix(key, kReservedKeyPrefix)) return conflict(ErrorId::kReservedKeys, {});
  if (name.empty()) return std::nullopt;
  if (version.lease() != 0 && is_claim_of_session(tables, key, version.lease()))
    return conflict(ErrorId::kWouldDeleteClaim, name);
  if (!is_in_range) return std::nullopt;
  if (is_lease_of_session(tables, version.lease())) return conflict(ErrorId::kWouldExpelMember, name);
  const ByteView queue = version.lease() == 0 ? tables.closed_queues().owner_below(name) : ByteView();
  if (!queue.empty()) return conflict(ErrorId::kWouldDeleteTask, queue);
  return std::nullopt;
}

}  // namespace

std::optional<NameConflict> conflict_of_put(const Tables& tables, const PutRequest& put, const Version* old,
                                            const ParsedTxn& txn) {
  const int64_t old_lease = old == nullptr ? 0 : old->lease();
  const int64_t lease = put.ignore_lease ? old_lease : put.lease;
  if (lease != old_lease && is_lease_of_session(tables, old_lease)) {
    const ByteView group = name_above(put.key);
    if (!group.empty() && do_names_have_owners(tables))
      return NameConflict{ErrorId::kPutWouldExpelMember, put.key, group};
  }
  // A lease would take a task out of its queue.
  const bool touches_plain_key = lease == 0 || (old != nullptr && old_lease == 0);
  if (!touches_plain_key || tables.closed_queues().empty()) return std::nullopt;
  const ByteView queue = tables.closed_queues().owner_below(name_above(put.key));
  if (queue.empty() || means_to_enqueue(txn, queue)) return std::nullopt;
  return NameConflict{ErrorId::kPutBelowQueue, put.key, queue};
}

KeyTree::Position NameConflictSearch::resume_or_seek(ByteView begin) {
  const KeyTree::Position at = store_.tree().lower_bound(resume_key_ ? ByteView(*resume_key_) : begin);
  resume_key_.reset();
  return at;
}

bool NameConflictSearch::check_delete(const KeyRange& range, uint32_t& units, std::optional<NameConflict>& conflict) {
  // A claim in its lock delay has a lease, but no session any more.
  if (tables_.leases().empty() && tables_.closed_queues().empty()) return true;
  if (range.is_point()) {
    if (const Version* const version = store_.live_version(range.begin))
      conflict = conflict_of_deletion(tables_, *version, false);
    if (conflict && !do_names_have_owners(tables_)) conflict.reset();
    return true;
  }
  if (!do_names_have_owners(tables_)) return true;
  for (auto at = resume_or_seek(range.begin); !at.is_end() && !conflict; store_.tree().advance_to_live(at)) {
    const Key& key = *KeyTree::key_at(at);
    if (range.is_before(key.bytes())) break;
    if (units == 0) {
      resume_key_.emplace(key.bytes());
      return false;
    }
    --units;
    if (!key.head->is_tombstone()) conflict = conflict_of_deletion(tables_, *key.head, true);
  }
  return true;
}

bool NameConflictSearch::find_plain_child(ByteView prefix, uint32_t& units, std::optional<NameConflict>& conflict) {
  for (auto at = resume_or_seek(prefix); !at.is_end() && !conflict;) {
    const Key& key = *KeyTree::key_at(at);
    if (!key.bytes().starts_with(prefix)) break;
    if (units == 0) {
      resume_key_.emplace(key.bytes());
      return false;
    }
    --units;
    if (const size_t slash = key.bytes().find('/', prefix.size()); slash != ByteView::npos) {
      // This skips a deeper name with all its keys. '0' is the character after '/'.
      at = store_.tree().lower_bound(JoinedKey(key.bytes().substr(0, slash), "0"));
      continue;
    }
    if (key.size > prefix.size() && !key.head->is_tombstone() && key.head->lease() == 0)
      conflict = NameConflict{ErrorId::kPlainKeyBelowName, key.bytes(), name_above(key.bytes())};
    store_.tree().advance_to_live(at);
  }
  return true;
}

}  // namespace conclave::keyspace
