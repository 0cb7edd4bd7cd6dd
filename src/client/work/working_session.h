// WorkingSession is the base class of pool workers and queue consumers. Its thread keeps a session open, replaces it
// when it is lost, and passes its events to the subclass one at a time. The application's callbacks have another
// thread, so what the worker owns stays current, and its results are sent, whatever they do.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <expected>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "client/callbacks/callback_thread.h"
#include "client/core/session_core.h"
#include "client/session/io.h"
#include "client/session/session_manager.h"
#include "client/session/session_view.h"
#include "client/transport/promise.h"
#include "conclave/session.h"

namespace conclave::client {

// Returns a name made of the host, the pid and four random letters.
[[nodiscard]] std::string name_of_this_process();

class WorkingSession : public std::enable_shared_from_this<WorkingSession> {
 public:
  struct Options {
    std::chrono::milliseconds ttl{};
    std::string description;
    std::function<void(const std::string& text)> on_status;  // receives human-readable status messages
    std::function<void(const Error& error)> on_error;
  };
  WorkingSession(std::shared_ptr<Io> io, Options options);
  WorkingSession(const WorkingSession&) = delete;
  WorkingSession& operator=(const WorkingSession&) = delete;
  virtual ~WorkingSession() = default;

  // ---- Safe to call from any thread ----
  // Starts the thread, and blocks until the worker has registered or failed.
  [[nodiscard]] std::expected<void, Error> begin();
  void end();
  // Returns the time before which the session cannot expire.
  [[nodiscard]] BootClock::time_point deadline() const;

 protected:
  // ---- Safe to call from any thread ----
  void post_to_worker(std::move_only_function<void()> what);
  // Runs a callback of the application. This object outlives it.
  void call_back(CallbackThread::Callback callback) { callbacks_.post(std::move(callback)); }
  // The same for a callback that the application can do without, which is dropped if too many are waiting.
  void call_back_if_room(CallbackThread::Callback callback);
  // The caller must hold the mutex.
  [[nodiscard]] bool is_safe() const { return view_ && view_->now() == State::kSafe; }
  // Returns whether the thread has exited. The caller must hold the mutex.
  [[nodiscard]] bool has_ended() const { return has_ended_; }

  // ---- On the worker's thread ----
  // Sends the serve or consume request. It is called for each new session and for retries.
  virtual void register_worker() = 0;
  // Receives each event of the session.
  virtual void handle_event(const SessionEvent& event) = 0;
  // Runs the timers that are due, and returns when the next one is.
  [[nodiscard]] virtual BootClock::time_point run_timers() { return BootClock::time_point::max(); }
  // Starts an operation on the client's thread, and calls `then` on the worker's thread unless the session was
  // replaced.
  using OutcomeCallback = std::move_only_function<void(const OperationEnded& ended)>;
  void submit(SessionManager::StartOperation operation, OutcomeCallback then);
  [[nodiscard]] Io& io() { return *io_; }
  void retry_registration_later();
  void cancel_registration_retry() { next_register_at_ = BootClock::time_point::max(); }
  [[nodiscard]] bool is_starting() const { return start_promise_.has_value(); }
  void start();
  void stop_with_error(Error error);
  void report_status(const std::string& text);

  mutable std::mutex mutex_;
  mutable std::condition_variable changed_;

 private:
  void run();
  void open();
  void on_event(const SessionEvent& event);

  const std::shared_ptr<Io> io_;
  const Options options_;
  CallbackThread callbacks_;
  std::thread thread_;
  std::deque<std::move_only_function<void()>> posted_work_;  // guarded by the mutex
  std::shared_ptr<SessionView> view_;                        // guarded by the mutex
  bool has_ended_ = false;                                   // guarded by the mutex

  // Only the worker's thread uses the remaining fields.
  std::optional<Promise<void>> start_promise_;
  std::optional<Session> session_;
  // Sessions that have ended because their login was refused. Closing one frees its items, whose work may not have
  // stopped yet, so they stay until the application ends the worker.
  std::vector<Session> refused_sessions_;
  uint64_t session_count_ = 0;  // the number of sessions opened so far
  bool should_stop_ = false;
  BootClock::time_point next_open_at_{};
  BootClock::time_point next_register_at_ = BootClock::time_point::max();
  std::string last_status_;
};

}  // namespace conclave::client
