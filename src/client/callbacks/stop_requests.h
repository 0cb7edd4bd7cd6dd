// StopRequests fires the stop tokens of claims that are lost.
//
// std::stop_source::request_stop() runs the application's stop callbacks, which may block. So it runs on threads of its
// own, and whenever all of those are inside a callback, another one starts. A thread ends when nothing is left to do.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <deque>
#include <list>
#include <memory>
#include <mutex>
#include <stop_token>

namespace conclave::client {

// It is thread-safe, and must be owned by a shared_ptr.
class StopRequests : public std::enable_shared_from_this<StopRequests> {
 public:
  void request(std::stop_source source);
  // Waits until the tokens of all requests have fired, but not for their stop callbacks.
  void wait_until_fired();
  // Waits for the stop callbacks too, so one of them must not call it.
  void wait_until_idle();
  // Returns whether the calling thread is one that runs stop callbacks.
  [[nodiscard]] bool is_current() const;

 private:
  void start_thread_if_needed();
  void run();

  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::stop_source> waiting_;
  std::list<std::stop_source> running_;
  size_t threads_ = 0;
};

}  // namespace conclave::client
