// Shows schedules, for `conclave schedules` and for the commands that change one.
#pragma once

#include <string>

#include "cli/calls/cluster_queries.h"
#include "conclave/v1/schedule.pb.h"

namespace conclave::cli {

// Returns a text such as "Sun 2027-03-28 03:00 CEST (02:30 does not exist)".
[[nodiscard]] std::string describe_run(const v1::ScheduleTime& time);
[[nodiscard]] Outcome<Listing> query_schedules(Endpoints& cluster, const Query& query);

}  // namespace conclave::cli
