#include "keyspace/commands/claim_order.h"

#include <cstdint>

#include <fmt/format.h>

#include "base/claim_name.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::keyspace {

bool jumps_line_of_claims(const Store& store, const Tables& tables, const PutRequest& put) {
  constexpr uint64_t kFeatureLevel = 10;
  if (put.lease == 0) return false;
  const Version* const old = store.live_version(put.key);
  if (old == nullptr || old->lease() != 0) return false;
  const ByteView prefix = put.key.substr(0, put.key.rfind('/') + 1);
  if (prefix.empty() || prefix == put.key) return false;
  if (feature_level_in(tables.visible_record(kFeatureLevelRecordKey)) < kFeatureLevel) return false;
  if (store.tree().leased_children_totals(prefix).newest < old->create) return false;
  const Key* const owner = store.tree().oldest_leased_children(prefix, 1).front();
  const int64_t lease = owner->head->lease();
  if (is_named_after_lease(owner->bytes(), LeaseId(lease)))
    return tables.visible_session(SessionId(static_cast<uint64_t>(lease))) != nullptr;
  // A claim in its lock delay is on a lease with a timer. Holders of a shared lock may stand behind it.
  return tables.visible_record(fmt::format("timer/lock/{:x}", lease)) != nullptr;
}

}  // namespace conclave::keyspace
