// Declares `conclave queue`, and implements `put`. queue_verbs.h says where the other subcommands are.
#include <algorithm>
#include <charconv>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/coordinate/background_work.h"
#include "cli/coordinate/queue_verbs.h"
#include "cli/coordinate/queue_work.h"
#include "cli/framework/commands.h"
#include "cli/framework/files.h"
#include "cli/output/json.h"
#include "text/durations.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

// ---- put ----

struct PutArguments : QueueArguments {
  std::optional<std::string> value;
  std::string prefix;
  std::optional<std::chrono::milliseconds> delay;
  std::optional<std::chrono::milliseconds> unique_for;
  bool if_absent = false;
  std::vector<std::string> headers;
  std::vector<std::string> after;
  bool after_failures = false;
  bool waits = false;
  bool json = false;
};

Outcome<> run_put(const PutArguments& arguments, client::Client& client) {
  if (arguments.task.empty() && (arguments.if_absent || arguments.unique_for))
    return failed(kUsage, "--if-absent and --unique-for need --task, because a random name is always new");
  if (arguments.after_failures && arguments.after.empty()) return failed(kUsage, "--after-failures needs --after");
  ASSIGN_OR_RETURN(client::Headers headers, parse_headers(arguments.headers));
  if (arguments.waits) RETURN_IF_ERROR(check_keeps_results(arguments.queue, client));
  std::string value = arguments.value.value_or("");
  if (!arguments.value) {
    ASSIGN_OR_RETURN(auto read, outcome_of(read_to_end(*stdin, "standard input"), local_failure));
    value = std::move(read);
  }
  constexpr std::chrono::milliseconds kNone{0};
  client::NewTask task{.name = arguments.task,
                       .value = std::move(value),
                       .delay = arguments.delay.value_or(kNone),
                       .prefix = arguments.prefix,
                       .headers = std::move(headers),
                       .after_failures = arguments.after_failures};
  for (const std::string& awaited : arguments.after) task.after.push_back({.name = awaited});
  const client::EnqueueOptions options{.if_absent = arguments.if_absent || arguments.unique_for,
                                       .unique_for = arguments.unique_for.value_or(kNone)};
  ASSIGN_OR_RETURN(const auto put, outcome_of(client.enqueue(arguments.queue, {std::move(task)}, options)));
  const auto& [name, result] = put.front();
  // A task that was skipped as a duplicate has the result that the caller wants.
  if (arguments.waits) return print_result(arguments, name, true, arguments.json, client);
  const bool is_new = result == client::EnqueueResult::kEnqueued;
  const bool is_there = result == client::EnqueueResult::kAlreadyThere;
  if (arguments.json) {
    print_json(Json::object({json_bytes("task", name),
                             {"result", is_new     ? "ENQUEUED"
                                        : is_there ? "ALREADY_THERE"
                                                   : "RECENTLY_DONE"}}));
  } else if (is_new) {
    fmt::print("{}\n", escape_controls(name));
  } else {
    print_progress(
        fmt::format("skipped '{}': it {}", name, is_there ? "is already in the queue" : "was completed recently"));
  }
  return exit_with(is_new ? kOk : kNegativeResult);
}

void add_put(const Command& queue) {
  const auto arguments = std::make_shared<PutArguments>();
  const Command put = add_queue_verb(queue, "put", "put a task, and print its name", arguments,
                                     [arguments](client::Client& client) { return run_put(*arguments, client); });
  put.add_optional("VALUE", arguments->value, "the task's value (default: standard input)");
  put.add_string("--task", "TEXT", arguments->task,
                 "the task's name; an existing task of that name is overwritten (default: random)");
  put.add_string("--prefix", "TEXT", arguments->prefix, "begin the random name with this, such as the key acme:");
  put.forbid_together("--prefix", "--task");
  add_task_time_flag(put, "--delay", arguments->delay,
                     "do not hand out the task before this delay has passed (default 0s)", kTaskDelayMax);
  put.add_switch("--if-absent", arguments->if_absent,
                 "if the queue has a task of this name, leave it alone and exit with 1");
  add_task_time_flag(put, "--unique-for", arguments->unique_for,
                     "like --if-absent, and keep the name taken for this long after the task is done");
  put.add_repeated("--header", "NAME=VALUE", arguments->headers, "a header for the worker, such as traceparent");
  put.add_repeated(
      "--after", "QUEUE/TASK", arguments->after,
      "start only when this task has finished, or all tasks of a prefix that ends with a colon; die if one has failed");
  put.add_switch("--after-failures", arguments->after_failures, "start also if such a task has died or was cancelled");
  put.add_switch("--wait", arguments->waits,
                 "print the task's result instead of its name; wait until it is done or dead, or until a --timeout "
                 "has passed");
  add_output_flag(put, arguments->json);
}

