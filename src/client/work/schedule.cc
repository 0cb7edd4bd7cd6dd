// Implements the calls about schedules.
#include "conclave/schedule.h"

#include "client/session/unary.h"
#include "conclave/client.h"
#include "conclave/v1/methods.h"
#include "conclave/v1/schedule.pb.h"

namespace conclave::client {
namespace {

ScheduleDescription schedule_from(const v1::ScheduleDescription& schedule) {
  const auto time_of = [](const v1::ScheduleTime& time) {
    return ScheduleDescription::Time(std::chrono::milliseconds(time.time_ms()));
  };
  const v1::ScheduleSettings& settings = schedule.settings();
  ScheduleDescription out{.name = schedule.name(),
                          .expression = settings.expression(),
                          .time_zone = settings.time_zone(),
                          .queue = settings.queue(),
                          .value = settings.value(),
                          .late_max = std::chrono::milliseconds(settings.late_max_ms()),
                          .allow_overlap = settings.allow_overlap(),
                          .paused = settings.paused(),
                          .runs = schedule.runs(),
                          .start_within = std::chrono::milliseconds(settings.start_within_ms())};
  for (const v1::ScheduleTime& next : schedule.next()) out.next.push_back(time_of(next));
  if (schedule.has_last()) out.last = time_of(schedule.last());
  for (const v1::SkippedRuns& skipped : schedule.skipped())
    out.skipped[v1::SkippedRuns::Cause_Name(skipped.cause())] = skipped.count();
  if (const auto state = schedule.last_run().state(); state != v1::LastRun::NONE)
    out.last_state = v1::LastRun::State_Name(state);
  return out;
}

std::expected<void, Error> set_schedule_paused(Io& io, const std::string& name, bool paused) {
  v1::UpdateSchedule request;
  request.set_name(name);
  request.mutable_settings()->set_paused(paused);
  const auto changed = call_unary(io, rpc::schedules::kUpdate, request, UnaryCaller::RetryPolicy::kIdempotentWrite);
  if (!changed) return std::unexpected(changed.error());
  return {};
}

}  // namespace

std::expected<bool, Error> Client::create_schedule(const std::string& name, const std::string& expression,
                                                   const std::string& queue, const ScheduleOptions& options) {
  if (options.late_max.count() < 0 || options.start_within.count() < 0)
    return std::unexpected(
        Error{ErrorKind::kRejected, reason::kInvalidRequest, "late_max and start_within must not be negative"});
  v1::CreateSchedule request;
  request.set_name(name);
  request.set_replace(options.replace);
  v1::ScheduleSettings& settings = *request.mutable_settings();
  settings.set_expression(expression);
  settings.set_time_zone(options.time_zone);
  settings.set_queue(queue);
  settings.set_value(options.value);
  settings.set_late_max_ms(static_cast<uint64_t>(options.late_max.count()));
  settings.set_start_within_ms(static_cast<uint64_t>(options.start_within.count()));
  settings.set_allow_overlap(options.allow_overlap);
  const auto created = call_unary(*io_, rpc::schedules::kCreate, request, UnaryCaller::RetryPolicy::kIdempotentWrite);
  if (!created) return std::unexpected(created.error());
  return !created->existed();
}

std::expected<ScheduleDescription, Error> Client::describe_schedule(const std::string& name) {
  v1::DescribeSchedule request;
  request.set_name(name);
  const auto schedule = call_unary(*io_, rpc::schedules::kDescribe, request, UnaryCaller::RetryPolicy::kIdempotent);
  if (!schedule) return std::unexpected(schedule.error());
  return schedule_from(*schedule);
}

std::expected<std::vector<ScheduleDescription>, Error> Client::list_schedules(const std::string& prefix) {
  v1::ListSchedules request;
  request.set_prefix(prefix);
  std::vector<ScheduleDescription> all;
  while (true) {
    const auto page = call_unary(*io_, rpc::schedules::kList, request, UnaryCaller::RetryPolicy::kIdempotent);
    if (!page) return std::unexpected(page.error());
    for (const v1::ScheduleDescription& schedule : page->schedules()) all.push_back(schedule_from(schedule));
    if (!page->more()) return all;
    request.set_after(page->last());
  }
}

std::expected<void, Error> Client::pause_schedule(const std::string& name) {
  return set_schedule_paused(*io_, name, true);
}

std::expected<void, Error> Client::resume_schedule(const std::string& name) {
  return set_schedule_paused(*io_, name, false);
}

std::expected<std::string, Error> Client::run_schedule(const std::string& name) {
  v1::RunSchedule request;
  request.set_name(name);
  const auto run = call_unary(*io_, rpc::schedules::kRun, request, UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!run) return std::unexpected(run.error());
  return run->task();
}

std::expected<void, Error> Client::delete_schedule(const std::string& name) {
  v1::DeleteSchedule request;
  request.set_name(name);
  const auto deleted = call_unary(*io_, rpc::schedules::kDelete, request, UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!deleted) return std::unexpected(deleted.error());
  return {};
}

}  // namespace conclave::client
