// Stores and reports what a worker has failed in a row (worker_failures.h).
//
// A server that starts has not seen the earlier entries. So while a streak is long enough to set its worker aside, the
// leader keeps it in the record failing/NAME\0HEX, on the lease of the worker's session.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "conclave/v1/pool.pb.h"
#include "coordination/common/command_builder.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

inline constexpr std::string_view kFailingRecordPrefix = "failing/";

struct FailureStreak {
  uint32_t count = 0;
  std::string last;  // the item or task that failed last
  friend bool operator==(const FailureStreak&, const FailureStreak&) = default;
};
using StreaksBySession = std::map<LeaseId, FailureStreak>;

// `name` is that of the pool or queue.
struct FailingRecordKey {
  ByteView name;
  LeaseId lease;
};
[[nodiscard]] std::string failing_record_key(const FailingRecordKey& key);
[[nodiscard]] std::optional<FailingRecordKey> parse_failing_record_key(ByteView record_key);
[[nodiscard]] std::string encode(const FailureStreak& streak);
[[nodiscard]] bool decode(ByteView bytes, FailureStreak& out);
// The count is zero if there is no such record.
[[nodiscard]] FailureStreak recorded_streak(const keyspace::View& view, const FailingRecordKey& key);
[[nodiscard]] StreaksBySession recorded_streaks(const keyspace::View& view, ByteView name);
// Adds some of the operations after which just the `failing` sessions have a record. Returns whether it added any.
[[nodiscard]] bool add_failing_records(const keyspace::View& view, ByteView name, const StreaksBySession& failing,
                                       CommandBuilder& command);

// ---- Naming the workers ----

using WorkerTroubles = std::vector<v1::WorkerTrouble>;
// The most workers that are named for one pool or queue, and for each one in a list of them.
inline constexpr size_t kTroublesDescribedMax = 100;
inline constexpr size_t kTroublesListedMax = 10;

[[nodiscard]] v1::WorkerTrouble trouble_of(const std::string& worker, LeaseId lease, const FailureStreak& streak);
// Adds the first `count_max` by name.
void add_troubles(WorkerTroubles troubles, size_t count_max,
                  google::protobuf::RepeatedPtrField<v1::WorkerTrouble>& out);
// Adds a line with the count of each worker. `series` is a metric's name up to its first label, as in `name{pool="a"`.
void add_trouble_metrics(WorkerTroubles troubles, std::string_view series, std::string& out);

}  // namespace conclave::coordination
