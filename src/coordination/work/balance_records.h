// Encodes and decodes the records that say how a pool is balanced (TunePool in conclave/v1/pool.proto):
//
//   weight/POOL\0ITEM  the weight of an item, if it is not 1
//   balance/POOL       the pace of rebalancing. A command that adds weights checks and rewrites it, so that their limit
//                      is exact.
//
// They are kept apart from the pool's settings, which a program that creates the pool again must match.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/types.h"
#include "coordination/common/refusal.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

inline constexpr size_t kWeightedItemsMax = 1000;
inline constexpr uint32_t kItemWeightMax = 1'000'000;
inline constexpr uint32_t kMovesPerMinuteMax = 100'000;
inline constexpr std::string_view kWeightRecordPrefix = "weight/";
inline constexpr std::string_view kBalanceRecordPrefix = "balance/";

struct WeightRecord {
  uint32_t weight = 1;
  // The item's create revision. Any client can delete an item, and one that it creates again must not inherit the
  // weight.
  Revision created;
  friend bool operator==(const WeightRecord&, const WeightRecord&) = default;
};
[[nodiscard]] std::string weight_record_key(ByteView pool, ByteView item);
[[nodiscard]] std::string encode(const WeightRecord& record);
[[nodiscard]] bool decode(ByteView bytes, WeightRecord& out);
// Returns the item's create revision, or zero if there is no item. A key with a lease is a claim or a member.
[[nodiscard]] Revision item_created_at(const keyspace::View& view, ByteView pool, ByteView item);
// Returns 1 unless a record applies to the item as it exists now.
[[nodiscard]] uint32_t weight_of(const keyspace::View& view, ByteView pool, ByteView item);

struct BalanceRecord {
  uint32_t moves_per_minute = 0;  // zero means no limit
  friend bool operator==(const BalanceRecord&, const BalanceRecord&) = default;
};
[[nodiscard]] std::string balance_record_key(ByteView pool);
[[nodiscard]] std::string encode(const BalanceRecord& record);
[[nodiscard]] bool decode(ByteView bytes, BalanceRecord& out);
[[nodiscard]] BalanceRecord balance_of(const keyspace::View& view, ByteView pool);

}  // namespace conclave::coordination
