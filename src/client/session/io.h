// Io owns the client's thread and everything that runs on it: the event loop, the sessions and the unary calls. Other
// threads only post work to it. It hands the application's code to other threads, so that nothing can stop renewals.
#pragma once

#include <memory>
#include <mutex>
#include <set>
#include <thread>
#include <vector>

#include "client/callbacks/callback_thread.h"
#include "client/callbacks/stop_requests.h"
#include "client/session/session_manager.h"
#include "client/transport/promise.h"
#include "client/transport/unary_caller.h"
#include "conclave/group.h"
#include "env/posix/clock.h"
#include "net/endpoint.h"
#include "net/loop/alarm.h"
#include "net/loop/loop.h"

namespace conclave::client {

class WatchStream;

class Io : public std::enable_shared_from_this<Io> {
 public:
  [[nodiscard]] static std::shared_ptr<Io> start(std::vector<net::Endpoint> endpoints, Duration request_timeout);
  Io(const Io&) = delete;
  Io& operator=(const Io&) = delete;
  ~Io();

  // Runs `work` on the client's thread. If the client is closed, `work` is destroyed without running. Safe to call from
  // any thread.
  void post(std::move_only_function<void(Io&)> work);
  // Runs a callback of the application on the callback thread. It finds the stop tokens of earlier losses fired.
  void call_back(CallbackThread::Callback callback);
  // The same for a callback that closing the session must wait for.
  void call_back(std::shared_ptr<SessionView> session, CallbackThread::Callback callback);
  void request_stop(std::stop_source source) { stops_->request(std::move(source)); }
  // Returns whether this is the client's thread or one that runs its callbacks. None of them may wait for a server.
  [[nodiscard]] bool is_own_thread() const {
    return is_loop_thread() || callbacks_.is_current() || stops_->is_current();
  }
  [[nodiscard]] bool is_loop_thread() const { return std::this_thread::get_id() == thread_id_; }
  [[nodiscard]] Duration request_timeout() const { return request_timeout_; }

  // Posts `work` and blocks until it fulfils the promise. It returns an error on the client's own threads.
  template <class T, class Work>
  [[nodiscard]] std::expected<T, Error> post_and_wait(Work work) {
    if (is_own_thread()) return std::unexpected(client_thread_error());
    Promise<T> promise;
    auto answer = promise.get_future();
    post([work = std::move(work), promise = std::move(promise)](Io& io) mutable { work(io, std::move(promise)); });
    auto result = answer.wait();
    stops_->wait_until_fired();
    return result;
  }
  [[nodiscard]] static Error client_thread_error();

  // Fails all pending work and stops the threads. It waits for them, unless it is called on one of them.
  void close();

  // ---- Only on the client's thread ----
  [[nodiscard]] net::Loop& loop() { return loop_; }
  [[nodiscard]] SessionManager& sessions() { return sessions_; }
  [[nodiscard]] UnaryCaller& calls() { return unary_caller_; }
  // Returns the active watches, which are stopped when the client closes.
  [[nodiscard]] std::set<std::shared_ptr<WatchStream>>& watches() { return watches_; }

 private:
  Io(std::vector<net::Endpoint> endpoints, Duration request_timeout, uint64_t seed);
  void turn_end(Instant now);

  const Duration request_timeout_;
  CallbackThread callbacks_;
  const std::shared_ptr<StopRequests> stops_ = std::make_shared<StopRequests>();
  env::PosixClock clock_;
  net::Loop loop_{clock_};
  UnaryCaller unary_caller_;
  SessionManager sessions_;
  std::set<std::shared_ptr<WatchStream>> watches_;
  net::Alarm alarm_;
  std::mutex mutex_;
  bool is_closed_ = false;  // guarded by the mutex
  std::thread thread_;
  std::thread::id thread_id_;  // set before the object is shared
};

}  // namespace conclave::client
