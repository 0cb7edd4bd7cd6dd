// Implements putting tasks. Each call has a session of its own, whose sequence number makes it safe to retry.
#include <algorithm>
#include <atomic>
#include <utility>

#include <fmt/format.h>

#include "base/bytes.h"
#include "client/core/limits.h"
#include "client/core/refusals.h"
#include "client/names.h"
#include "client/session/session_handle.h"
#include "client/session/session_manager.h"
#include "client/session_description.h"
#include "conclave/client.h"
#include "conclave/v1/queue.pb.h"
#include "env/posix/random.h"

namespace conclave::client {
namespace {

constexpr std::chrono::milliseconds kEnqueueSessionTtl{10'000};

uint64_t wire_time(std::chrono::milliseconds time) {
  return static_cast<uint64_t>(clamp_timeout(time).count());
}

// The count makes a process's new tasks neighbours among the servers' keys, which saves cache misses there. The random
// part keeps a forked process or a copied machine from repeating a name. The tasks of one call start in the order of
// their names.
void name_unnamed(std::vector<NewTask>& tasks) {
  env::PosixRandom random;
  static std::atomic<uint32_t> calls = static_cast<uint32_t>(random.next());
  const std::string stem = fmt::format("{:08x}{:016x}", ++calls, random.next());
  for (size_t i = 0; i < tasks.size(); ++i) {
    if (!tasks[i].name.empty()) continue;
    tasks[i].name = tasks[i].prefix + stem;
    if (tasks.size() > 1) tasks[i].name += fmt::format("{:02x}", i);
  }
}

bool are_valid(const Headers& headers) {
  size_t bytes = 0;
  for (const auto& [name, value] : headers) {
    if (name.empty() || !is_utf8(name) || !is_utf8(value)) return false;
    bytes += name.size() + value.size();
  }
  return bytes <= limits::kTaskHeadersBytesMax;
}

// The hook's headers must never fail an enqueue.
void add_headers(const Headers& own, const Headers& supplied, v1::NewTask& task) {
  Headers all = own;
  all.insert(supplied.begin(), supplied.end());
  for (const auto& [name, value] : are_valid(all) ? all : own) {
    v1::Header& header = *task.add_headers();
    header.set_name(name);
    header.set_value(value);
  }
}

v1::SessionRequest enqueue_request(const std::string& queue, const std::vector<NewTask>& tasks,
                                   const EnqueueOptions& options, const Headers& supplied_headers) {
  v1::SessionRequest request;
  const bool awaits = std::ranges::any_of(tasks, [](const NewTask& task) { return !task.after.empty(); });
  v1::EnqueueMany& many = awaits ? *request.mutable_enqueue_after() : *request.mutable_enqueue_many();
  many.set_queue(queue);
  many.set_if_absent(options.if_absent);
  many.set_unique_for_ms(wire_time(options.unique_for));
  for (const NewTask& task : tasks) {
    v1::NewTask& added = *many.add_tasks();
    added.set_task(task.name);
    added.set_payload(task.value);
    added.set_delay_ms(wire_time(task.delay));
    add_headers(task.headers, supplied_headers, added);
    for (const Awaited& each : task.after) {
      v1::Awaited& awaited = *added.mutable_after()->add_awaited();
      awaited.set_name(each.name);
      awaited.set_count(each.count);
      added.mutable_after()->set_runs_after_failures(task.after_failures);
    }
  }
  const auto add_guard = [&](const std::string& key) -> v1::KeyGuard& {
    v1::KeyGuard& guard = *many.add_guards();
    guard.set_key(key);
    return guard;
  };
  for (const Guard& guard : options.when) add_guard(guard.key).set_create_revision(guard.create_revision);
  if (const Task* const task = options.while_running) {
    add_guard(owner_key(task->queue, task->name)).set_create_revision(task->token);
    add_guard(fmt::format("{}/{}", task->queue, task->name)).set_mod_revision_below(task->token);
  }
  return request;
}

// A request that a server cannot parse would break the stream of all sessions, again and again.
std::expected<void, Error> check_sendable(const std::string& queue, const std::vector<NewTask>& tasks) {
  size_t bytes = 0;
  bool is_text = is_utf8(queue);
  for (const NewTask& task : tasks) {
    bytes += task.value.size();
    is_text = is_text && is_utf8(task.name) &&
              std::ranges::all_of(task.after, [](const Awaited& awaited) { return is_utf8(awaited.name); });
    if (are_valid(task.headers)) continue;
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidRequest,
                                 "a task's headers must have names, be valid UTF-8, and have at most 2 KiB together"});
  }
  if (!is_text)
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidRequest, "names must be valid UTF-8"});
  if (tasks.size() > 1 && (tasks.size() > limits::kTasksPerEnqueueMax || bytes > limits::kEnqueueBytesMax)) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidRequest,
                                 fmt::format("one call enqueues at most {} tasks, with at most {} MiB of values",
                                             limits::kTasksPerEnqueueMax, limits::kEnqueueBytesMax >> 20)});
  }
  return {};
}

EnqueueResult result_of(v1::EnqueueResult result) {
  if (result == v1::ENQUEUED) return EnqueueResult::kEnqueued;
  return result == v1::RECENTLY_DONE ? EnqueueResult::kRecentlyDone : EnqueueResult::kAlreadyThere;
}

}  // namespace

std::expected<void, Error> Client::put_task(const std::string& queue, const std::string& task, const std::string& value,
                                            std::chrono::milliseconds delay) {
  if (task.empty()) return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidRequest, "a task needs a name"});
  const auto enqueued = enqueue(queue, {{.name = task, .value = value, .delay = delay}});
  if (!enqueued) return std::unexpected(enqueued.error());
  return {};
}

std::expected<std::vector<Enqueued>, Error> Client::enqueue(const std::string& queue, std::vector<NewTask> tasks,
                                                            const EnqueueOptions& options) {
  std::vector<Enqueued> out;
  if (tasks.empty()) return out;
  name_unnamed(tasks);
  if (auto sendable = check_sendable(queue, tasks); !sendable) return std::unexpected(sendable.error());
  const std::string description = fmt::format("puts {}/{}", queue, tasks.front().name);
  const auto session = open_session({.ttl = kEnqueueSessionTtl, .description = describe_own_session(description)});
  if (!session) return std::unexpected(session.error());
  v1::SessionRequest operation = enqueue_request(queue, tasks, options, task_headers_ ? task_headers_() : Headers());
  const auto ended = io_->post_and_wait<OperationEnded>([id = session->handle_->id, request = std::move(operation)](
                                                            Io& io, Promise<OperationEnded> promise) mutable {
    io.sessions().submit(
        id, [&](SessionCore& core, Instant now) { return core.submit_queue_request(now, std::move(request)); },
        [promise = std::move(promise)](OperationEnded&& outcome) mutable { promise.set_value(std::move(outcome)); });
  });
  if (!ended) return std::unexpected(ended.error());
  if (ended->outcome != Outcome::kDone) return std::unexpected(error_of(*ended));
  for (size_t i = 0; i < tasks.size(); ++i) {
    out.push_back({.name = std::move(tasks[i].name),
                   .result = result_of(i < ended->enqueue_results.size() ? ended->enqueue_results[i] : v1::ENQUEUED)});
  }
  return out;
}

}  // namespace conclave::client
