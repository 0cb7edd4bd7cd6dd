#include "keyspace/commands/claim_order.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include <fmt/format.h>

#include "base/claim_name.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::keyspace {
namespace {

bool are_claims_protected(const Tables& tables) {
  constexpr uint64_t kFeatureLevel = 10;
  return feature_level_in(tables.visible_record(kFeatureLevelRecordKey)) >= kFeatureLevel;
}

bool is_claim_of_session(const Tables& tables, ByteView key, int64_t lease) {
  if (is_named_after_lease(key, LeaseId(lease)))
    return tables.visible_session(SessionId(static_cast<uint64_t>(lease))) != nullptr;
  // A claim in its lock delay is on a lease with a timer. Holders of a shared lock may stand behind it.
  return tables.visible_record(fmt::format("timer/lock/{:x}", lease)) != nullptr;
}

bool could_end_in_lease_id(ByteView key) {
  constexpr size_t kDigitsMax = 16;
  const ByteView ending = key.substr(key.size() - std::min(key.size(), kDigitsMax + 1));
  const size_t slash = ending.rfind('/');
  if (slash == ByteView::npos) return false;
  const ByteView id = ending.substr(slash + 1);
  return !id.starts_with('0') && id.find_first_not_of("0123456789abcdef") == ByteView::npos;
}

}  // namespace

bool jumps_line_of_claims(const Store& store, const Tables& tables, const PutRequest& put) {
  if (put.lease == 0) return false;
  const Version* const old = store.live_version(put.key);
  if (old == nullptr || old->lease() != 0) return false;
  const ByteView prefix = put.key.substr(0, put.key.rfind('/') + 1);
  if (prefix.empty() || prefix == put.key || !are_claims_protected(tables)) return false;
  if (store.tree().leased_children_totals(prefix).newest < old->create) return false;
  const Key* const owner = store.tree().oldest_leased_children(prefix, 1).front();
  return is_claim_of_session(tables, owner->bytes(), owner->head->lease());
}

bool detaches_claim(const Store& store, const Tables& tables, const PutRequest& put) {
  // Looking at the name first spares most puts a second search of the tree.
  if (put.ignore_lease || !could_end_in_lease_id(put.key)) return false;
  const Version* const old = store.live_version(put.key);
  if (old == nullptr || old->lease() == 0 || old->lease() == put.lease) return false;
  return are_claims_protected(tables) && is_claim_of_session(tables, put.key, old->lease());
}

}  // namespace conclave::keyspace
