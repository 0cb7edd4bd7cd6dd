// Encodes and decodes what the cluster stores about a schedule (conclave/v1/schedule.proto):
//
//   /.conclave/schedules/NAME  a key with its definition
//   schedule/NAME              a record with its progress
//
// Every command that changes either one rewrites the record, and requires that it is unchanged. So no two commands
// build on the same progress, and no instant is decided twice (docs/internals/safety.md, rule 14).
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "conclave/v1/schedule.pb.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

inline constexpr std::string_view kScheduleRecordPrefix = keyspace::kScheduleProgressKind;
inline constexpr size_t kScheduleNameBytesMax = 128;
inline constexpr uint64_t kLateMsMin = 1000;
inline constexpr uint64_t kLateMsMax = uint64_t{366} * 24 * 3600 * 1000;
// Right clocks never differ by this much, so a run that is dated further ahead was fired by wrong ones.
inline constexpr int64_t kAheadSecondsMax = 60;
inline constexpr size_t kEarlierQueuesMax = 8;

using SkipCause = v1::SkippedRuns::Cause;
inline constexpr size_t kSkipCauseCount = v1::SkippedRuns::Cause_ARRAYSIZE;

// The users who have decided where a schedule's value goes. A name is empty if that was done without access control, or
// below feature level 14.
struct ScheduleSetters {
  std::string of_queue;
  std::string of_value;
  friend bool operator==(const ScheduleSetters&, const ScheduleSetters&) = default;
};

struct ScheduleDefinition {
  std::string expression;
  std::string time_zone;
  std::string queue;
  std::string value;
  uint64_t late_max_ms = 0;  // zero means no limit
  bool allows_overlap = false;
  bool is_paused = false;
  // A name and not an id, because it must mean the same user after a move to another cluster.
  std::string creator;
  uint64_t start_within_ms = 0;  // zero means no limit
  ScheduleSetters setters{};
  friend bool operator==(const ScheduleDefinition&, const ScheduleDefinition&) = default;
};

// The part of the progress that feature level 9 has added.
struct RunTracking {
  // What the zone's clocks showed at the last fixed time that was settled. A leader with other rules goes on from
  // there.
  int64_t settled_local = 0;
  // The regular runs from this instant to the last have never started, and must do so in time. Zero if there are none.
  int64_t unstarted_from = 0;
  // What the absence of the last task means. It is DONE unless something else is noted, so a success needs no write.
  v1::LastRun::State last_end = v1::LastRun::NONE;
  uint64_t failed_in_a_row = 0;
  uint64_t skipped_in_a_row = 0;
  std::vector<std::string> earlier_queues;  // those that still had runs when the schedule last got another
  friend bool operator==(const RunTracking&, const RunTracking&) = default;
};

// The times are Unix seconds, and zero means never.
struct ScheduleProgress {
  // Every instant up to this one has fired, was skipped, or came before the schedule began. Only a reset lowers it.
  int64_t settled_until = 0;
  // These three ask the leader to move `settled_until`, because no other server's clock is known to be right.
  bool begins_anew = false;
  bool is_restored = false;
  bool is_reset = false;

  int64_t last_run = 0;
  std::string last_task;  // its key
  uint64_t runs = 0;
  uint64_t manual_runs = 0;
  int64_t last_skipped = 0;
  SkipCause last_skip_cause = v1::SkippedRuns::NONE;
  std::array<uint64_t, kSkipCauseCount> skipped{};  // by cause
  RunTracking tracking;

  [[nodiscard]] bool waits_for_leader() const { return begins_anew || is_restored || is_reset; }
  friend bool operator==(const ScheduleProgress&, const ScheduleProgress&) = default;
};

[[nodiscard]] std::string schedule_key(ByteView name);
[[nodiscard]] std::string schedule_record_key(ByteView name);
// Returns what is wrong with the name, or an empty string.
[[nodiscard]] std::string_view validate_schedule_name(ByteView name);
// Returns the name of the task for that instant. Different schedules never share one.
[[nodiscard]] std::string scheduled_task_name(ByteView schedule, int64_t instant);
// Returns what all the schedule's tasks begin with, which ends with a colon.
[[nodiscard]] std::string run_prefix_of(ByteView schedule);
// Returns that prefix if the task's name looks like a run's at a glance, and otherwise an empty string.
[[nodiscard]] ByteView run_prefix_in(ByteView task);
struct RunName {
  std::string schedule;
  int64_t instant = 0;
  bool is_manual = false;
};
[[nodiscard]] std::optional<RunName> parse_run_name(ByteView task);

[[nodiscard]] std::string encode(const ScheduleDefinition& definition);
// It checks the limits and the queue's name, but neither the expression nor the zone.
[[nodiscard]] bool decode(ByteView bytes, ScheduleDefinition& out);
[[nodiscard]] std::string encode(const ScheduleProgress& progress);
[[nodiscard]] bool decode(ByteView bytes, ScheduleProgress& out);

struct StoredSchedule {
  ScheduleDefinition definition;
  ScheduleProgress progress;
  LogIndex written_at;  // of the record
};
// Returns nullopt if there is no such schedule.
[[nodiscard]] std::optional<StoredSchedule> find_schedule(const keyspace::View& view, ByteView name);

// For a state from which a new cluster will begin: no run that was due before then is made up. No replica may be using
// the tables.
void mark_schedules_as_restored(keyspace::Tables& tables);

}  // namespace conclave::coordination
