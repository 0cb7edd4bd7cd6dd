// Implements `conclave schedule`.
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/bytes.h"
#include "base/reasons.h"
#include "cli/calls/with_client.h"
#include "cli/coordinate/schedule_report.h"
#include "cli/framework/commands.h"
#include "cli/output/json.h"
#include "diagnosis/schedule_problems.h"
#include "text/durations.h"

#include "calendar/time_zone.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

struct Arguments {
  ConnectionFlags common;
  std::string name;
  std::vector<std::string> expression;  // more than one word means that the quotes are missing
  v1::ScheduleSettings settings;
  bool paused = false;
  bool replaces = false;
  bool takes_over = false;
  bool json = false;
};

Outcome<v1::ScheduleSettings> settings_of(const Arguments& arguments) {
  v1::ScheduleSettings settings = arguments.settings;
  if (arguments.expression.size() > 1)
    return failed(kUsage, "put the expression in quotes, such as '30 2 * * *', or the shell expands its stars");
  if (!arguments.expression.empty()) settings.set_expression(arguments.expression.front());
  if (arguments.paused) settings.set_paused(true);
  if (is_utf8(settings.expression()) && is_utf8(settings.time_zone()) && is_utf8(settings.queue())) return settings;
  return failed(kUsage, "the expression, the time zone and the queue must be valid UTF-8");
}

void warn_of_run_left_behind(const v1::ScheduleDescription& schedule) {
  const std::string& task = schedule.last_task();
  const std::string queue = task.substr(0, task.rfind('/'));
  if (!schedule.is_unfinished() || queue == schedule.settings().queue()) return;
  print_progress(
      fmt::format("warning: the last run stays in the queue '{}'{} until a worker has done it there, or you run "
                  "`conclave queue cancel {} {}`",
                  queue, schedule.blocking_task() == task ? ", and holds up later runs," : "", shell_quote(queue),
                  shell_quote(task.substr(queue.size() + 1))));
}

void print_next_runs(const Arguments& arguments, const v1::ScheduleChanged& changed) {
  if (const std::string warning = calendar::warning_about_zone(arguments.settings.time_zone()); !warning.empty())
    print_progress("warning: " + warning);
  warn_of_run_left_behind(changed.schedule());
  if (arguments.json) return fmt::print("{}\n", json_message(changed));
  const v1::ScheduleDescription& schedule = changed.schedule();
  std::vector<std::string> runs;
  for (const v1::ScheduleTime& time : schedule.next()) runs.push_back(describe_run(time));
  if (schedule.settings().paused()) runs = {"none while it is paused"};
  fmt::print("next: {}\n", escape_controls(fmt::format("{}", fmt::join(runs, ", "))));
  std::fflush(stdout);
  for (const diagnosis::Problem& problem : diagnosis::schedule_problems(schedule)) {
    if (problem.finding().severity() == diagnosis::kWarning)
      print_progress(fmt::format("{}. {}", problem.finding().text(), problem.finding().what_to_do()));
  }
}

Outcome<> create(const Arguments& arguments, Endpoints& cluster) {
  v1::CreateSchedule request;
  request.set_name(arguments.name);
  request.set_replace(arguments.replaces);
  ASSIGN_OR_RETURN(*request.mutable_settings(), settings_of(arguments));
  auto changed = cluster.ask(rpc::schedules::kCreate, request, RetryPolicy::kIdempotentWrite, cluster.timeout());
  if (!changed) {
    if (changed.error().reason == reason::kScheduleDiffers) {
      changed.error().hint = fmt::format("`conclave schedules {}` shows its settings, and --replace changes them.",
                                         quote_final_argument(arguments.name));
    }
    return std::unexpected(changed.error());
  }
  print_next_runs(arguments, *changed);
  return {};
}

Outcome<v1::ScheduleChanged> update(const Arguments& arguments, Endpoints& cluster, v1::UpdateSchedule request) {
  request.set_name(arguments.name);
  return cluster.ask(rpc::schedules::kUpdate, request, RetryPolicy::kIdempotentWrite, cluster.timeout());
}

Outcome<> update_and_print(const Arguments& arguments, Endpoints& cluster, const v1::UpdateSchedule& request) {
  ASSIGN_OR_RETURN(const v1::ScheduleChanged changed, update(arguments, cluster, request));
  print_next_runs(arguments, changed);
  return {};
}

Outcome<> set(const Arguments& arguments, Endpoints& cluster) {
  v1::UpdateSchedule request;
  ASSIGN_OR_RETURN(*request.mutable_settings(), settings_of(arguments));
  request.set_take_over(arguments.takes_over);
  if (request.settings().ByteSizeLong() == 0 && !request.take_over())
    return failed(kUsage, "give an expression or a setting to change", "`conclave schedule set --help` lists them");
  return update_and_print(arguments, cluster, request);
}

Outcome<> pause_schedule(const Arguments& arguments, Endpoints& cluster) {
  v1::UpdateSchedule request;
  request.mutable_settings()->set_paused(true);
  RETURN_IF_ERROR(update(arguments, cluster, request));
  fmt::print("paused schedule '{}'; its tasks stay in the queue\n", escape_controls(arguments.name));
  return {};
}

