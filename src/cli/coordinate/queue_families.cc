// Implements `conclave queue put-all`, which puts many tasks and one that awaits them, and `queue awaited`.
#include <algorithm>
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/coordinate/queue_verbs.h"
#include "cli/framework/files.h"
#include "cli/output/json.h"
#include "client/core/limits.h"
#include "env/posix/random.h"
#include "text/plural.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

// ---- put-all ----

// The servers' limit for the value of a task.
constexpr size_t kLineBytesMax = size_t{64} << 10;

struct PutAllArguments : QueueArguments {
  std::optional<std::string> file;
  std::string prefix;
  std::vector<std::string> headers;
  std::string parent_queue;
  std::string parent_value;
  bool after_failures = false;
  bool waits = false;
};

Outcome<std::vector<std::string>> read_values(const std::optional<std::string>& file) {
  const bool is_standard_input = file.value_or("-") == "-";
  const std::string source = is_standard_input ? "standard input" : file.value_or("");
  ASSIGN_OR_RETURN(const std::string text,
                   outcome_of(is_standard_input ? read_to_end(*stdin, source) : read_file(source), local_failure));
  if (text.contains('\0') || !is_utf8(text))
    return failed(kUsage, fmt::format("{} is not text in UTF-8, so nothing was put", source));
  constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";
  std::string_view rest = std::string_view(text).substr(text.starts_with(kByteOrderMark) ? kByteOrderMark.size() : 0);
  std::vector<std::string> values;
  while (!rest.empty()) {
    const std::string_view line = rest.substr(0, rest.find_first_of("\r\n"));
    rest.remove_prefix(std::min(rest.size(), line.size() + 1));
    if (line.size() > kLineBytesMax)
      return failed(kUsage, fmt::format("a line of {} has more than 64 KiB, so nothing was put", source));
    if (!line.empty()) values.emplace_back(line);
  }
  return values;
}

Failure after_some_tasks(Failure failure, size_t count, const PutAllArguments& arguments) {
  if (count == 0) return failure;
  failure.message += fmt::format("; {} had been put{}", format_count(count, "task"),
                                 arguments.parent_queue.empty() ? "" : " without the one of --then");
  // This code would promise that nothing was changed.
  if (failure.code == kUnavailable) failure.code = kOutcomeUnknown;
  return failure;
}

// The names sort in the order of the lines, in which the tasks then start and their results are read.
Outcome<> put_in_parts(const PutAllArguments& arguments, const std::vector<std::string>& values,
                       const client::NewTask& model, client::Client& client) {
  for (size_t first = 0; first < values.size();) {
    std::vector<client::NewTask> part;
    for (size_t bytes = 0;
         first + part.size() < values.size() && std::cmp_less(part.size(), client::limits::kTasksPerEnqueueMax);) {
      const size_t index = first + part.size();
      bytes += values[index].size();
      if (std::cmp_greater(bytes, client::limits::kEnqueueBytesMax)) break;
      part.push_back(
          {.name = fmt::format("{}{:07}", model.name, index), .value = values[index], .headers = model.headers});
    }
    const auto put = client.enqueue(arguments.queue, std::move(part));
    if (!put) return std::unexpected(after_some_tasks(client_failure(put.error()), first, arguments));
    if (arguments.parent_queue.empty()) {
      for (const client::Enqueued& task : *put) fmt::print("{}\n", escape_controls(task.name));
    }
    first += put->size();
  }
  return {};
}