// ---- work ----

Outcome<std::map<int, ExitRule>> parse_exit_rules(const std::vector<std::string>& retry_after,
                                                  const std::vector<std::string>& no_retry,
                                                  const std::vector<std::string>& postpone) {
  std::map<int, ExitRule> rules;
  const auto add = [&](const char* flag, std::string_view text, ExitRule failure) -> Outcome<> {
    int code = 0;
    const auto [rest, error] = std::from_chars(text.data(), text.data() + text.size(), code);
    if (error != std::errc() || rest != text.data() + text.size() || code < 1 || code > 255)
      return failed(kUsage, fmt::format("{}: '{}' is not an exit code from 1 to 255", flag, text));
    if (!rules.emplace(code, std::move(failure)).second)
      return failed(kUsage, fmt::format("{}: the exit code {} is given twice", flag, code));
    return {};
  };
  const auto add_timed = [&](const char* flag, std::string_view rule, bool postpones) -> Outcome<> {
    const size_t equals = rule.find('=');
    const auto delay = parse_duration(equals == std::string_view::npos ? "" : rule.substr(equals + 1));
    const std::chrono::days most = postpones ? kTaskDelayMax : kTaskTimeMax;
    if (!delay || *delay > most) {
      return failed(kUsage, fmt::format("{}: '{}' is not an exit code and a duration of up to {} days, "
                                        "such as 75=10m{}",
                                        flag, rule, most.count(),
                                        delay || equals == std::string_view::npos ? "" : ": " + delay.error().message));
    }
    const std::chrono::milliseconds time = milliseconds_of(*delay);
    return add(flag, rule.substr(0, equals),
               postpones ? ExitRule{.postpone_by = time} : ExitRule{.failure = {.retry_after = time}});
  };
  for (const std::string& rule : retry_after) RETURN_IF_ERROR(add_timed("--retry-after", rule, false));
  for (const std::string& rule : postpone) RETURN_IF_ERROR(add_timed("--postpone", rule, true));
  for (const std::string& code : no_retry)
    RETURN_IF_ERROR(add("--no-retry", code, {.failure = {.do_not_retry = true}}));
  return rules;
}

void add_work(const Command& queue, std::vector<std::string> after_dashes) {
  const Command work = queue.add_subcommand("work", "run a command for each task that this worker is given");
  const auto arguments = std::make_shared<WorkArguments>();
  WorkerFlags& worker = arguments->worker;
  add_connection_flags(work, worker.common);
  work.add_string_list("QUEUE", arguments->queues, "tasks come from the first queue that has any");
  work.require("QUEUE");
  work.add_string("--name", "TEXT", worker.name, "the worker's name (default: host, pid and a random suffix)");
  work.add_bounded("--capacity", worker.capacity, {1, 1000}, "the number of tasks to run in parallel (default 1)");
  add_duration_flag(work, "--ttl", worker.ttl, "how long tasks stay with a worker that is gone (default 10s)");
  add_duration_flag(work, "--run-max", arguments->run_max,
                    "end a command that runs longer than this, and count its attempt as failed (default: no limit)");
  work.allow_none("--run-max");
  const auto retry_after = std::make_shared<std::vector<std::string>>();
  const auto no_retry = std::make_shared<std::vector<std::string>>();
  work.add_repeated("--retry-after", "CODE=DURATION", *retry_after,
                    "after this exit code, retry the task after this time instead of the queue's back-off");
  work.add_repeated("--no-retry", "CODE", *no_retry, "after this exit code, move the task to QUEUE.dead at once");
  const auto postpone = std::make_shared<std::vector<std::string>>();
  work.add_repeated("--postpone", "CODE=DURATION", *postpone,
                    "after this exit code, run the task again after this time, without counting an attempt");
  add_value_flag(work, worker.value);
  add_background_helpers_flag(work, worker.leaves_only_helpers);
  work.add_switch("--result-from-stdout", arguments->keeps_stdout,
                  "take the command's standard output, of up to 16 KiB, as the task's result");
  work.add_switch("--keep-stderr", arguments->keeps_stderr,
                  "store the last 4 KiB of a failed command's standard error with the task, for all who may read it");
  work.add_string_list(
      "CMD", worker.command,
      "after --: the command, with CONCLAVE_TASK, CONCLAVE_VALUE, CONCLAVE_TOKEN, CONCLAVE_ATTEMPT and "
      "CONCLAVE_HEADERS in its environment; exit code 0 completes the task, and any other retries it later");
  work.on_run([arguments, retry_after, no_retry, postpone, command = std::move(after_dashes)]() -> Outcome<> {
    ASSIGN_OR_RETURN(arguments->exit_rules, parse_exit_rules(*retry_after, *no_retry, *postpone));
    for (std::string& each : arguments->queues) each = strip_trailing_slashes(each);
    arguments->worker.command.insert(arguments->worker.command.end(), command.begin(), command.end());
    return run_queue_work(*arguments);
  });
}

}  // namespace

