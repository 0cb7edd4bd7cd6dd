// Implements `conclave queue result`, and the wait of `queue put --wait`.
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <memory>
#include <string>

#include <fmt/format.h>

#include "cli/coordinate/queue_verbs.h"
#include "cli/output/json.h"
#include "conclave/reasons.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

struct ResultArguments : QueueArguments {
  bool waits = false;
  bool json = false;
};

Failure result_failure(const client::Error& error, const std::string& queue, const std::string& task) {
  Failure failure = client_failure(error);
  const std::string names = escape_controls(quote_final_argument(queue) + " " + quote_final_argument(task));
  if (error.reason == client::reason::kTaskNotFinished) {
    failure.code = kNotAcquired;
    failure.hint = fmt::format("`conclave queue result {} --wait` waits for it", names);
  }
  if (error.reason == client::reason::kTaskDead)
    failure.hint = fmt::format("`conclave queue show {}` has the details", names);
  return failure;
}

}  // namespace

Outcome<> check_keeps_results(const std::string& queue, client::Client& client) {
  const auto described = client.describe_queue(queue);
  if (described && described->settings.keep_result) return {};
  if (!described && described.error().reason != client::reason::kNoQueue)
    return std::unexpected(client_failure(described.error()));
  return failed(kNegativeResult, fmt::format("the queue '{}' keeps no results, so nothing was put", queue),
                fmt::format("`conclave queue {} {} --keep-result 1h` makes it keep them", described ? "set" : "create",
                            escape_controls(quote_final_argument(queue))));
}

void print_task_output(std::string_view result) {
  if (::isatty(STDOUT_FILENO) != 0) {
    print_lines("", result);
  } else {
    (void)std::fwrite(result.data(), 1, result.size(), stdout);
  }
}

Outcome<> print_result(const QueueArguments& arguments, const std::string& task, bool waits, bool json,
                       client::Client& client) {
  std::chrono::milliseconds wait{0};
  if (waits)
    wait = arguments.has_timeout ? milliseconds_of(arguments.common.timeout) : std::chrono::milliseconds::max();
  const auto result = client.task_result(arguments.queue, task, wait);
  if (!result) return std::unexpected(result_failure(result.error(), arguments.queue, task));
  if (json) {
    print_json(Json::object({json_bytes("task", task), json_bytes("value", *result)}));
  } else {
    print_task_output(*result);
  }
  return {};
}

void add_queue_result_verb(const Command& queue) {
  const auto arguments = std::make_shared<ResultArguments>();
  const Command result =
      add_queue_verb(queue, "result", "print the result of a task", arguments, [arguments](client::Client& client) {
        return print_result(*arguments, arguments->task, arguments->waits, arguments->json, client);
      });
  result.add_required("TASK", arguments->task, "the task's name, without the queue prefix");
  result.add_switch("--wait", arguments->waits, "wait until the task is done or dead, or until a --timeout has passed");
  add_output_flag(result, arguments->json);
}

}  // namespace conclave::cli
