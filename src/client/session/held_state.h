// HeldState is the state that a Hold, Term or Membership shares with the client's thread: its claims, and whether they
// are still held. It is thread-safe unless noted otherwise.
#pragma once

#include <atomic>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "client/core/session_core.h"
#include "client/session/session_view.h"
#include "client/transport/promise.h"

namespace conclave::client {

class Io;

class HeldState : public std::enable_shared_from_this<HeldState> {
 public:
  enum class Kind : uint8_t { kLock, kTerm, kMember };
  struct Options {
    Kind kind = Kind::kLock;
    bool reentrant = false;
    bool stop_in_jeopardy = false;
    std::chrono::milliseconds release_timeout{};
    std::function<void(HeldEnd)> on_end;
  };

  HeldState(std::shared_ptr<Io> io, int64_t session, std::shared_ptr<SessionView> view, std::vector<HeldClaim> claims,
            Options options);
  HeldState(const HeldState&) = delete;
  HeldState& operator=(const HeldState&) = delete;
  ~HeldState();

  [[nodiscard]] const std::vector<HeldClaim>& claims() const { return claims_; }
  [[nodiscard]] const Options& options() const { return options_; }
  [[nodiscard]] int64_t session() const { return session_; }
  [[nodiscard]] SessionView& view() const { return *view_; }
  [[nodiscard]] Io& io() const { return *io_; }
  [[nodiscard]] std::stop_token stop_token() const { return stop_source_.get_token(); }

  [[nodiscard]] bool is_held() const;
  [[nodiscard]] bool is_over() const { return has_ended_.load(std::memory_order_acquire); }
  [[nodiscard]] std::expected<void, Error> wait_held(std::chrono::milliseconds at_most) const;
  // Returns the error that explains why the claims are no longer held.
  [[nodiscard]] Error loss_error() const;

  void run(std::move_only_function<void(std::stop_token)> body);
  // Requests a stop, waits for the body of run(), releases the claims and waits for the outcome. A reentrant lock is
  // released only by its last holder. Repeated calls return the same result.
  [[nodiscard]] HeldEnd end();
  // A term as leader does not count as held while its transfer is pending. It is held again if the transfer is refused.
  void set_transfer_pending(bool offered) { transfer_pending_.store(offered, std::memory_order_release); }
  // Adds a reentrant holder. Returns false if the lock is lost or being released.
  [[nodiscard]] bool add_holder();

  // ---- Only on the client's thread ----
  enum class EndCause : uint8_t {
    kLost,
    kClosed,    // the application closed the session
    kResigned,  // the term was transferred
  };
  // Marks the claims as no longer held.
  void lose(EndCause how, std::string reason, std::string message);
  void on_jeopardy();

 private:
  using ReleaseCallback = std::move_only_function<void(HeldEnd)>;
  [[nodiscard]] HeldEnd outcome_after_loss() const;
  void release(ReleaseCallback on_released);
  void release_on_client_thread(ReleaseCallback on_released);

  const std::shared_ptr<Io> io_;
  const int64_t session_;
  const std::shared_ptr<SessionView> view_;
  const std::vector<HeldClaim> claims_;
  const Options options_;
  std::stop_source stop_source_;

  std::atomic<bool> has_ended_{false};
  std::atomic<bool> transfer_pending_{false};

  mutable std::mutex mutex_;
  size_t holder_count_ = 1;               // the number of reentrant holders; guarded by mutex_
  bool was_lost_ = false;                 // ended by lose() rather than end(); guarded by mutex_
  EndCause end_cause_ = EndCause::kLost;  // guarded by the mutex
  Error loss_error_;                      // guarded by the mutex
  bool is_ending_ = false;                // guarded by the mutex
  std::optional<HeldEnd> end_result_;     // guarded by the mutex
  std::condition_variable result_ready_;  // signalled when end_result_ is set
  // The thread that runs the function passed to run(); guarded by mutex_. The client's thread must not block, so if
  // that function is still running, the release is left to body_thread_.
  std::thread body_thread_;
  bool is_body_running_ = false;
  bool release_after_body_ = false;
};

}  // namespace conclave::client
