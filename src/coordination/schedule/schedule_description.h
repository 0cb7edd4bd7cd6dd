// Describes a schedule for operators.
#pragma once

#include <cstddef>
#include <string>

#include "conclave/v1/schedule.pb.h"
#include "coordination/common/sessions_backend.h"
#include "coordination/schedule/schedule_records.h"

namespace conclave::coordination {

// The description has no value and no error.
[[nodiscard]] v1::ScheduleDescription describe_schedule(const SessionsBackend& backend, const std::string& name,
                                                        const StoredSchedule& schedule, size_t next_runs);
[[nodiscard]] std::string error_of_last_run(const keyspace::View& view, const ScheduleProgress& progress);
// Returns whether ListSchedules.only_troubled lists it.
[[nodiscard]] bool is_troubled(const v1::ScheduleDescription& schedule);

}  // namespace conclave::coordination
