// Implements putting tasks and the administration of queues. Consumer is in consumer.cc.
#include "conclave/queue.h"

#include <fmt/format.h>

#include "client/names.h"
#include "client/session/session_handle.h"
#include "client/session/session_manager.h"
#include "client/transport/unary.h"
#include "conclave/client.h"
#include "conclave/v1/queue.pb.h"

namespace conclave::client {
namespace {

constexpr std::chrono::milliseconds kEnqueueSessionTtl{10'000};

TaskDescription description_of(const v1::TaskDescription& task) {
  return {.name = task.task(),
          .state = v1::TaskState_Name(task.state()),
          .worker = task.worker(),
          .token = task.token(),
          .session = task.session(),
          .runs_for = std::chrono::milliseconds(task.for_ms()),
          .attempts = task.attempts(),
          .error = task.error()};
}

QueueDescription description_of(const v1::QueueDescription& queue) {
  QueueDescription out{.name = queue.name(),
                       .waiting = queue.waiting(),
                       .running = queue.running(),
                       .later = queue.later(),
                       .dead = queue.dead(),
                       .workers = queue.workers(),
                       .oldest = std::chrono::milliseconds(queue.oldest_ms()),
                       .longest = std::nullopt};
  if (queue.has_longest()) out.longest = description_of(queue.longest());
  return out;
}

}  // namespace

std::expected<void, Error> Client::put_task(const std::string& queue, const std::string& task, const std::string& value,
                                            std::chrono::milliseconds delay) {
  const auto session =
      open_session({.ttl = kEnqueueSessionTtl, .description = fmt::format("puts {}/{}", queue, task).substr(0, 256)});
  if (!session) return std::unexpected(session.error());
  v1::SessionRequest request;
  v1::Enqueue& enqueue = *request.mutable_enqueue();
  enqueue.set_queue(queue);
  enqueue.set_task(task);
  enqueue.set_payload(value);
  enqueue.set_delay_ms(static_cast<uint64_t>(clamp_timeout(delay).count()));
  return io_->post_and_wait<void>(
      [id = session->handle_->id, request = std::move(request)](Io& io, Promise<void> promise) mutable {
        io.sessions().submit(
            id, [&](SessionCore& core, Instant now) { return core.submit_queue_request(now, std::move(request)); },
            [promise = std::move(promise)](OperationEnded&& ended) mutable {
              if (ended.outcome == Outcome::kDone) {
                promise.set_value({});
              } else {
                promise.set_value(std::unexpected(error_of(ended)));
              }
            });
      });
}

std::expected<QueueDescription, Error> Client::describe_queue(const std::string& queue) {
  v1::DescribeQueue request;
  request.set_name(queue);
  const auto describe_response = call_unary<v1::QueueDescription>(*io_, "/conclave.v1.Queues/Describe", request,
                                                                  UnaryCaller::RetryPolicy::kIdempotent);
  if (!describe_response) return std::unexpected(describe_response.error());
  return description_of(*describe_response);
}

std::expected<std::vector<QueueDescription>, Error> Client::list_queues() {
  std::vector<QueueDescription> out;
  v1::ListQueues request;
  while (true) {
    const auto page =
        call_unary<v1::QueueList>(*io_, "/conclave.v1.Queues/List", request, UnaryCaller::RetryPolicy::kIdempotent);
    if (!page) return std::unexpected(page.error());
    for (const v1::QueueDescription& queue : page->queues()) out.push_back(description_of(queue));
    if (!page->more() || page->queues().empty()) return out;
    request.set_after(out.back().name);
  }
}

std::expected<std::vector<TaskDescription>, Error> Client::queue_tasks(const std::string& queue, uint32_t count) {
  std::vector<TaskDescription> out;
  v1::ListTasks request;
  request.set_queue(queue);
  while (true) {
    request.set_count(std::min<uint32_t>(count - static_cast<uint32_t>(out.size()), 1000));
    const auto page =
        call_unary<v1::TaskList>(*io_, "/conclave.v1.Queues/Tasks", request, UnaryCaller::RetryPolicy::kIdempotent);
    if (!page) return std::unexpected(page.error());
    for (const v1::TaskDescription& task : page->tasks()) out.push_back(description_of(task));
    if (!page->more() || page->tasks().empty() || out.size() >= count) return out;
    request.set_after(out.back().name);
  }
}

std::expected<int64_t, Error> Client::retry_tasks(const std::string& queue, const std::string& task) {
  v1::RetryTasks request;
  request.set_queue(queue);
  request.set_task(task);
  const auto done = call_unary<v1::TasksRetried>(*io_, "/conclave.v1.Queues/Retry", request,
                                                 UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!done) return std::unexpected(done.error());
  return done->tasks();
}

std::expected<void, Error> Client::delete_queue(const std::string& queue) {
  v1::DeleteQueue request;
  request.set_name(queue);
  const auto done = call_unary<v1::QueueDeleted>(*io_, "/conclave.v1.Queues/Delete", request,
                                                 UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!done) return std::unexpected(done.error());
  return {};
}

}  // namespace conclave::client