Outcome<> resume(const Arguments& arguments, Endpoints& cluster) {
  v1::UpdateSchedule request;
  request.mutable_settings()->set_paused(false);
  return update_and_print(arguments, cluster, request);
}

Outcome<> reset(const Arguments& arguments, Endpoints& cluster) {
  v1::UpdateSchedule request;
  request.set_reset(true);
  return update_and_print(arguments, cluster, request);
}

Outcome<> run_now(const Arguments& arguments, Endpoints& cluster) {
  v1::RunSchedule request;
  request.set_name(arguments.name);
  ASSIGN_OR_RETURN(const auto run,
                   cluster.ask(rpc::schedules::kRun, request, RetryPolicy::kNonIdempotent, cluster.timeout()));
  fmt::print("{}\n", arguments.json ? json_message(run) : escape_controls(run.task()));
  return {};
}

Outcome<> erase(const Arguments& arguments, Endpoints& cluster) {
  v1::DeleteSchedule request;
  request.set_name(arguments.name);
  RETURN_IF_ERROR(cluster.ask(rpc::schedules::kDelete, request, RetryPolicy::kNonIdempotent, cluster.timeout()));
  fmt::print("deleted schedule '{}'; its tasks stay in the queue\n", escape_controls(arguments.name));
  return {};
}

uint64_t parse_time_limit(const char* flag, const std::string& typed) {
  const Result<Duration> limit = parse_duration(typed);
  if (!limit) throw UsageError(flag, limit.error().message);
  if (*limit != Duration::zero() && *limit < std::chrono::seconds(1))
    throw UsageError(flag, "must be at least 1s, or none");
  return static_cast<uint64_t>(to_milliseconds(*limit));
}

void add_settings_flags(const Command& verb, Arguments& arguments) {
  v1::ScheduleSettings& settings = arguments.settings;
  verb.add_string_list("EXPRESSION", arguments.expression,
                       "cron's five fields in quotes, a word such as @daily, or '@every 90s'");
  verb.add_parsed("--queue", "QUEUE", "the queue that gets the tasks",
                  [&settings](const std::string& typed) { settings.set_queue(strip_trailing_slashes(typed)); });
  verb.add_parsed("--value", "TEXT", "the value of each task",
                  [&settings](const std::string& typed) { settings.set_value(typed); });
  verb.add_parsed("--time-zone", "ZONE", "the zone of the expression, such as Europe/Berlin (default UTC)",
                  [&settings](const std::string& typed) { settings.set_time_zone(typed); });
  verb.add_parsed(
      "--late-max", "DURATION", "skip a run whose task would be put later than this (default: no limit)",
      [&settings](const std::string& typed) { settings.set_late_max_ms(parse_time_limit("--late-max", typed)); });
  verb.allow_none("--late-max");
  verb.add_parsed("--start-within", "DURATION", "drop a run that no worker has started by then (default: no limit)",
                  [&settings](const std::string& typed) {
                    settings.set_start_within_ms(parse_time_limit("--start-within", typed));
                  });
  verb.allow_none("--start-within");
  verb.add_parsed("--overlap", "RULE", "skip or allow a run while the one before is not finished (default skip)",
                  [&settings](const std::string& typed) { settings.set_allow_overlap(typed == "allow"); });
  verb.allow_only("--overlap", {"skip", "allow"});
}

}  // namespace

void add_schedule(const Command& top) {
  const Command parent = top.add_subcommand("schedule", "put a task into a queue at the times of a cron expression");
  parent.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  const auto add_verb = [&](const char* name, const char* text, Outcome<> (*run)(const Arguments&, Endpoints&)) {
    const Command verb = parent.add_subcommand(name, text);
    add_connection_flags(verb, arguments->common);
    verb.add_required("NAME", arguments->name, "the schedule");
    if (run != pause_schedule && run != erase) add_output_flag(verb, arguments->json);
    verb.on_run([arguments, run]() -> Outcome<> {
      if (!is_utf8(arguments->name)) return failed(kUsage, "names must be valid UTF-8");
      ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments->common));
      return run(*arguments, cluster);
    });
    return verb;
  };
  const Command creating = add_verb("create", "create a schedule unless it exists, and print its next runs", create);
  add_settings_flags(creating, *arguments);
  creating.require("EXPRESSION");
  creating.require("--queue");
  creating.add_switch("--paused", arguments->paused, "put no task until `conclave schedule resume`");
  creating.add_switch("--replace", arguments->replaces, "if the schedule has other settings, give it these");
  const Command setting = add_verb("set", "change a schedule's expression or settings", set);
  add_settings_flags(setting, *arguments);
  setting.add_switch("--take-over", arguments->takes_over, "put the tasks with your permission from now on");
  add_verb("pause", "put no more tasks", pause_schedule);
  add_verb("resume", "resume a paused schedule; the runs of the pause are not made up", resume);
  add_verb("run", "put a task now, and print its name", run_now);
  add_verb("reset", "forget the runs that wrong clocks have dated in the future", reset);
  add_verb("delete", "delete a schedule; its tasks stay in the queue", erase);
}

}  // namespace conclave::cli
