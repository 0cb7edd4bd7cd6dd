#include "timeline/schedule_events.h"

#include <chrono>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/key_layout.h"
#include "base/key_strings.h"
#include "calendar/time_zone.h"
#include "coordination/schedule/runs.h"
#include "diagnosis/schedule_problems.h"
#include "text/durations.h"
#include "text/plural.h"

namespace conclave::timeline {
namespace {

using coordination::ScheduleDefinition;

std::string describe_time_limit(uint64_t ms) {
  return ms == 0 ? "none" : format_duration_flag(std::chrono::milliseconds(ms));
}

// For a new schedule, `before` is an empty definition.
std::string describe_changes(const ScheduleDefinition& before, const ScheduleDefinition& after) {
  const bool is_new = before.queue.empty();
  std::vector<std::string> changes;
  const auto compare = [&](std::string_view setting, std::string_view was, std::string_view is) {
    if (was == is) return;
    changes.push_back(is_new ? fmt::format("{} '{}'", setting, is)
                             : fmt::format("{} '{}' (was '{}')", setting, is, was));
  };
  compare("expression", before.expression, after.expression);
  compare("time zone", before.time_zone, after.time_zone);
  compare("queue", before.queue, after.queue);
  compare("late-max", describe_time_limit(before.late_max_ms), describe_time_limit(after.late_max_ms));
  compare("start-within", describe_time_limit(before.start_within_ms), describe_time_limit(after.start_within_ms));
  compare("overlap", before.allows_overlap ? "allow" : "skip", after.allows_overlap ? "allow" : "skip");
  if (!is_new) compare("creator", before.creator, after.creator);
  if (!is_new && before.value != after.value) changes.emplace_back("another value");
  if (changes.empty() && before.setters != after.setters)
    changes.push_back(fmt::format("queue confirmed by '{}'", after.setters.of_queue));
  if (!changes.empty() && before.is_paused != after.is_paused)
    changes.emplace_back(after.is_paused ? "paused" : "resumed");
  return fmt::format("{}", fmt::join(changes, ", "));
}

// The progress has the instant of only the last skipped run.
std::string describe_skips(coordination::SkipCause cause, uint64_t count,
                           const coordination::ScheduleProgress& progress) {
  const std::string last = calendar::format_utc(progress.last_skipped);
  const bool has_last = cause == progress.last_skip_cause;
  const std::string runs =
      has_last && count == 1 ? "the run of " + last
                             : fmt::format("{} {} {}", format_count(count, "run"), has_last ? "up to" : "before", last);
  return fmt::format("{}, because {} ({})", runs, diagnosis::describe_skip_cause(cause),
                     v1::SkippedRuns::Cause_Name(cause));
}

}  // namespace

std::optional<ScheduleEvent> event_of_definition(const keyspace::Version& event) {
  ScheduleEvent out{.cause = Cause::kDeleted,
                    .schedule = std::string(event.key->bytes().substr(kScheduleKeyPrefix.size()))};
  if (event.is_tombstone()) return out;
  const bool existed = event.previous != nullptr && !event.previous->is_tombstone();
  ScheduleDefinition before;
  ScheduleDefinition after;
  if (!decode(event.value(), after) || (existed && !decode(event.previous->value(), before)) || before == after)
    return std::nullopt;
  out.cause = existed ? Cause::kChanged : Cause::kCreated;
  out.detail = describe_changes(before, after);
  if (out.detail.empty()) out.cause = after.is_paused ? Cause::kPaused : Cause::kResumed;
  return out;
}

std::optional<ScheduleEvent> event_of_run(const keyspace::View& view, const Record& task) {
  using enum Cause;
  if (task.cause != kPut && task.cause != kRetried && task.cause != kDone && task.cause != kDead &&
      task.cause != kCancelled)
    return std::nullopt;
  const std::optional<coordination::RunName> run =
      coordination::parse_run_name(task.name.substr(find_last_slash(task.name) + 1));
  if (!run) return std::nullopt;
  const std::optional<coordination::StoredSchedule> schedule = coordination::find_schedule(view, run->schedule);
  if (!schedule || !queues_of(*schedule).contains(task.owner_name())) return std::nullopt;
  return ScheduleEvent{.cause = task.cause,
                       .schedule = run->schedule,
                       .task = std::string(task.name),
                       .detail = std::string(task.detail)};
}

void ProgressEvents::load(const keyspace::View& view) {
  known_.clear();
  view.scan_records(coordination::kScheduleRecordPrefix, {}, SIZE_MAX, [&](ByteView key, const keyspace::Record&) {
    (void)on_change(view, key);
    return true;
  });
}

std::vector<ScheduleEvent> ProgressEvents::on_change(const keyspace::View& view, ByteView record_key) {
  const std::string name(record_key.substr(coordination::kScheduleRecordPrefix.size()));
  const keyspace::Record* const record = view.system_record(record_key);
  coordination::ScheduleProgress progress;
  if (record == nullptr || !decode(record->value, progress)) {
    known_.erase(name);
    return {};
  }
  // A schedule that has moved here brings its totals along, which are no news.
  const Known now{.skipped = progress.skipped, .is_reset = progress.is_reset};
  const Known before = std::exchange(known_.try_emplace(name, now).first->second, now);
  std::vector<ScheduleEvent> events;
  if (now.is_reset && !before.is_reset) events.push_back({.cause = Cause::kReset, .schedule = name});
  for (size_t cause = 1; cause < coordination::kSkipCauseCount; ++cause) {
    if (now.skipped.at(cause) <= before.skipped.at(cause)) continue;
    const uint64_t count = now.skipped.at(cause) - before.skipped.at(cause);
    events.push_back({.cause = Cause::kSkipped,
                      .schedule = name,
                      .detail = describe_skips(static_cast<coordination::SkipCause>(cause), count, progress),
                      .skip_cause = cause});
  }
  return events;
}

}  // namespace conclave::timeline
