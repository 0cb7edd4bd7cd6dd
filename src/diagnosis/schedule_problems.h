// Finds schedules that cannot put their task, or have skipped their last run.
#pragma once

#include <string_view>

#include "conclave/v1/schedule.pb.h"
#include "diagnosis/problem.h"

namespace conclave::diagnosis {

[[nodiscard]] Problems schedule_problems(const v1::ScheduleDescription& schedule);
// Returns a clause that can follow "because".
[[nodiscard]] std::string_view describe_skip_cause(v1::SkippedRuns::Cause cause);

// The alerts in deploy/alerts.yml have the same thresholds.
[[nodiscard]] inline bool keeps_failing(const v1::ScheduleDescription& schedule) {
  return schedule.failed_in_a_row() >= 2;
}
[[nodiscard]] inline bool keeps_skipping(const v1::ScheduleDescription& schedule) {
  return schedule.skipped_in_a_row() >= 3;
}

}  // namespace conclave::diagnosis
