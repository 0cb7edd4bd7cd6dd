// Encodes and decodes the keys and system records of pools (conclave/v1/pool.proto):
//
//   POOL/ITEM                   an item, which is a user's key without a lease
//   /.conclave/owned/POOL/ITEM  "WORKER", "WORKER NEXT" or "WORKER -", on the lease of the owner's session
//   /.conclave/pools/POOL       the pool's settings as JSON
//   POOL.workers/WORKER         the worker's group membership, with its address
//   worker/POOL\0WORKER         a record with the worker's capacity and weight, on the session's lease
//   decided/POOL                a record that each leader command checks and rewrites, which serialises them
//   timer/item/POOL\0ITEM       a timer that says when the item lost its owner, until it gets the next
//   drain/POOL\0WORKER          marks a worker that an operator has drained; it outlasts the worker's session
//   timer/drain/POOL\0WORKER    takes the place of that mark while the worker is absent
//   offer/POOL\0ITEM            asks a worker to prepare the item, on that worker's lease
//   away/HEX                    marks a worker of pools or queues whose connection has closed, on the session's lease
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/key_strings.h"
#include "base/time.h"
#include "base/types.h"
#include "conclave/v1/pool.pb.h"
#include "coordination/common/timer_record.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

inline constexpr size_t kPoolNameBytesMax = 500;
inline constexpr size_t kItemNameBytesMax = 512;
inline constexpr size_t kItemValueBytesMax = size_t{4} << 10;
inline constexpr uint32_t kItemsPerWorkerMax = 4000;
inline constexpr uint32_t kWeightMax = 1000;
inline constexpr uint32_t kPoolDelayMsMax = 60'000;
inline constexpr uint32_t kPoolRejoinMsMax = 600'000;
inline constexpr uint32_t kPoolPrepareMsDefault = 30'000;
inline constexpr uint32_t kPoolPrepareMsMax = 600'000;
inline constexpr uint32_t kPoolStartWaitMsMax = 60'000;

inline constexpr std::string_view kWorkerRecordPrefix = "worker/";
inline constexpr std::string_view kPoolSequencerRecordPrefix = "decided/";
inline constexpr std::string_view kDrainMarkPrefix = "drain/";
inline constexpr std::string_view kDrainTimerPrefix = "timer/drain/";
inline constexpr std::string_view kOfferRecordPrefix = "offer/";
inline constexpr std::string_view kAwayRecordPrefix = "away/";
// Takes the place of the next owner's name when a recalled item has no next owner.
inline constexpr std::string_view kNoNextOwner = "-";

// These return an error message if the name is invalid.
[[nodiscard]] std::optional<std::string_view> validate_pool_name(ByteView name);
[[nodiscard]] std::optional<std::string_view> validate_worker_name(ByteView name);
[[nodiscard]] bool is_item_name(ByteView name);

[[nodiscard]] std::string pool_key(ByteView pool);
[[nodiscard]] std::string item_key(ByteView pool, ByteView item);
[[nodiscard]] std::string ownership_key(ByteView pool, ByteView item);
// These look up the three keys above.
[[nodiscard]] bool is_pool(const keyspace::View& view, ByteView name);
[[nodiscard]] std::optional<keyspace::KeyValue> find_item(const keyspace::View& view, ByteView pool, ByteView item);
[[nodiscard]] std::optional<keyspace::KeyValue> find_owner(const keyspace::View& view, ByteView pool, ByteView item);
// The two parts of a key of the form POOL/ITEM.
struct PoolItemName {
  ByteView pool;
  ByteView item;
};
[[nodiscard]] std::optional<PoolItemName> parse_item_key(ByteView key);
// Returns the key of a record of this kind about one part of a pool or queue, such as an item or a worker.
[[nodiscard]] std::string part_record_key(std::string_view kind, ByteView pool, ByteView part);
[[nodiscard]] std::optional<PoolItemName> parse_part_record_key(std::string_view kind, ByteView record_key);
// Returns the index at which the record was last written, or zero if there is none, as a guard needs it.
[[nodiscard]] LogIndex written_at(const keyspace::View& view, ByteView record_key);
[[nodiscard]] std::string worker_group_name(ByteView pool);
// Visits the keys directly below `prefix`, starting at `from`, until `visit` returns false or `keys_max` keys were
// scanned. Returns the key at which to resume, or nullopt at the end.
[[nodiscard]] std::optional<std::string> scan_direct_children(
    const keyspace::View& view, ByteView prefix, ByteView from, size_t keys_max,
    const std::function<bool(ByteView name, const keyspace::KeyValue& key)>& visit);

