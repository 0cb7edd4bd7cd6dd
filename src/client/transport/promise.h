// Promise passes one result from the client's thread to a waiting thread. If it is destroyed without a result, the
// waiter gets CLIENT_CLOSED. OnceCallback does the same for a caller that does not wait.
#pragma once

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "conclave/error.h"

namespace conclave::client {

[[nodiscard]] inline Error client_closed() {
  return {ErrorKind::kOutcomeUnknown, reason::kClientClosed, "the client was closed while the operation was pending"};
}

template <class T>
class Promise {
  using Value = std::expected<T, Error>;
  struct SharedState {
    std::mutex mutex;
    std::condition_variable ready;
    std::optional<Value> value;
  };

 public:
  Promise() : shared_(std::make_shared<SharedState>()) {}
  Promise(Promise&& other) noexcept = default;
  Promise& operator=(Promise&& other) noexcept = delete;
  Promise(const Promise&) = delete;
  Promise& operator=(const Promise&) = delete;
  ~Promise() {
    if (shared_) set_value(std::unexpected(client_closed()));
  }

  // The receiving end. Obtain it before moving the promise to another thread.
  class Future {
   public:
    [[nodiscard]] Value wait() {
      std::unique_lock lock(shared_->mutex);
      shared_->ready.wait(lock, [this] { return shared_->value.has_value(); });
      return std::move(*shared_->value);
    }

   private:
    friend class Promise;
    explicit Future(std::shared_ptr<SharedState> shared) : shared_(std::move(shared)) {}
    std::shared_ptr<SharedState> shared_;
  };
  [[nodiscard]] Future get_future() const { return Future(shared_); }
  void set_value(Value value) {
    const std::shared_ptr<SharedState> shared = std::move(shared_);
    const std::lock_guard lock(shared->mutex);
    shared->value.emplace(std::move(value));
    shared->ready.notify_one();
  }

 private:
  std::shared_ptr<SharedState> shared_;
};

// Ensures that a callback is called exactly once. If it is destroyed first, it reports that the client was closed.
template <class Value>
class OnceCallback {
 public:
  using Done = std::move_only_function<void(std::expected<Value, Error>)>;
  explicit OnceCallback(Done done) : done_(std::move(done)) {}
  OnceCallback(OnceCallback&& other) noexcept : done_(std::exchange(other.done_, nullptr)) {}
  OnceCallback& operator=(OnceCallback&& other) noexcept = delete;
  OnceCallback(const OnceCallback&) = delete;
  OnceCallback& operator=(const OnceCallback&) = delete;
  ~OnceCallback() {
    if (done_) done_(std::unexpected(client_closed()));
  }
  void operator()(std::expected<Value, Error> value) {
    if (auto done = std::exchange(done_, nullptr)) done(std::move(value));
  }

 private:
  Done done_;
};

}  // namespace conclave::client
