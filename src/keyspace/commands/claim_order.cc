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

ByteView parent_of(ByteView key) {
  return key.substr(0, key.rfind('/') + 1);
}

// A service's registration may be named after its lease too, and must follow etcd's rules. Unlike a lock's claim it has
// a value, and unlike an election's it has no session in its line.
bool is_claim_of_recipe(const Store& store, const Tables& tables, ByteView key, const Version& version) {
  constexpr size_t kClaimsReadMax = 64;
  const bool is_named = is_named_after_lease(key, LeaseId(version.lease()));
  if (is_named && version.value().empty()) return true;
  // A leader that has resumed its election is on another lease than its key names.
  const ByteView prefix = parent_of(key);
  if (!is_named && (version.version == 1 || store.tree().leased_children_totals(prefix).oldest != version.create))
    return false;
  return std::ranges::any_of(store.tree().oldest_leased_children(prefix, kClaimsReadMax), [&](const Key* other) {
    return is_claim_of_session(tables, other->bytes(), other->head->lease());
  });
}

// The claim of a shared lock has a zero byte and the number of holders as its value.
bool is_holder_limit(ByteView value) {
  constexpr size_t kBytesMax = 11;
  return value.size() > 1 && value.size() <= kBytesMax && value.front() == '\0' &&
         value.find_first_not_of("0123456789", 1) == ByteView::npos;
}

bool could_end_in_lease_id(ByteView key) {
  constexpr ByteView kLongestEnding = "/-8000000000000000";
  const ByteView ending = key.substr(key.size() - std::min(key.size(), kLongestEnding.size()));
  const size_t slash = ending.rfind('/');
  if (slash == ByteView::npos) return false;
  const ByteView id = ending.substr(slash + 1);
  return !id.empty() && !id.starts_with('0') && id.find_first_not_of("-0123456789abcdef") == ByteView::npos;
}

}  // namespace

bool jumps_line_of_claims(const Store& store, const Tables& tables, const PutRequest& put) {
  if (put.lease == 0) return false;
  const Version* const old = store.live_version(put.key);
  if (old == nullptr || old->lease() != 0) return false;
  const ByteView prefix = parent_of(put.key);
  if (prefix.empty() || prefix == put.key || !are_claims_protected(tables)) return false;
  if (store.tree().leased_children_totals(prefix).newest < old->create) return false;
  const Key* const owner = store.tree().oldest_leased_children(prefix, 1).front();
  return is_claim_of_session(tables, owner->bytes(), owner->head->lease());
}

bool alters_claim(const Store& store, const Tables& tables, const PutRequest& put) {
  // Looking at the name first spares most puts a second search of the tree.
  if (!could_end_in_lease_id(put.key)) return false;
  const Version* const old = store.live_version(put.key);
  if (old == nullptr || old->lease() == 0) return false;
  const int64_t lease = put.ignore_lease ? old->lease() : put.lease;
  const bool changes_limit =
      !put.ignore_value && (is_holder_limit(old->value()) || is_holder_limit(put.value)) && put.value != old->value();
  if ((lease == old->lease() && !changes_limit) || !are_claims_protected(tables)) return false;
  if (is_claim_of_session(tables, put.key, old->lease())) return true;
  // etcd's recipe resumes an election by moving its claim to a new lease.
  return (lease == 0 || changes_limit) && is_claim_of_recipe(store, tables, put.key, *old);
}

}  // namespace conclave::keyspace
