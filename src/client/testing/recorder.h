// Helpers for tests that wait, with a timeout, for callbacks on another thread.
#pragma once

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <stop_token>
#include <thread>
#include <utility>
#include <vector>

#include "conclave/clock.h"

namespace conclave::client {

// This is far longer than any passing test needs.
inline constexpr auto kWaitTimeout = std::chrono::seconds(20);

// Records values from callbacks, and lets the test wait for them.
template <class T>
class Recorder {
 public:
  void add(T value) {
    const std::lock_guard lock(mutex_);
    values_.push_back(std::move(value));
    value_added_.notify_all();
  }
  [[nodiscard]] bool wait(const std::function<bool(const std::vector<T>&)>& enough) {
    std::unique_lock lock(mutex_);
    return value_added_.wait_for(lock, kWaitTimeout, [&] { return enough(values_); });
  }
  [[nodiscard]] bool wait_for(const T& value) {
    return wait([&](const std::vector<T>& all) { return std::ranges::find(all, value) != all.end(); });
  }
  [[nodiscard]] std::vector<T> all() {
    const std::lock_guard lock(mutex_);
    return values_;
  }

 private:
  std::mutex mutex_;
  std::condition_variable value_added_;
  std::vector<T> values_;
};

// Waits for the token to fire. Returns false on a timeout.
inline bool wait_for_stop(const std::stop_token& token) {
  Recorder<int> told;
  const std::stop_callback callback(token, [&] { told.add(1); });
  return told.wait_for(1);
}

// Waits for the condition to hold. Returns false on a timeout.
inline bool eventually(const std::function<bool()>& condition) {
  const auto end = BootClock::now() + kWaitTimeout;
  while (!condition() && BootClock::now() < end) std::this_thread::yield();
  return condition();
}

}  // namespace conclave::client
