// Implements `conclave queue status` and `show`.
#include <map>
#include <memory>
#include <optional>
#include <string>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "cli/calls/cluster_queries.h"
#include "cli/coordinate/list_commands.h"
#include "cli/coordinate/queue_verbs.h"
#include "cli/coordinate/worker_troubles.h"
#include "cli/framework/durations.h"
#include "cli/output/json.h"
#include "cli/output/listing_format.h"
#include "cli/output/table.h"
#include "diagnosis/descriptions.h"
#include "text/plural.h"
#include "text/quoting.h"
#include "text/short_duration.h"

namespace conclave::cli {
namespace {

struct Arguments : QueueArguments {
  bool json = false;
};

constexpr uint32_t kDeadTasksShownMax = 20;

Json awaited_json(const client::AwaitedState& awaited) {
  return Json::object({json_bytes("name", awaited.name),
                       {"unfinished", json_number(awaited.unfinished)},
                       json_bytes("first_unfinished", awaited.first_unfinished)});
}

Json task_json(const client::TaskDescription& task) {
  return Json::object({json_bytes("task", task.name),
                       {"state", task.state},
                       json_bytes("worker", task.worker),
                       {"session", json_number(task.session)},
                       {"token", json_number(task.token)},
                       {"runs_for_ms", json_number(task.runs_for.count())},
                       {"attempts", json_number(task.attempts)},
                       task.values_hidden ? Json::Member{"error", Json()} : json_bytes("error", task.error),
                       {"due_in_ms", json_number(task.due_in.count())},
                       {"retrying", task.retrying},
                       {"stopping", task.stopping},
                       {"blocked", task.blocked},
                       {"runs_among_max", json_number(task.runs_among_max)}});
}

Json settings_json(const client::QueueSettings& settings) {
  Json fields = Json::object({});
  if (settings.attempts) fields.set({"attempts", json_number(*settings.attempts)});
  if (settings.backoff) fields.set({"backoff_ms", json_number(settings.backoff->count())});
  if (settings.backoff_max) fields.set({"backoff_max_ms", json_number(settings.backoff_max->count())});
  if (settings.running_max) fields.set({"running_max", json_number(*settings.running_max)});
  if (settings.starts_per_second) fields.set({"starts_per_second", json_number(*settings.starts_per_second)});
  if (settings.running_per_key_max) fields.set({"running_per_key_max", json_number(*settings.running_per_key_max)});
  if (settings.unique_for) fields.set({"unique_for_ms", json_number(settings.unique_for->count())});
  if (settings.keep_result) fields.set({"keep_result_ms", json_number(settings.keep_result->count())});
  if (settings.on_dead) fields.set(json_bytes("on_dead", *settings.on_dead));
  if (settings.open) fields.set({"open", *settings.open});
  return fields;
}

bool is_paused(const client::QueueDescription& queue) {
  return queue.settings.paused.value_or(false);
}

// The library's description says nothing about `on_dead` but its value, so the servers are asked again if it is set.
Outcome<v1::QueueDescription> state_of_on_dead(const Arguments& arguments, const client::QueueDescription& queue,
                                               std::optional<Endpoints>& cluster) {
  if (!queue.settings.on_dead) return v1::QueueDescription();
  if (!cluster) {
    ASSIGN_OR_RETURN(Endpoints opened, open_endpoints(arguments.common));
    cluster.emplace(std::move(opened));
  }
  v1::DescribeQueue request;
  request.set_name(queue.name);
  return cluster->read(rpc::queues::kDescribe, request);
}

Json queue_json(const client::QueueDescription& queue, const v1::QueueDescription& on_dead) {
  Json fields = Json::object({json_bytes("name", queue.name),
                              {"waiting", json_number(queue.waiting)},
                              {"running", json_number(queue.running)},
                              {"later", json_number(queue.later)},
                              {"retrying", json_number(queue.retrying)},
                              {"blocked", json_number(queue.blocked)},
                              {"failing_for_ms", json_number(queue.failing_for.count())},
                              {"dead", json_number(queue.dead)},
                              {"workers", json_number(queue.workers)},
                              {"workers_without_permission", json_number(queue.workers_without_permission)},
                              {"set_aside", troubles_json(queue.set_aside)},
                              {"wait_reason", queue.wait_reason},
                              {"wait_message", queue.wait_message},
                              {"oldest_ms", json_number(queue.oldest.count())},
                              {"paused", is_paused(queue)},
                              {"open", queue.is_open},
                              {"settings", settings_json(queue.settings)}});
  if (queue.settings.on_dead) {
    fields.set({"on_dead_setter", on_dead.on_dead_setter()});
    fields.set({"on_dead_suspended", describe_suspended_on_dead(on_dead)});
  }
  if (queue.longest) fields.set({"longest", task_json(*queue.longest)});
  return fields;
}

Json error_json(const client::ErrorCount& count) {
  return Json::object(
      {{"tasks", json_number(count.tasks)}, {"dead", json_number(count.dead)}, json_bytes("error", count.error)});
}

void print_errors(const std::vector<client::ErrorCount>& errors) {
  if (errors.empty()) return;
  Table table({"FAILED", "DEAD", "COMMONEST ERRORS"});
  for (const client::ErrorCount& count : errors)
    table.add({std::to_string(count.tasks), std::to_string(count.dead), count.error});
  fmt::print("\n{}", table.text());
}

Outcome<> list(const Arguments& arguments, client::Client& client) {
  if (!arguments.json) return print_whole_list("queues", arguments.common);
  ASSIGN_OR_RETURN(const auto queues, outcome_of(client.list_queues()));
  tell_if_names_are_hidden(arguments.common);
  std::optional<Endpoints> cluster;
  std::map<std::string, v1::QueueDescription> on_dead;
  for (const client::QueueDescription& queue : queues) {
    ASSIGN_OR_RETURN(on_dead[queue.name], state_of_on_dead(arguments, queue, cluster));
  }
  print_json(json_array(queues, [&](const auto& queue) { return queue_json(queue, on_dead.at(queue.name)); }));
  return {};
}

// Exits with 1 if there are dead tasks, or waiting tasks without a consumer in a queue that is not paused.
Outcome<> run_status(const Arguments& arguments, client::Client& client) {
  if (arguments.queue.empty()) return list(arguments, client);
  ASSIGN_OR_RETURN(const auto queue, outcome_of(client.describe_queue(arguments.queue)));
  std::optional<Endpoints> cluster;
  ASSIGN_OR_RETURN(const auto on_dead, state_of_on_dead(arguments, queue, cluster));
  // If it has none, the keys there may be another namespace's.
  std::vector<client::TaskDescription> dead;
  if (queue.dead > 0) {
    ASSIGN_OR_RETURN(dead,
                     outcome_of(client.queue_tasks(arguments.queue + std::string(kDeadSide), kDeadTasksShownMax)));
  }
  const bool is_healthy = queue.dead == 0 && (queue.waiting == 0 || queue.workers > 0 || is_paused(queue));
  if (arguments.json) {
    print_json(Json::object({{"queue", queue_json(queue, on_dead)},
                             {"dead", json_array(dead, task_json)},
                             {"errors", json_array(queue.errors, error_json)}}));
    return exit_with(is_healthy ? kOk : kNegativeResult);
  }
  fmt::print("{} waiting, {} running, {}{}{} due later, {} dead; {}\n", queue.waiting, queue.running,
             queue.retrying > 0 ? fmt::format("{} retrying, ", queue.retrying) : "",
             queue.blocked > 0 ? fmt::format("{} blocked, ", queue.blocked) : "",
             queue.later - queue.retrying - queue.blocked, queue.dead, format_count(queue.workers, "worker"));
  if (queue.failing_for.count() > 0)
    fmt::print("{}\n", escape_controls(diagnosis::describe_failing_queue(queue.name, queue.failing_for.count())));
  if (queue.workers_without_permission > 0) {
    fmt::print("{}\n", escape_controls(diagnosis::describe_workers_without_permission(
                           queue.name, queue.workers_without_permission)));
  }
  print_troubles(diagnosis::Trouble::kFailsTasks, queue.name, queue.set_aside);
  if (is_paused(queue)) fmt::print("the queue is paused\n");
  if (!is_paused(queue) && !queue.wait_message.empty())
    fmt::print("tasks wait beside free places: {}\n", escape_controls(queue.wait_message));
  if (const std::string settings = describe_settings(queue.settings); !settings.empty())
    fmt::print("settings: {}\n", settings);
  if (const std::string suspended = describe_suspended_on_dead(on_dead); !suspended.empty()) {
    fmt::print("{}\n", escape_controls(suspended));
  } else if (!on_dead.on_dead_setter().empty()) {
    fmt::print("dead tasks are copied with the permissions of '{}'\n", escape_controls(on_dead.on_dead_setter()));
  }
  if (queue.waiting > 0) fmt::print("the oldest task has been waiting for {}\n", describe(queue.oldest));
  if (queue.longest) {
    fmt::print("{} has been running '{}' for {}\n", escape_controls(queue.longest->worker),
               escape_controls(queue.longest->name), describe(queue.longest->runs_for));
  }
  print_errors(queue.errors);
  if (dead.empty()) return exit_with(is_healthy ? kOk : kNegativeResult);
  Table table({"DEAD", "WHY"});
  for (const client::TaskDescription& task : dead)
    table.add({task.name, task.values_hidden ? kHiddenValue : task.error});
  fmt::print("\n{}", table.text());
  if (queue.dead > static_cast<int64_t>(dead.size()))
    fmt::print("and more, which are the keys below {}{}/\n", escape_controls(queue.name), kDeadSide);
  return exit_with(kNegativeResult);
}

std::string state_text(const client::TaskDescription& task) {
  const std::string due_in = format_short_duration(task.due_in.count());
  if (task.state == "RUNNING" && task.stopping) return fmt::format("cancelled; {} is stopping it", task.worker);
  if (task.state == "RUNNING") {
    return fmt::format("running on {} for {}, with token {}", task.worker, format_short_duration(task.runs_for.count()),
                       task.token);
  }
  if (task.blocked) return "blocked";
  if (task.state == "LATER") return fmt::format("{} in {}", task.retrying ? "retrying" : "due", due_in);
  if (task.state == "DONE" && task.due_in.count() == 0) return "done";
  if (task.state == "DONE") return fmt::format("done; its name stays taken for {}", due_in);
  return task.state == "DEAD" ? "dead" : "waiting";
}

void add_attachments(const client::TaskDescription& task, Json& fields) {
  if (task.result_state != "NO_RESULT") fields.set({"result_state", task.result_state});
  if (task.result_state == "RESULT_KEPT" && !task.values_hidden) fields.set(json_bytes("result", task.result));
  if (!task.awaited.empty()) fields.set({"awaited", json_array(task.awaited, awaited_json)});
  if (!task.headers.empty()) fields.set({"headers", headers_json(task.headers)});
  if (!task.stack_trace.empty()) fields.set({"stack_trace", task.stack_trace});
  if (task.stack_trace_dropped) fields.set({"stack_trace_dropped", true});
}

void print_attachments(const client::TaskDescription& task) {
  for (const auto& [name, value] : task.headers)
    fmt::print("header    {}\n", escape_controls(fmt::format("{}={}", name, value)));
  print_lines("trace     ",
              task.stack_trace_dropped ? "(dropped to protect a quota or a write rate)" : task.stack_trace);
  std::string_view result = task.result;
  if (task.result_state == "RESULT_DROPPED") result = "(dropped, because the cluster was out of room)";
  if (task.result_state == "RESULT_TOO_LARGE") result = "(it had more than 16 KiB)";
  print_lines("result    ", result);
}

Outcome<> run_show(const Arguments& arguments, client::Client& client) {
  ASSIGN_OR_RETURN(const auto task, outcome_of(client.describe_task(arguments.queue, arguments.task)));
  const bool has_value =
      !task.values_hidden && static_cast<int64_t>(task.value.size()) == task.value_bytes && task.state != "DONE";
  if (arguments.json) {
    Json fields = task_json(task);
    fields.set({"value_bytes", json_number(task.value_bytes)});
    if (has_value) fields.set(json_bytes("value", task.value));
    if (task.values_hidden) fields.set({"values_hidden", true});
    add_attachments(task, fields);
    print_json(fields);
    return {};
  }
  const auto line = [](const char* name, const std::string& text) {
    fmt::print("{:<10}{}\n", name, escape_controls(text));
  };
  line("state", state_text(task));
  for (const client::AwaitedState& awaited : task.awaited) {
    const std::string first = awaited.first_unfinished.empty() ? "" : ", such as " + awaited.first_unfinished;
    const bool is_one = awaited.first_unfinished == awaited.name;
    line("awaits", fmt::format("{} ({} unfinished{})", awaited.name, awaited.unfinished, is_one ? "" : first));
  }
  if (task.attempts > 0) line("failures", fmt::format("{}", task.attempts));
  if (!task.error.empty()) line("error", task.error);
  if (task.runs_among_max > 0)
    line("suspect", fmt::format("its worker was lost; it now runs on a worker with at most {}",
                                format_count(task.runs_among_max, "task")));
  if (task.values_hidden) {
    line("value",
         fmt::format("({}; your user may not read the value or the error)", format_count(task.value_bytes, "byte")));
  } else if (task.state != "DONE") {
    line("value",
         has_value ? task.value
                   : fmt::format("({}; `conclave kv get` prints the value)", format_count(task.value_bytes, "byte")));
  }
  print_attachments(task);
  return {};
}

}  // namespace

void add_queue_status_verbs(const Command& queue) {
  const auto arguments = std::make_shared<Arguments>();
  const Command status = add_queue_verb(
      queue, "status", "count the waiting, running and dead tasks; without QUEUE, list all queues", arguments,
      [arguments](client::Client& client) { return run_status(*arguments, client); }, false);
  add_output_flag(status, arguments->json);
  const Command show = add_queue_verb(queue, "show", "show one task's state, value, last error and result", arguments,
                                      [arguments](client::Client& client) { return run_show(*arguments, client); });
  show.add_required("TASK", arguments->task, "the task's name, without the queue prefix");
  add_output_flag(show, arguments->json);
}

}  // namespace conclave::cli
