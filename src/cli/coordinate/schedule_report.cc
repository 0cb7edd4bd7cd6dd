#include "cli/coordinate/schedule_report.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/ascii.h"
#include "calendar/time_zone.h"
#include "cli/output/json.h"
#include "diagnosis/schedule_problems.h"
#include "text/durations.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

constexpr int64_t kSchedulesPerPage = 1000;

// People get the time in the schedule's zone, and programs get Unix milliseconds.
Field run_field(const std::string& name, const v1::ScheduleTime& time) {
  return {.name = name + "_ms",
          .text = describe_run(time),
          .json = time.time_ms() == 0 ? Json() : json_number(time.time_ms())};
}

Field run_count_field(std::string name, uint64_t count) {
  return number_field(std::move(name), static_cast<int64_t>(count));
}

std::string state_of(const v1::ScheduleDescription& schedule) {
  if (schedule.settings().paused()) return "paused";
  if (schedule.is_closed()) return "closed";
  if (schedule.has_ahead_until()) return "ahead";
  if (schedule.obstacle() != v1::SkippedRuns::NONE || !schedule.fault().empty()) return "blocked";
  if (schedule.has_overdue_since()) return "overdue";
  if (diagnosis::keeps_failing(schedule)) return "failing";
  return diagnosis::keeps_skipping(schedule) ? "skipping" : "active";
}

std::string outcome_of(const v1::LastRun& run) {
  return run.state() == v1::LastRun::NONE ? "" : in_lower_case(v1::LastRun::State_Name(run.state()));
}

Field time_limit_field(std::string name, uint64_t ms) {
  const std::chrono::milliseconds limit(ms);
  return {
      .name = std::move(name), .text = ms == 0 ? "" : format_duration_flag(limit), .json = json_number(limit.count())};
}

Row schedule_row(const v1::ScheduleDescription& schedule) {
  const v1::ScheduleSettings& settings = schedule.settings();
  uint64_t skipped = 0;
  for (const v1::SkippedRuns& each : schedule.skipped()) skipped += each.count();
  return {text_field("name", schedule.name()),
          text_field("expression", settings.expression()),
          only_in_json(text_field("time_zone", settings.time_zone())),
          text_field("queue", settings.queue()),
          run_field("last", schedule.last_run().has_time() ? schedule.last_run().time() : schedule.last()),
          run_field("next", schedule.next().empty() ? v1::ScheduleTime() : schedule.next(0)),
          run_count_field("runs", schedule.runs()),
          run_count_field("skipped", skipped),
          text_field("state", state_of(schedule)),
          text_field("last_run", outcome_of(schedule.last_run()))};
}

Listing schedule_details(const v1::ScheduleDescription& schedule) {
  const v1::ScheduleSettings& settings = schedule.settings();
  const Row more{text_field("time_zone", settings.time_zone()),
                 time_limit_field("late_max_ms", settings.late_max_ms()),
                 time_limit_field("start_within_ms", settings.start_within_ms()),
                 bool_field("allow_overlap", settings.allow_overlap()),
                 text_field("creator", schedule.creator()),
                 only_in_json(text_field("queue_setter", schedule.queue_setter())),
                 only_in_json(bool_field("suspended", schedule.is_suspended())),
                 value_field("value", settings.value(), schedule.values_hidden()),
                 text_field("last_task", schedule.last_task()),
                 bool_field("unfinished", schedule.is_unfinished()),
                 only_in_json(text_field("last_error", schedule.last_run().error())),
                 only_in_json(text_field("blocking_task", schedule.blocking_task())),
                 only_in_json(run_count_field("failed_in_a_row", schedule.failed_in_a_row())),
                 only_in_json(run_count_field("skipped_in_a_row", schedule.skipped_in_a_row())),
                 only_in_json(run_count_field("manual_runs", schedule.manual_runs()))};
  Section next{.name = "next_runs"};
  for (const v1::ScheduleTime& time : schedule.next())
    next.rows.push_back({run_field("next_run", time), only_in_json(text_field("local", time.local()))});
  Section skipped{.name = "skipped_runs"};
  for (const v1::SkippedRuns& each : schedule.skipped()) {
    const bool is_last = each.cause() == schedule.last_skip_cause();
    skipped.rows.push_back({run_count_field("skipped", each.count()),
                            only_in_json(text_field("cause", v1::SkippedRuns::Cause_Name(each.cause()))),
                            text_field("because", diagnosis::describe_skip_cause(each.cause())),
                            run_field("last_skipped", is_last ? schedule.last_skipped() : v1::ScheduleTime())});
  }
  Listing listing{.summary = schedule_row(schedule),
                  .sections = {{.name = "details", .rows = {more}}, std::move(next), std::move(skipped)},
                  .values = std::vector{settings.value()},
                  .are_values_hidden = schedule.values_hidden()};
  if (!schedule.last_run().error().empty())
    listing.remarks.push_back("the last run has failed: " + escape_controls(schedule.last_run().error()));
  if (std::string warning = calendar::warning_about_zone(settings.time_zone()); !warning.empty())
    listing.remarks.push_back(std::move(warning));
  for (const diagnosis::Problem& problem : diagnosis::schedule_problems(schedule))
    listing.remarks.push_back(fmt::format("{}. {}", problem.finding().text(), problem.finding().what_to_do()));
  return listing;
}

}  // namespace

std::string describe_run(const v1::ScheduleTime& time) {
  return time.note().empty() ? time.local() : fmt::format("{} ({})", time.local(), time.note());
}

Outcome<Listing> query_schedules(Endpoints& cluster, const Query& query) {
  if (query.name) {
    v1::DescribeSchedule request;
    request.set_name(*query.name);
    ASSIGN_OR_RETURN(const auto schedule, cluster.read(rpc::schedules::kDescribe, request));
    return schedule_details(schedule);
  }
  Section section{.name = "schedules"};
  v1::ListSchedules request;
  request.set_prefix(query.prefix);
  const auto history = cluster.keep_to_one_history();
  do {
    const int64_t room = query.limit == 0 ? kSchedulesPerPage : query.limit - std::ssize(section.rows);
    request.set_count(static_cast<uint32_t>(std::min(room, kSchedulesPerPage)));
    ASSIGN_OR_RETURN(const auto page, cluster.read(rpc::schedules::kList, request));
    for (const v1::ScheduleDescription& schedule : page.schedules()) section.rows.push_back(schedule_row(schedule));
    section.has_more = page.more();
    section.is_partial = page.partial();
    request.set_after(page.last());
  } while (section.has_more && std::ssize(section.rows) != query.limit);
  return listing_of(std::move(section), query);
}

}  // namespace conclave::cli
