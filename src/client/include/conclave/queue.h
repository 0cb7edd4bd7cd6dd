// Queues: tasks that are each done once. A task is a key that anybody puts, directly below the queue's name:
// client.kv().put("emails/8f3a", "...").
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
  int64_t token = 0;  // grows with each worker that is given the task: what fences the writes of earlier ones
  std::string value{};
  bool is_large = false;  // the value has more than 64 KiB, and is to be read
  uint32_t attempts = 0;  // that failed before
};

struct ConsumerOptions {
  std::string name{};  // for people; empty: host, pid and four letters
  uint32_t capacity = 1;
  // How long tasks stay with a worker that is gone without a word. One that lives keeps its tasks for as long as it
  // takes.
  std::chrono::milliseconds ttl{10'000};
  // On a thread of the consumer's own: there is something to take, or some tasks were lost.
  std::function<void()> changed{};
  // For people: what it waits for.
  std::function<void(const std::string& text)> told{};
  // Called when the consumer ends after a successful start because the cluster refuses its user. It owns nothing by
  // then.
  std::function<void(const Error& error)> on_error{};
  // A task that has not ended this long after it arrived counts as failed, and owns() turns false. The thread that took
  // it is not interrupted, so its writes need the token. A task that nobody took is given back. Zero means no limit.
  std::chrono::milliseconds run_max{0};
};

// Takes tasks for as long as it lives, with sessions of its own: where one is lost, with the next. At its end others
// get what it has; stop() first to end that. Move-only; any thread may ask.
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
  // The next task. Nothing: there was none in that time, stop() was called, or the client is closed.
  [[nodiscard]] std::optional<Task> take(std::chrono::milliseconds timeout = std::chrono::hours(24) * 3650);
  // Whether it may be worked on now, by the clock at this call: otherwise another worker may have it.
  [[nodiscard]] bool owns(const Task& task) const;
  // Until then the session stands, by this clock.
  [[nodiscard]] BootClock::time_point deadline() const;
  // Those taken, and those that are to be.
  [[nodiscard]] size_t tasks() const;

  // It is over, and gone from its queue. kRejected (NOT_OWNER): it is another worker's, or was done by a transaction.
  [[nodiscard]] std::expected<void, Error> done(const Task& task);
  // It is tried again later, by whoever has time: after a second, and twice as long each time, or after that time. The
  // tenth time it goes to the queue QUEUE.dead.
  [[nodiscard]] std::expected<void, Error> failed(const Task& task, const std::string& error,
                                                  std::optional<std::chrono::milliseconds> retry_after = {});
  // It was not tried.
  [[nodiscard]] std::expected<void, Error> give_back(const Task& task);
  // Is given nothing more, and gives back what nobody took. False: some that were taken have not ended after that time.
  [[nodiscard]] bool stop(std::chrono::milliseconds timeout);

 private:
  friend class Client;
  explicit Consumer(std::shared_ptr<State> state);
  std::shared_ptr<State> state_;
};

// ---- For operators ----

struct TaskDescription {
  std::string name{};
  std::string state{};   // as queue.proto has it: WAITING, RUNNING, LATER
  std::string worker{};  // of one that runs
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
  std::chrono::milliseconds oldest{0};     // for how long the oldest task waits
  std::optional<TaskDescription> longest;  // of those that run
};

}  // namespace conclave::client