Command add_queue_verb(const Command& queue, const char* name, const char* text,
                       const std::shared_ptr<QueueArguments>& arguments, std::function<Outcome<>(client::Client&)> run,
                       bool needs_queue) {
  const Command verb = queue.add_subcommand(name, text);
  add_connection_flags(verb, arguments->common);
  verb.add_string("QUEUE", "TEXT", arguments->queue,
                  "the queue; its tasks are the keys without a lease directly under this name");
  if (needs_queue) verb.require("QUEUE");
  verb.on_run([verb, arguments, run = std::move(run)]() -> Outcome<> {
    arguments->has_timeout = verb.is_given("--timeout");
    arguments->queue = strip_trailing_slashes(arguments->queue);
    if (!is_utf8(arguments->queue) || !is_utf8(arguments->task)) return failed(kUsage, "names must be valid UTF-8");
    ASSIGN_OR_RETURN(client::Client client, open_client(arguments->common, arguments->common.timeout));
    return run(client);
  });
  return verb;
}

void add_task_time_flag(const Command& verb, const std::string& name, std::optional<std::chrono::milliseconds>& target,
                        const std::string& text, std::chrono::days most) {
  verb.add_parsed(name, "DURATION", text, [name, &target, most](const std::string& value) {
    const auto parsed = parse_duration(value);
    if (!parsed) throw UsageError(name, parsed.error().message);
    if (*parsed > most) throw UsageError(name, fmt::format("must be at most {} days", most.count()));
    target = milliseconds_of(*parsed);
  });
}

Outcome<client::Headers> parse_headers(const std::vector<std::string>& typed) {
  client::Headers headers;
  for (const std::string& header : typed) {
    const size_t equals = header.find('=');
    if (equals == std::string::npos || equals == 0)
      return failed(kUsage, fmt::format("--header: '{}' is not NAME=VALUE", header));
    if (!headers.emplace(header.substr(0, equals), header.substr(equals + 1)).second)
      return failed(kUsage, fmt::format("--header: '{}' is given twice", header.substr(0, equals)));
  }
  return headers;
}

Json headers_json(const client::Headers& headers) {
  Json object = Json::object({});
  for (const auto& [name, value] : headers) object.set({name, value});
  return object;
}

void print_lines(std::string_view label, std::string_view text) {
  for (bool is_first = true; !text.empty(); is_first = false) {
    const std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(text.size(), line.size() + 1));
    // Java and Go indent their stack traces with tabs.
    const size_t tabs = std::min(line.find_first_not_of('\t'), line.size());
    fmt::print("{:<{}}{:{}}{}\n", is_first ? label : "", label.size(), "", 4 * tabs,
               escape_controls(line.substr(tabs)));
  }
}

void add_queue(const Command& top, std::vector<std::string> after_dashes) {
  const Command queue = top.add_subcommand("queue", "put tasks into queues and process them");
  queue.require_subcommand();
  add_put(queue);
  add_queue_result_verb(queue);
  add_queue_family_verbs(queue);
  add_work(queue, std::move(after_dashes));
  add_queue_take_verbs(queue);
  add_queue_status_verbs(queue);
  add_queue_settings_verbs(queue);
  add_queue_cleanup_verbs(queue);
}

}  // namespace conclave::cli
