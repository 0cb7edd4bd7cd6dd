// CallbackThread runs the application's callbacks, one at a time and in the order in which they were posted.
//
// The threads that renew sessions and follow claims never run the application's code, and never wait for it. So a
// callback that blocks or throws can only delay other callbacks. The queue has no limit of its own: each source of
// callbacks limits or merges what it has waiting.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <thread>

namespace conclave::client {

// A source with this many callbacks waiting posts no more of those that it can merge, fetch again or do without.
inline constexpr size_t kWaitingCallbacksMax = 4096;

// It is thread-safe, except that only one thread may call join().
class CallbackThread {
 public:
  using Callback = std::move_only_function<void()>;

  CallbackThread();
  CallbackThread(const CallbackThread&) = delete;
  CallbackThread& operator=(const CallbackThread&) = delete;
  // The thread goes on by itself until it has run the callbacks that are waiting.
  ~CallbackThread();

  // After finish(), the callback is destroyed without running.
  void post(Callback callback);
  // Counts the callback that is running too.
  [[nodiscard]] size_t waiting() const;
  [[nodiscard]] bool is_current() const { return std::this_thread::get_id() == id_; }
  void wait_until_idle() const;
  // Lets the thread end once it has run the callbacks that are waiting.
  void finish();
  // Calls finish() and waits for the thread, so a callback must not call it.
  void join();

 private:
  struct Queue {
    std::mutex mutex;
    std::condition_variable changed;
    std::deque<Callback> callbacks;
    bool is_running = false;
    bool is_finished = false;
  };
  static void run(Queue& queue);

  const std::shared_ptr<Queue> queue_ = std::make_shared<Queue>();
  std::thread thread_;
  const std::thread::id id_;
};

}  // namespace conclave::client