Outcome<> run_put_all(const PutAllArguments& arguments, client::Client& client) {
  const bool has_parent = !arguments.parent_queue.empty();
  if (!has_parent &&
      (!arguments.parent_value.empty() || !arguments.task.empty() || arguments.after_failures || arguments.waits))
    return failed(kUsage, "--then-value, --then-task, --after-failures and --wait need --then");
  QueueArguments of_parent = arguments;
  of_parent.queue = strip_trailing_slashes(arguments.parent_queue);
  ASSIGN_OR_RETURN(const client::Headers headers, parse_headers(arguments.headers));
  ASSIGN_OR_RETURN(const std::vector<std::string> values, read_values(arguments.file));
  if (has_parent) RETURN_IF_ERROR(check_keeps_results(arguments.queue, client));
  if (arguments.waits) RETURN_IF_ERROR(check_keeps_results(of_parent.queue, client));

  // Only the children of a parent get a colon, which would make all of them one key of the queue.
  const std::string stem =
      fmt::format("{}{:016x}{}", arguments.prefix, env::PosixRandom().next(), has_parent ? ":" : "-");
  RETURN_IF_ERROR(put_in_parts(arguments, values, {.name = stem, .headers = headers}, client));
  if (!has_parent) return {};
  const client::NewTask parent{
      .name = arguments.task,
      .value = arguments.parent_value,
      .headers = headers,
      .after = {{.name = fmt::format("{}/{}", arguments.queue, stem), .count = static_cast<uint32_t>(values.size())}},
      .after_failures = arguments.after_failures};
  const auto put = client.enqueue(of_parent.queue, {parent});
  if (!put) return std::unexpected(after_some_tasks(client_failure(put.error()), values.size(), arguments));
  if (arguments.waits) return print_result(of_parent, put->front().name, true, false, client);
  if (put->front().result != client::EnqueueResult::kEnqueued)
    return failed(kNegativeResult,
                  fmt::format("skipped '{}', which is not new; the other tasks were put", arguments.task));
  fmt::print("{}\n", escape_controls(put->front().name));
  return {};
}

void add_put_all(const Command& queue) {
  const auto arguments = std::make_shared<PutAllArguments>();
  const Command put =
      add_queue_verb(queue, "put-all", "put a task for each line of a file, and print their names", arguments,
                     [arguments](client::Client& client) { return run_put_all(*arguments, client); });
  put.add_optional("FILE", arguments->file, "each line that is not empty is a task's value (default: standard input)");
  put.add_string("--prefix", "TEXT", arguments->prefix, "begin their names with this, such as the key acme:");
  put.add_repeated("--header", "NAME=VALUE", arguments->headers, "a header for each task, such as traceparent");
  put.add_string("--then", "QUEUE", arguments->parent_queue,
                 "also put a task into this queue that starts when they have all finished, and print only its name");
  put.add_string("--then-value", "TEXT", arguments->parent_value, "that task's value");
  put.add_string("--then-task", "TEXT", arguments->task, "that task's name (default: random)");
  put.add_switch("--after-failures", arguments->after_failures,
                 "start that task also if one of the others has died or was cancelled; otherwise it dies");
  put.add_switch("--wait", arguments->waits,
                 "print that task's result instead of its name, as `queue put --wait` does");
}

// ---- awaited ----

struct AwaitedArguments : QueueArguments {
  bool json = false;
};

Json awaited_result_json(const client::AwaitedResult& awaited) {
  Json fields = Json::object({json_bytes("queue", awaited.queue), json_bytes("task", awaited.name)});
  if (awaited.result) {
    fields.set(json_bytes("value", *awaited.result));
  } else {
    fields.set({"reason", awaited.result.error().reason});
    fields.set(json_bytes("error", awaited.result.error().message));
  }
  return fields;
}

Outcome<> run_awaited(const AwaitedArguments& arguments, client::Client& client) {
  bool has_failure = false;
  RETURN_IF_ERROR(
      outcome_of(client.awaited_results(arguments.queue, arguments.task, [&](const client::AwaitedResult& awaited) {
        has_failure = has_failure || !awaited.result;
        if (arguments.json) {
          print_json(awaited_result_json(awaited));
        } else if (awaited.result) {
          print_task_output(*awaited.result + (awaited.result->ends_with('\n') ? "" : "\n"));
        } else {
          print_progress(awaited.result.error().message);
        }
      })));
  return exit_with(has_failure ? kNegativeResult : kOk);
}

void add_awaited(const Command& queue) {
  const auto arguments = std::make_shared<AwaitedArguments>();
  const Command awaited = add_queue_verb(
      queue, "awaited", "print the result of each task that a task has awaited; exit code 1 if one has none", arguments,
      [arguments](client::Client& client) { return run_awaited(*arguments, client); });
  awaited.add_required("TASK", arguments->task, "the running or dead task that has awaited them");
  add_output_flag(awaited, arguments->json);
}

}  // namespace

void add_queue_family_verbs(const Command& queue) {
  add_put_all(queue);
  add_awaited(queue);
}

}  // namespace conclave::cli
