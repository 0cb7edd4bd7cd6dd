// Mailbox passes work from other threads to the main thread, and wakes it.
#pragma once

#include <functional>
#include <mutex>
#include <utility>
#include <vector>

#include "cli/framework/event_waiter.h"

namespace conclave::cli {

class Mailbox {
 public:
  explicit Mailbox(const EventWaiter& waiter) : waiter_(waiter) {}

  // Safe to call from any thread.
  void post(std::move_only_function<void()> work) {
    {
      const std::lock_guard lock(mutex_);
      posted_.push_back(std::move(work));
    }
    waiter_.notify();
  }

  // Runs the posted work in order, on the calling thread.
  void run_posted() {
    std::vector<std::move_only_function<void()>> posted;
    {
      const std::lock_guard lock(mutex_);
      posted.swap(posted_);
    }
    for (auto& work : posted) work();
  }

 private:
  const EventWaiter& waiter_;
  std::mutex mutex_;
  std::vector<std::move_only_function<void()>> posted_;  // guarded by the mutex
};

}  // namespace conclave::cli
