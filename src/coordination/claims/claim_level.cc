#include "coordination/claims/claim_level.h"

#include <algorithm>
#include <string>
#include <vector>

#include "coordination/claims/shared_lock_queue.h"
#include "coordination/common/recipe.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::coordination {

uint64_t feature_level_of(const keyspace::View& view) {
  return keyspace::feature_level_in(view.system_record(keyspace::kFeatureLevelRecordKey)).value_or(1);
}

std::optional<keyspace::KeyValue> key_that_hides_claims(const keyspace::View& view, ByteView name) {
  constexpr int64_t kKeysThatHideClaims = 4096;
  if (feature_level_of(view) >= kClaimsFeatureLevel) return std::nullopt;
  const std::string prefix = claim_prefix(name);
  const std::string end = claim_prefix_end(prefix);
  const keyspace::KeyRange range = keyspace::KeyRange::of(prefix, end);
  if (view.count(range) - view.count_leased_children(prefix) < kKeysThatHideClaims) return std::nullopt;
  const std::vector<keyspace::KeyValue> oldest = view.oldest_keys(range, kKeysThatHideClaims);
  const bool has_claim =
      std::ranges::any_of(oldest, [&](const keyspace::KeyValue& key) { return is_claim(prefix, key); });
  // Behind what looks like a shared claim, release 0.4 reads all keys.
  if (has_claim || holder_limit_of(view, oldest.front()) > 1) return std::nullopt;
  return oldest.front();
}

void require_same_feature_level(CommandBuilder& command, const keyspace::View& view) {
  const keyspace::Record* const record = view.system_record(keyspace::kFeatureLevelRecordKey);
  command.if_record_written_at(keyspace::kFeatureLevelRecordKey,
                               record == nullptr ? LogIndex() : record->last_write_index);
}

void require_no_new_claim(CommandBuilder& command, const keyspace::View& view, ByteView name) {
  const std::string prefix = claim_prefix(name);
  if (feature_level_of(view) >= kClaimsFeatureLevel) {
    command.if_no_claim_created_after(prefix, view.revision());
  } else {
    command.if_none_created_after(prefix, claim_prefix_end(prefix), view.revision());
  }
}

}  // namespace conclave::coordination
