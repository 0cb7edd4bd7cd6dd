#include "coordination/schedule/schedule_records.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/key_layout.h"
#include "calendar/time_zone.h"
#include "coordination/common/claim_record.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;
// It adds the fields of feature level 9, and is written only if one of them is set.
constexpr uint8_t kTrackingVersion = 2;
// It adds the setters to a definition, and is written only if there is one.
constexpr uint8_t kSettersVersion = 3;
constexpr size_t kFirstSkipCauseCount = v1::SkippedRuns::NOT_STARTED;
static_assert(kSkipCauseCount == kFirstSkipCauseCount + 1);
constexpr size_t kInstantBytes = 20;
constexpr std::string_view kManualMark = "-manual-";

int64_t read_schedule_time(ByteReader& reader) {
  const uint64_t time = reader.varint();
  if (time > calendar::kEndOfTime) reader.reject();
  return static_cast<int64_t>(time);
}

uint8_t version_of_definition(const ScheduleDefinition& definition) {
  if (definition.setters != ScheduleSetters()) return kSettersVersion;
  return definition.start_within_ms != 0 ? kTrackingVersion : kFormatVersion;
}

bool has_tracking(const ScheduleProgress& progress) {
  return progress.tracking != RunTracking() || progress.skipped.back() != 0;
}

void write_tracking(const RunTracking& tracking, ByteWriter& writer) {
  writer.varint(static_cast<uint64_t>(tracking.settled_local));
  writer.varint(static_cast<uint64_t>(tracking.unstarted_from));
  writer.varint(static_cast<uint64_t>(tracking.last_end));
  writer.varint(tracking.failed_in_a_row);
  writer.varint(tracking.skipped_in_a_row);
  writer.varint(tracking.earlier_queues.size());
  for (const std::string& queue : tracking.earlier_queues) writer.sized(queue);
}

bool read_tracking(ByteReader& reader, RunTracking& out) {
  out.settled_local = read_schedule_time(reader);
  out.unstarted_from = read_schedule_time(reader);
  const uint64_t last_end = reader.varint();
  out.failed_in_a_row = reader.varint();
  out.skipped_in_a_row = reader.varint();
  const uint64_t queues = reader.varint();
  if (last_end > v1::LastRun::DROPPED || queues > kEarlierQueuesMax) return false;
  out.last_end = static_cast<v1::LastRun::State>(last_end);
  while (out.earlier_queues.size() < queues) out.earlier_queues.emplace_back(reader.sized());
  return true;
}

}  // namespace

std::string schedule_key(ByteView name) {
  return concat({kScheduleKeyPrefix, name});
}
std::string schedule_record_key(ByteView name) {
  return concat({kScheduleRecordPrefix, name});
}

std::string_view validate_schedule_name(ByteView name) {
  if (name.size() > kScheduleNameBytesMax) return "a schedule's name has at most 128 bytes";
  if (name.ends_with('/')) return "a schedule's name must not end with a slash";
  return validate_name(name).value_or("");
}

// A task's name cannot have a slash, and its part before the first colon is its key in the queue.
std::string run_prefix_of(ByteView schedule) {
  std::string name;
  for (const char c : schedule) {
    if (c == '.' || c == ':' || c == '%') {
      name += c == '.' ? "%2E" : c == ':' ? "%3A" : "%25";
    } else {
      name += c == '/' ? '.' : c;
    }
  }
  return name + ':';
}

std::string scheduled_task_name(ByteView schedule, int64_t instant) {
  return run_prefix_of(schedule) + calendar::format_utc(instant);
}

ByteView run_prefix_in(ByteView task) {
  if (task.size() <= kInstantBytes) return {};
  const size_t colon = task.find(':');
  if (colon == ByteView::npos || task.size() <= colon + kInstantBytes || task[colon + kInstantBytes] != 'Z') return {};
  const ByteView rest = task.substr(colon + 1 + kInstantBytes);
  return task[colon + kInstantBytes - 3] == ':' && (rest.empty() || rest.starts_with(kManualMark))
             ? task.substr(0, colon + 1)
             : ByteView();
}

std::optional<RunName> parse_run_name(ByteView task) {
  const ByteView prefix = run_prefix_in(task);
  if (prefix.empty()) return std::nullopt;
  const std::optional<int64_t> instant = calendar::parse_utc(task.substr(prefix.size(), kInstantBytes));
  if (!instant) return std::nullopt;
  RunName run{.instant = *instant, .is_manual = task.size() > prefix.size() + kInstantBytes};
  for (size_t at = 0; at + 1 < prefix.size(); ++at) {
    if (prefix[at] == '%') {
      const ByteView code = prefix.substr(at, 3);
      run.schedule += code == "%2E" ? '.' : code == "%3A" ? ':' : '%';
      at += 2;
    } else {
      run.schedule += prefix[at] == '.' ? '/' : prefix[at];
    }
  }
  return run_prefix_of(run.schedule) == prefix ? std::optional(std::move(run)) : std::nullopt;
}

