// The types for locks. See Session::lock().
#pragma once

#include "conclave/held.h"

namespace conclave::client {

struct LockOptions {
  // How long to wait for other holders. Zero waits until the lock is granted or cancelled. However short it is, the
  // cluster has the client's request timeout to say whether the lock is free.
  std::chrono::milliseconds timeout{0};
  // Cancels the wait. The call then fails with kCancelled, unless it has already completed.
  std::stop_token cancel{};
  // If the holder's session expires, the lock stays unavailable for this long. The maximum is 60 s.
  std::chrono::milliseconds lock_delay{0};
  // Tells operators why the lock is held, in at most 256 bytes.
  std::string note{};
  // Allows acquiring several names while the session has other claims, which can deadlock.
  bool while_holding = false;
  // Lets a session that holds a single lock reentrantly acquire it again; the last Hold releases it. Without this
  // option, a second lock() call waits until the first Hold is released.
  bool reentrant = false;
  // Fires the stop token as soon as jeopardy begins. Turn this off only for work that pauses in an outage, by calling
  // wait_held() before each step: its token may fire long after another client has got the lock.
  bool stop_in_jeopardy = true;
  // How long a release waits for the server before it reports kUnknown.
  std::chrono::milliseconds release_timeout{5000};
  // Receives the outcome of a release by the destructor or an assignment.
  std::function<void(HeldEnd)> on_end{};
  // The most sessions that may hold the lock together, including this one: 1 is exclusive, up to 1,000 is a semaphore,
  // and kShared is unlimited. A session takes one slot at most; threads that share a session need `reentrant`.
  uint32_t at_once = 1;
};
inline constexpr uint32_t kShared = UINT32_MAX;

// One or more held locks. It is move-only. Its destructor fires the stop token, waits for the body of run(), and
// releases the locks.
class [[nodiscard]] Hold : public Held {
 public:
  Hold(Hold&& other) noexcept = default;
  Hold& operator=(Hold&& other) noexcept = default;
  // Releases. Blocks until the body of run() has returned, then for up to `release_timeout`. Move assignment does too.
  ~Hold() = default;
  // Releases the locks now and returns the outcome. Later calls return the same outcome.
  [[nodiscard]] HeldEnd release() { return end(); }

 private:
  friend class Session;
  using Held::Held;
};

}  // namespace conclave::client
