// Shows schedules, for `conclave schedules` and for the commands that change one.
#pragma once

#include <string>

#include "cli/calls/cluster_queries.h"
#include "conclave/v1/schedule.pb.h"

namespace conclave::cli {

// Turns the failure of a server that does not know schedules into NOT_YET.
[[nodiscard]] Failure explain_schedule_failure(Failure failure);

template <class Request, class Response>
[[nodiscard]] Outcome<Response> call_schedules(Endpoints& cluster, rpc::Method<Request, Response> method,
                                               const Request& request, RetryPolicy retry_policy) {
  Outcome<Response> response = cluster.ask(method, request, retry_policy, cluster.timeout());
  if (!response) return std::unexpected(explain_schedule_failure(response.error()));
  return response;
}

// Returns a text such as "Sun 2027-03-28 03:00 CEST (02:30 does not exist)".
[[nodiscard]] std::string describe_run(const v1::ScheduleTime& time);
[[nodiscard]] Outcome<Listing> query_schedules(Endpoints& cluster, const Query& query);

}  // namespace conclave::cli