std::string encode(const ScheduleDefinition& definition) {
  std::string out;
  ByteWriter writer(out);
  const uint8_t version = version_of_definition(definition);
  writer.fixed(version);
  writer.varint((definition.allows_overlap ? 1U : 0U) | (definition.is_paused ? 2U : 0U));
  writer.sized(definition.expression);
  writer.sized(definition.time_zone);
  writer.sized(definition.queue);
  writer.varint(definition.late_max_ms);
  writer.sized(definition.creator);
  writer.sized(definition.value);
  if (version >= kTrackingVersion) writer.varint(definition.start_within_ms);
  if (version >= kSettersVersion) {
    writer.sized(definition.setters.of_queue);
    writer.sized(definition.setters.of_value);
  }
  return out;
}

bool decode(ByteView bytes, ScheduleDefinition& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  const uint64_t flags = reader.varint();
  out.allows_overlap = (flags & 1U) != 0;
  out.is_paused = (flags & 2U) != 0;
  out.expression = reader.sized();
  out.time_zone = reader.sized();
  out.queue = reader.sized();
  out.late_max_ms = reader.varint();
  out.creator = reader.sized();
  out.value = reader.sized();
  out.start_within_ms = version >= kTrackingVersion ? reader.varint() : 0;
  out.setters.of_queue = version >= kSettersVersion ? reader.sized() : ByteView();
  out.setters.of_value = version >= kSettersVersion ? reader.sized() : ByteView();
  return reader.finished() && version == version_of_definition(out) && flags <= 3 && !validate_queue_name(out.queue) &&
         std::max(out.late_max_ms, out.start_within_ms) <= kLateMsMax && out.value.size() <= kTaskBytesMax;
}

std::string encode(const ScheduleProgress& progress) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(has_tracking(progress) ? kTrackingVersion : kFormatVersion);
  writer.varint((progress.begins_anew ? 1U : 0U) | (progress.is_restored ? 2U : 0U) | (progress.is_reset ? 4U : 0U));
  writer.varint(static_cast<uint64_t>(progress.settled_until));
  writer.varint(static_cast<uint64_t>(progress.last_run));
  writer.sized(progress.last_task);
  writer.varint(progress.runs);
  writer.varint(progress.manual_runs);
  writer.varint(static_cast<uint64_t>(progress.last_skipped));
  writer.varint(static_cast<uint64_t>(progress.last_skip_cause));
  for (size_t cause = 1; cause < kFirstSkipCauseCount; ++cause) writer.varint(progress.skipped.at(cause));
  if (!has_tracking(progress)) return out;
  writer.varint(progress.skipped.back());
  write_tracking(progress.tracking, writer);
  return out;
}

bool decode(ByteView bytes, ScheduleProgress& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  const uint64_t flags = reader.varint();
  out = {.begins_anew = (flags & 1U) != 0, .is_restored = (flags & 2U) != 0, .is_reset = (flags & 4U) != 0};
  out.settled_until = read_schedule_time(reader);
  out.last_run = read_schedule_time(reader);
  out.last_task = reader.sized();
  out.runs = reader.varint();
  out.manual_runs = reader.varint();
  out.last_skipped = read_schedule_time(reader);
  const uint64_t last_cause = reader.varint();
  if (last_cause >= kSkipCauseCount) return false;
  out.last_skip_cause = static_cast<SkipCause>(last_cause);
  for (size_t cause = 1; cause < kFirstSkipCauseCount; ++cause) out.skipped.at(cause) = reader.varint();
  if (version == kTrackingVersion) {
    out.skipped.back() = reader.varint();
    if (!read_tracking(reader, out.tracking)) return false;
  }
  return reader.finished() && version == (has_tracking(out) ? kTrackingVersion : kFormatVersion) && flags <= 7;
}

std::optional<StoredSchedule> find_schedule(const keyspace::View& view, ByteView name) {
  const keyspace::Record* const record = view.system_record(schedule_record_key(name));
  if (record == nullptr) return std::nullopt;
  const std::optional<keyspace::KeyValue> key = view.get(schedule_key(name));
  StoredSchedule stored{.written_at = record->last_write_index};
  if (!key || !decode(key->value, stored.definition) || !decode(record->value, stored.progress)) return std::nullopt;
  return stored;
}

void mark_schedules_as_restored(keyspace::Tables& tables) {
  std::vector<std::string> keys;
  for (auto at = tables.records().lower_bound(kScheduleRecordPrefix);
       at != tables.records().end() && at->first.starts_with(kScheduleRecordPrefix); ++at) {
    keys.push_back(at->first);
  }
  for (const std::string& key : keys) {
    const keyspace::Record& record = *tables.visible_record(key);
    ScheduleProgress progress;
    if (!decode(record.value, progress)) continue;
    progress.is_restored = true;
    tables.put_record(key, encode(progress), {}, record.last_write_index);
  }
}

}  // namespace conclave::coordination
