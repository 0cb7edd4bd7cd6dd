#include "coordination/work/failure_streak.h"

#include <algorithm>
#include <charconv>
#include <memory>
#include <utility>

#include <fmt/format.h>

#include "base/metric_label.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;
// An outage can make a whole fleet fail at once, and its records must not crowd the assignments out of a command.
constexpr size_t kFailingRecordsPerCommandMax = 32;

}  // namespace

std::string failing_record_key(const FailingRecordKey& key) {
  return part_record_key(kFailingRecordPrefix, key.name, fmt::format("{:x}", static_cast<uint64_t>(key.lease.value())));
}

std::optional<FailingRecordKey> parse_failing_record_key(ByteView record_key) {
  const std::optional<PoolItemName> parts = parse_part_record_key(kFailingRecordPrefix, record_key);
  if (!parts) return std::nullopt;
  uint64_t lease = 0;
  const char* const end = std::to_address(parts->item.end());
  if (std::from_chars(std::to_address(parts->item.begin()), end, lease, 16).ptr != end) return std::nullopt;
  return FailingRecordKey{.name = parts->pool, .lease = LeaseId(static_cast<int64_t>(lease))};
}

std::string encode(const FailureStreak& streak) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.varint(streak.count);
  writer.sized(streak.last);
  return out;
}

bool decode(ByteView bytes, FailureStreak& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  const uint64_t count = reader.varint();
  const ByteView last = reader.sized();
  if (!reader.finished() || version != kFormatVersion || count > UINT32_MAX || !is_item_name(last)) return false;
  out = {.count = static_cast<uint32_t>(count), .last = std::string(last)};
  return true;
}

FailureStreak recorded_streak(const keyspace::View& view, const FailingRecordKey& key) {
  const keyspace::Record* const record = view.system_record(failing_record_key(key));
  FailureStreak streak;
  return record != nullptr && decode(record->value, streak) ? streak : FailureStreak();
}

StreaksBySession recorded_streaks(const keyspace::View& view, ByteView name) {
  StreaksBySession streaks;
  const auto add = [&](ByteView /*key*/, const keyspace::Record& record) {
    if (FailureStreak streak; decode(record.value, streak)) streaks.emplace(record.lease, std::move(streak));
    return true;
  };
  view.scan_records(part_record_key(kFailingRecordPrefix, name, {}), {}, SIZE_MAX, add);
  return streaks;
}

bool add_failing_records(const keyspace::View& view, ByteView name, const StreaksBySession& failing,
                         CommandBuilder& command) {
  const StreaksBySession recorded = recorded_streaks(view, name);
  size_t count = 0;
  for (const auto& [lease, streak] : recorded) {
    if (count == kFailingRecordsPerCommandMax || failing.contains(lease)) continue;
    command.erase_record(failing_record_key({.name = name, .lease = lease}));
    ++count;
  }
  for (const auto& [lease, streak] : failing) {
    if (count == kFailingRecordsPerCommandMax || recorded.contains(lease) || !view.lease(lease)) continue;
    command.if_lease_exists(lease).put_record(failing_record_key({.name = name, .lease = lease}), encode(streak),
                                              lease);
    ++count;
  }
  return count > 0;
}

// ---- Naming the workers ----

v1::WorkerTrouble trouble_of(const std::string& worker, LeaseId lease, const FailureStreak& streak) {
  v1::WorkerTrouble trouble;
  trouble.set_worker(worker);
  trouble.set_session(lease.value());
  trouble.set_count(streak.count);
  trouble.set_last(streak.last);
  return trouble;
}

void add_troubles(WorkerTroubles troubles, size_t count_max,
                  google::protobuf::RepeatedPtrField<v1::WorkerTrouble>& out) {
  std::ranges::stable_sort(troubles, {}, &v1::WorkerTrouble::worker);
  troubles.resize(std::min(troubles.size(), count_max));
  for (v1::WorkerTrouble& trouble : troubles) *out.Add() = std::move(trouble);
}

void add_trouble_metrics(WorkerTroubles troubles, std::string_view series, std::string& out) {
  google::protobuf::RepeatedPtrField<v1::WorkerTrouble> named;
  add_troubles(std::move(troubles), kTroublesDescribedMax, named);
  // Sessions can share a name, and Prometheus refuses a series that occurs twice.
  std::map<std::string_view, int64_t> counts;
  for (const v1::WorkerTrouble& trouble : named) counts[trouble.worker()] += trouble.count();
  for (const auto& [worker, count] : counts)
    out += fmt::format("{},worker=\"{}\"}} {}\n", series, escape_label(worker), count);
}

}  // namespace conclave::coordination
