// WorkingSession: what the workers of pools and the consumers of queues have in common: a thread that keeps a session,
// and the next one where that is lost, asks for what is wanted of it, and hands on what it is told. One thing after the
// other.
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

#include "client/io.h"
#include "client/live_sessions.h"
#include "client/promise.h"
#include "client/session_core.h"
#include "client/session_view.h"
#include "conclave/session.h"

namespace conclave::client {

// Host, pid and four letters.
[[nodiscard]] std::string name_of_this_process();

class WorkingSession : public std::enable_shared_from_this<WorkingSession> {
 public:
  struct Options {
    std::chrono::milliseconds ttl{};
    std::string description;
    std::function<void(const std::string& text)> told;  // for people
    std::function<void(const Error& error)> on_error;
  };
  WorkingSession(std::shared_ptr<Io> io, Options options);
  WorkingSession(const WorkingSession&) = delete;
  WorkingSession& operator=(const WorkingSession&) = delete;
  virtual ~WorkingSession() = default;

  // ---- Any thread ----
  // Answers when it has started, or why it never will.
  [[nodiscard]] std::expected<void, Error> begin();
  void end();
  // Until then the session stands, by this clock.
  [[nodiscard]] BootClock::time_point deadline() const;

 protected:
  // ---- Any thread ----
  void do_next(std::move_only_function<void()> what);
  // With the mutex.
  [[nodiscard]] bool is_safe() const { return view_ && view_->now() == State::kSafe; }
  // With the mutex. The thread has ended, with the client for example: nothing follows any more.
  [[nodiscard]] bool has_ended() const { return has_ended_; }

  // ---- The thread's ----
  // A session stands, and what is wanted of it is to be asked for.
  virtual void ask() = 0;
  // What the session is told; of its end the last.
  virtual void take(const SessionEvent& event) = 0;
  // Does the work that is due by the clock, and returns when more will be.
  [[nodiscard]] virtual BootClock::time_point run_timers() { return BootClock::time_point::max(); }
  // An operation of the session, on the client's thread; what came of it, here, if that session stands still.
  using Then = std::move_only_function<void(const OperationEnded& ended)>;
  void operate(LiveSessions::StartOperation operation, Then then);
  void ask_again_later();
  void do_not_ask_again() { ask_at_ = BootClock::time_point::max(); }
  [[nodiscard]] bool is_starting() const { return started_.has_value(); }
  [[nodiscard]] bool is_first_session() const { return sessions_ == 1; }
  void start();
  void fail_to_start(Error error);
  void tell(const std::string& text);

  mutable std::mutex mutex_;
  mutable std::condition_variable changed_;

 private:
  void run();
  void open();
  void on_event(const SessionEvent& event);

  const std::shared_ptr<Io> io_;
  const Options options_;
  std::thread thread_;
  std::deque<std::move_only_function<void()>> next_;  // under the mutex
  std::shared_ptr<SessionView> view_;                 // under the mutex
  bool has_ended_ = false;                            // under the mutex

  // The thread's.
  std::optional<Promise<void>> started_;
  std::optional<Session> session_;
  uint64_t sessions_ = 0;  // had so far
  bool is_over_ = false;
  BootClock::time_point open_at_{};
  BootClock::time_point ask_at_ = BootClock::time_point::max();
  std::string told_;
};

}  // namespace conclave::client
