#include "keyspace/commands/claim_order.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>

#include <fmt/format.h>

#include "base/claim_name.h"
#include "base/holder_limit.h"
#include "keyspace/common/compare.h"
#include "keyspace/tables/clearance.h"
#include "keyspace/tables/feature_record.h"
#include "keyspace/tables/moved_claim_record.h"

namespace conclave::keyspace {
namespace {

ByteView parent_of(ByteView key) {
  return key.substr(0, key.rfind('/') + 1);
}

bool is_known_as_claim(const Version& version) {
  return version.is_moved_claim() || is_named_after_lease(version.key->bytes(), LeaseId(version.lease()));
}

bool could_end_in_lease_id(ByteView key) {
  constexpr ByteView kLongestEnding = "/-8000000000000000";
  const ByteView ending = key.substr(key.size() - std::min(key.size(), kLongestEnding.size()));
  const size_t slash = ending.rfind('/');
  if (slash == ByteView::npos) return false;
  const ByteView id = ending.substr(slash + 1);
  return !id.empty() && !id.starts_with('0') && id.find_first_not_of("-0123456789abcdef") == ByteView::npos;
}

// An etcd leader that resumed its election before the upgrade has no record. In doubt, its key counts as a claim,
// and gets the record with its next put.
bool may_have_moved_unrecorded(const Store& store, const Tables& tables, const Version& version) {
  const ByteView key = version.key->bytes();
  if (version.version == 1 || version.lease() == 0 || !could_end_in_lease_id(key)) return false;
  const Record* const since = tables.visible_record(kMovedClaimsSinceRecordKey);
  if (since == nullptr || std::cmp_greater(version.mod, decode_number_record(since->value))) return false;
  if (tables.visible_session(SessionId(static_cast<uint64_t>(version.lease()))) != nullptr) return false;
  const KeyTree::SubtreeTotals line = store.tree().leased_children_totals(parent_of(key));
  return line.live_keys == 0 || version.create <= line.oldest;
}

// Returns the branch's first put of a key that is named after its lease.
const PutRequest* put_of_claim(const ParsedTxn& txn, const IndexRange& branch) {
  for (const auto [kind, at] : std::span(txn.operations).subspan(branch.begin, branch.size())) {
    if (kind == OperationKind::kPut && is_named_after_lease(txn.puts[at].key, LeaseId(txn.puts[at].lease)))
      return &txn.puts[at];
  }
  return nullptr;
}

}  // namespace

bool is_claim_of_session(const Tables& tables, ByteView key, int64_t lease) {
  if (is_named_after_lease(key, LeaseId(lease)))
    return tables.visible_session(SessionId(static_cast<uint64_t>(lease))) != nullptr;
  // A claim in its lock delay is on a lease with a timer. Holders of a shared lock may stand behind it.
  return tables.visible_record(fmt::format("timer/lock/{:x}", lease)) != nullptr;
}

bool are_claims_protected(const Tables& tables) {
  return feature_level_in(tables.visible_record(kFeatureLevelRecordKey)) >= kClaimsFeatureLevel;
}

bool may_be_claim(const Store& store, const Tables& tables, const Version& version) {
  return is_known_as_claim(version) || may_have_moved_unrecorded(store, tables, version);
}

bool jumps_line_of_claims(const Store& store, const Tables& tables, const PutRequest& put) {
  if (put.lease == 0) return false;
  const Version* const old = store.live_version(put.key);
  if (old == nullptr || old->is_in_line()) return false;
  const ByteView prefix = parent_of(put.key);
  if (prefix.empty() || prefix == put.key || !are_claims_protected(tables)) return false;
  if (store.tree().leased_children_totals(prefix).newest < old->create) return false;
  const Key* const owner = store.tree().oldest_leased_child(prefix);
  return is_claim_of_session(tables, owner->bytes(), owner->head->lease());
}

bool alters_claim(const Store& store, const Tables& tables, const PutRequest& put) {
  // Looking at the name first spares most puts a second search of the tree.
  if (!could_end_in_lease_id(put.key)) return false;
  const Version* const old = store.live_version(put.key);
  if (old == nullptr || !old->is_in_line()) return false;
  const int64_t lease = put.ignore_lease ? old->lease() : put.lease;
  const bool changes_limit = !put.ignore_value && parse_holder_limit(put.value) != parse_holder_limit(old->value());
  if ((lease == old->lease() && !changes_limit) || !are_claims_protected(tables)) return false;
  return is_claim_of_session(tables, put.key, old->lease()) || (changes_limit && may_be_claim(store, tables, *old));
}

bool becomes_moved_claim(const Store& store, const Tables& tables, const Version& written) {
  if (written.version == 1 || written.is_moved_claim() || written.previous->lease() == 0) return false;
  if (is_named_after_lease(written.key->bytes(), LeaseId(written.lease()))) return false;
  return may_be_claim(store, tables, *written.previous) && are_claims_protected(tables);
}

const Version* key_taken_for_claim(const Store& store, const Tables& tables, const ParsedTxn& txn) {
  const TxnNode& root = txn.txns.front();
  const PutRequest* const put = put_of_claim(txn, root.success);
  // A transaction that puts the key either way is checked like any put.
  if (put == nullptr || put_of_claim(txn, root.failure) != nullptr) return nullptr;
  const Version* const found = store.live_version(put->key);
  if (found == nullptr || is_known_as_claim(*found) || !are_claims_protected(tables)) return nullptr;
  const auto requires_absence = [&](const Compare& compare) {
    return compare.key == put->key && evaluate_compare(compare, nullptr) && !evaluate_compare(compare, found);
  };
  const auto compares = std::span(txn.compares).subspan(root.compares.begin, root.compares.size());
  return std::ranges::any_of(compares, requires_absence) ? found : nullptr;
}

}  // namespace conclave::keyspace
