// Implements reading the results of tasks. In a wait, the server holds each request, and any server can take the next.
#include <algorithm>
#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <thread>

#include <fmt/format.h>

#include "client/session/session_view.h"
#include "client/session/unary.h"
#include "client/transport/promise.h"
#include "conclave/client.h"
#include "conclave/v1/queue.pb.h"

namespace conclave::client {
namespace {

// A server that freezes is noticed only when the answer to such a request is overdue.
constexpr std::chrono::milliseconds kWaitPerRequestMax{4000};
constexpr std::chrono::milliseconds kResultRetryDelay{100};

std::expected<std::string, Error> result_in(const v1::TaskDescription& task) {
  const auto rejected = [&](const auto& why, std::string_view what) {
    return std::unexpected(Error{ErrorKind::kRejected, why, fmt::format("the task {} {}", task.task(), what)});
  };
  if (task.state() == v1::DEAD)
    return rejected(reason::kTaskDead, task.error().empty() ? "is dead" : "is dead: " + task.error());
  if (task.values_hidden())
    return rejected(reason::kPermissionDenied, "is done, but this user may not read its result");
  if (task.result_state() == v1::RESULT_KEPT) return task.result();
  if (task.result_state() == v1::RESULT_TOO_LARGE)
    return rejected(reason::kResultTooLarge, "is done, but its result had more than 16 KiB");
  if (task.result_state() == v1::RESULT_DROPPED)
    return rejected(reason::kResultDropped, "is done, but its result was dropped, because the cluster was out of room");
  return rejected(reason::kNoTask, "is done, but only its name is remembered");
}

std::expected<std::string, Error> result_in(const v1::AwaitedOutcome& outcome) {
  if (outcome.ending() != v1::AwaitedOutcome::DONE) {
    const auto why = outcome.ending() == v1::AwaitedOutcome::DEAD ? reason::kTaskDead : reason::kNoTask;
    return std::unexpected(Error{ErrorKind::kRejected, why, outcome.error()});
  }
  v1::TaskDescription task;
  task.set_task(outcome.task());
  task.set_result_state(outcome.result_state());
  task.set_result(outcome.result());
  return result_in(task);
}

}  // namespace

std::expected<void, Error> Client::awaited_results(const std::string& queue, const std::string& task,
                                                   const std::function<void(const AwaitedResult&)>& visit) {
  v1::ListOutcomes request;
  request.set_queue(queue);
  request.set_task(task);
  const auto history = std::make_shared<ClusterPin>();
  while (true) {
    const auto page = read_within(history, *io_, rpc::queues::kOutcomes, request);
    if (!page) return std::unexpected(page.error());
    for (const v1::AwaitedOutcome& outcome : page->outcomes())
      visit({.queue = outcome.queue(), .name = outcome.task(), .result = result_in(outcome)});
    if (page->cursor().empty()) return {};
    request.set_cursor(page->cursor());
  }
}

std::expected<std::string, Error> Client::task_result(const std::string& queue, const std::string& task,
                                                      std::chrono::milliseconds wait) {
  const auto deadline = BootClock::now() + clamp_timeout(wait);
  v1::AwaitTask request;
  request.set_queue(queue);
  request.set_task(task);
  while (true) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - BootClock::now());
    const auto part = std::clamp(left, std::chrono::milliseconds(), kWaitPerRequestMax);
    request.set_wait_ms(static_cast<uint64_t>(part.count()));
    // A call leaves a silent server after half of its time.
    const auto answer = call_unary(*io_, rpc::queues::kOutcome, request, UnaryCaller::RetryPolicy::kIdempotent,
                                   io_->request_timeout() + (2 * part));
    const bool is_time_up = BootClock::now() >= deadline;
    if (answer) {
      if (answer->state() == v1::DONE || answer->state() == v1::DEAD) return result_in(*answer);
      if (!is_time_up) continue;
      return std::unexpected(
          Error{ErrorKind::kNotApplied, reason::kTaskNotFinished, fmt::format("the task {} has not finished", task)});
    }
    const Error& error = answer.error();
    if (is_time_up || error.kind == ErrorKind::kRejected || error.reason == client_closed().reason)
      return std::unexpected(error);
    std::this_thread::sleep_for(kResultRetryDelay);
  }
}

}  // namespace conclave::client
