// A queue hands each task to one consumer at a time, until it is done. A task is an ordinary key directly under the
// queue's name: client.kv().put("emails/8f3a", "...").
//
//   auto consumer = client.consume({"emails"}, {.capacity = 4});
//   while (auto task = consumer->take()) {
//     if (send(task->value)) {
//       (void)consumer->done(*task);
//     } else {
//       (void)consumer->failed(*task, "no such address");
//     }
//   }
#pragma once

#include <chrono>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "conclave/error.h"
#include "conclave/held.h"

namespace conclave::client {

struct Task {
  std::string queue{};
  std::string name{};
  int64_t token = 0;  // the fencing token, which grows each time the task is handed out
  std::string value{};
  bool is_large = false;  // The value exceeds 64 KiB and must be read separately.
  uint32_t attempts = 0;  // the number of earlier failed attempts
};

struct ConsumerOptions {
  std::string name{};  // shown to operators; defaults to the host, the pid and four random letters
  uint32_t capacity = 1;
  // How long a crashed or unreachable consumer keeps its tasks. This does not limit a live consumer.
  std::chrono::milliseconds ttl{10'000};
  // Called on the consumer's own thread when tasks have arrived or were lost.
  std::function<void()> changed{};
  // Receives human-readable status messages, such as why the consumer is waiting.
  std::function<void(const std::string& text)> told{};
  // Called if access control refuses the user after a successful start, which ends the consumer. The consumer owns no
  // task by then.
  std::function<void(const Error& error)> on_error{};
  // A task that has not ended this long after it arrived counts as failed, and owns() turns false. The thread that took
  // it is not interrupted, so its writes need the token. A task that nobody took is given back. Zero means no limit.
  std::chrono::milliseconds run_max{0};
  // Called on the consumer's own thread when its session has ended. Other consumers may have its tasks already.
  std::function<void()> on_session_lost{};
};

// Receives tasks until it is destroyed, opening a new session whenever one is lost. Destroying it passes its tasks to
// other consumers, so call stop() first to finish them. It is move-only and thread-safe.
class [[nodiscard]] Consumer {
 public:
  class State;
  Consumer(Consumer&& other) noexcept;
  Consumer& operator=(Consumer&& other) noexcept = delete;
  Consumer(const Consumer&) = delete;
  Consumer& operator=(const Consumer&) = delete;
  // Waits for pending callbacks and for attempts to open a session, and then closes the session. Each attempt, and
  // the closing, blocks for the client's `request_timeout` at most.
  ~Consumer();

  [[nodiscard]] const std::string& name() const;
  // Returns the next task, or nullopt after a timeout, after stop(), or if the client is closed.
  [[nodiscard]] std::optional<Task> take(std::chrono::milliseconds timeout = std::chrono::hours(24) * 3650);
  // Returns whether the task is safe to work on now. If not, another consumer may have it.
  [[nodiscard]] bool owns(const Task& task) const;
  // Returns the time before which the session cannot expire.
  [[nodiscard]] BootClock::time_point deadline() const;
  // Returns the number of assigned tasks, including those not taken yet.
  [[nodiscard]] size_t tasks() const;

  // Completes the task and removes it from its queue. Fails with NOT_OWNER if it was reassigned, or already completed
  // by a transaction.
  [[nodiscard]] std::expected<void, Error> done(const Task& task);
  // Schedules a retry after `retry_after`, or by default after a backoff that starts at one second and doubles. The
  // tenth failure moves the task to the queue QUEUE.dead.
  [[nodiscard]] std::expected<void, Error> failed(const Task& task, const std::string& error,
                                                  std::optional<std::chrono::milliseconds> retry_after = {});
  // Returns the task to its queue without counting an attempt.
  [[nodiscard]] std::expected<void, Error> give_back(const Task& task);
  // These overloads do not block. `ended` is called once with the outcome, on any thread, and must not block either.
  using EndCallback = std::move_only_function<void(std::expected<void, Error>)>;
  void done(const Task& task, EndCallback ended);
  void failed(const Task& task, const std::string& error, std::optional<std::chrono::milliseconds> retry_after,
              EndCallback ended);
  void give_back(const Task& task, EndCallback ended);
  // Stops accepting tasks and gives back those not taken yet. Returns false if some taken tasks are unfinished after
  // `timeout`.
  [[nodiscard]] bool stop(std::chrono::milliseconds timeout);

 private:
  friend class Client;
  explicit Consumer(std::shared_ptr<State> state);
  std::shared_ptr<State> state_;
};

// ---- For operators ----

struct TaskDescription {
  std::string name{};
  std::string state{};   // WAITING, RUNNING or LATER (queue.proto)
  std::string worker{};  // set while the task is running
  int64_t token = 0;
  int64_t session = 0;
  std::chrono::milliseconds runs_for{0};
  uint32_t attempts = 0;
  std::string error{};
};
struct QueueDescription {
  std::string name{};
  int64_t waiting = 0;
  int64_t running = 0;
  int64_t later = 0;
  int64_t dead = 0;
  int64_t workers = 0;
  std::chrono::milliseconds oldest{0};     // how long the oldest waiting task has waited
  std::optional<TaskDescription> longest;  // the task that has been running the longest
};

}  // namespace conclave::client
