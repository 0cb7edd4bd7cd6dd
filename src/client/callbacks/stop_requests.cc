#include "client/callbacks/stop_requests.h"

#include <algorithm>
#include <chrono>
#include <system_error>
#include <thread>
#include <utility>

namespace conclave::client {
namespace {

const StopRequests*& requests_of_this_thread() {
  thread_local const StopRequests* requests = nullptr;
  return requests;
}

}  // namespace

void StopRequests::request(std::stop_source source) {
  if (source.stop_requested()) return;
  std::unique_lock lock(mutex_);
  waiting_.push_back(std::move(source));
  start_thread_if_needed();
  if (threads_ > 0) return;
  // The system has no thread left. Telling the holder matters more than that its stop callbacks might block.
  ++threads_;
  lock.unlock();
  run();
}

// Needs the mutex.
void StopRequests::start_thread_if_needed() {
  if (waiting_.empty() || threads_ > running_.size()) return;
  try {
    std::thread([self = shared_from_this()] {
      requests_of_this_thread() = self.get();
      self->run();
    }).detach();
    ++threads_;
  } catch (const std::system_error&) {
    return;  // The next thread that becomes free takes the request.
  }
}

void StopRequests::run() {
  std::unique_lock lock(mutex_);
  while (!waiting_.empty()) {
    const auto source = running_.insert(running_.end(), std::move(waiting_.front()));
    waiting_.pop_front();
    start_thread_if_needed();
    lock.unlock();
    source->request_stop();
    lock.lock();
    running_.erase(source);
  }
  --threads_;
  changed_.notify_all();
}

void StopRequests::wait_until_fired() {
  std::unique_lock lock(mutex_);
  // Nothing signals the moment between the firing of a token and its first callback.
  while (!waiting_.empty() || !std::ranges::all_of(running_, &std::stop_source::stop_requested))
    changed_.wait_for(lock, std::chrono::milliseconds(1));
}

void StopRequests::wait_until_idle() {
  std::unique_lock lock(mutex_);
  changed_.wait(lock, [this] { return threads_ == 0; });
}

bool StopRequests::is_current() const {
  return requests_of_this_thread() == this;
}

}  // namespace conclave::client