// The decoded value of an item's ownership key.
struct OwnerValue {
  ByteView worker;
  ByteView next;  // the next owner; empty unless the item is being recalled
};
[[nodiscard]] OwnerValue owner_value_of(ByteView value);
[[nodiscard]] std::string encode_owner(ByteView worker, ByteView next);

[[nodiscard]] std::string encode(const v1::PoolSettings& settings);
// Returns nullopt if the pool does not exist.
[[nodiscard]] std::optional<v1::PoolSettings> pool_settings(const keyspace::View& view, ByteView pool);

struct WorkerRecord {
  uint32_t capacity = kItemsPerWorkerMax;
  uint32_t weight = 1;
  bool is_drained = false;  // an operator has drained this worker
  bool prepares = false;    // as in Serve
  friend bool operator==(const WorkerRecord&, const WorkerRecord&) = default;
};
[[nodiscard]] std::string worker_record_key(ByteView pool, ByteView worker);
// The two parts of a worker record's key.
struct WorkerName {
  ByteView pool;
  ByteView worker;
};
[[nodiscard]] std::optional<WorkerName> parse_worker_record_key(ByteView record_key);
[[nodiscard]] std::string encode(const WorkerRecord& record);
[[nodiscard]] bool decode(ByteView bytes, WorkerRecord& out);

// The record is never rewritten, so the index of its write is the offer's number.
struct OfferRecord {
  Revision token;      // of the owner at that time; the offer says nothing about a later one
  std::string worker;  // who is to prepare the item
  friend bool operator==(const OfferRecord&, const OfferRecord&) = default;
};
[[nodiscard]] inline std::string offer_record_key(ByteView pool, ByteView item) {
  return part_record_key(kOfferRecordPrefix, pool, item);
}
[[nodiscard]] std::string encode(const OfferRecord& record);
[[nodiscard]] bool decode(ByteView bytes, OfferRecord& out);

[[nodiscard]] std::string away_record_key(LeaseId lease);
[[nodiscard]] std::optional<LeaseId> parse_away_record_key(ByteView record_key);
[[nodiscard]] bool is_away(const keyspace::View& view, LeaseId lease);

// The payload of an item's timer. The item lost its owner `length` before the timer ends.
struct LossRecord {
  Duration length{};
  std::string worker;   // empty if it is not known
  Duration kept_for{};  // set if the worker gave the item back for a restart
  LeaseId lease;        // that worker's session
  friend bool operator==(const LossRecord&, const LossRecord&) = default;
};
[[nodiscard]] std::string loss_timer_key(ByteView pool, ByteView item);
[[nodiscard]] std::optional<PoolItemName> parse_loss_timer_key(ByteView record_key);
[[nodiscard]] std::string encode(const LossRecord& record);
[[nodiscard]] bool decode(ByteView bytes, LossRecord& out);
// Returns the timer for an item that waits this long after a loss, of which `passed` has passed. It sets `length`.
[[nodiscard]] std::string encode_loss_timer(LossRecord loss, Duration wait, Duration passed);

// An operator's request to release held-back items. It is written into the pool's sequencer record, where every server
// sees it once.
struct ReleaseRecord {
  std::string item;  // empty for all items
  std::string to;    // the worker that should get the item, if any
  friend bool operator==(const ReleaseRecord&, const ReleaseRecord&) = default;
};
[[nodiscard]] std::string pool_sequencer_key(ByteView pool);
[[nodiscard]] std::string encode(const ReleaseRecord& record);
[[nodiscard]] bool decode(ByteView bytes, ReleaseRecord& out);

}  // namespace conclave::coordination
