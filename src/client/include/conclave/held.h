// Held is the common interface of a lock (Hold) and a term as leader (Term). If it covers several names, losing one of
// them loses all.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "conclave/clock.h"
#include "conclave/error.h"

namespace conclave::client {

// A transaction condition that is true only while a claim exists: `key` must have this create revision. The cluster
// checks it when it applies the transaction, so it is safe however long this process was paused.
struct Guard {
  std::string key{};
  int64_t create_revision = 0;
  // A serialised etcdserverpb.Compare, for programs that build transactions of their own.
  [[nodiscard]] std::string compare() const;
};

// The outcome of a release.
enum class HeldEnd : uint8_t {
  kReleased,     // The claim was held until the release.
  kAlreadyLost,  // The claim was lost earlier, so others may have written to the resource.
  kUnknown,      // No server responded in time. The release is retried until the session ends.
};
[[nodiscard]] std::string_view to_string(HeldEnd end);

class HeldState;

// Any thread may query a Held. Only one thread should call run() and release it.
class Held {
 public:
  Held(Held&& other) noexcept;
  Held(const Held&) = delete;
  Held& operator=(const Held&) = delete;

  [[nodiscard]] const std::string& name() const;  // the first name, if there are several
  [[nodiscard]] std::vector<std::string> names() const;
  // Returns the fencing token, which is the claim's create revision and grows with each owner. A resource is safe from
  // stale holders if it rejects tokens below the highest it has seen.
  [[nodiscard]] int64_t token() const;  // for the first name
  // Returns the token for one of the names, or zero for any other name.
  [[nodiscard]] int64_t token(std::string_view name) const;

  // Returns whether the claim is neither released nor lost, and the session's deadline has not passed. The result can
  // be outdated immediately, because the process may be paused right after the call.
  [[nodiscard]] bool is_held() const;
  // Returns the time before which the session cannot expire, though an operator can still kill it. Each renewal extends
  // it.
  [[nodiscard]] BootClock::time_point deadline() const;
  // Waits up to `at_most` while the session is in jeopardy. Fails with kLost if the claim is lost, or with kNotApplied
  // (IN_JEOPARDY) if that is still undecided.
  [[nodiscard]] std::expected<void, Error> wait_held(std::chrono::milliseconds at_most) const;
  // The token fires when the session gets into jeopardy or ends, when the claim is lost, or when a release begins.
  // With stop_in_jeopardy turned off, jeopardy fires it only after `jeopardy_max`; is_held() is false meanwhile, but
  // may become true again. It waits for no other callback, so its stop callbacks run on a thread of their own, or on
  // the releasing thread.
  [[nodiscard]] std::stop_token stop_token() const;
  // Returns one guard for each name.
  [[nodiscard]] std::vector<Guard> guards() const;
  [[nodiscard]] Guard guard() const;  // for the first name

  // Runs `body` on a new thread with stop_token(). A release waits until `body` has returned. Call this at most once;
  // `body` must not throw.
  void run(std::move_only_function<void(std::stop_token)> body);

 protected:
  explicit Held(std::shared_ptr<HeldState> state);
  // Releases what this object held before, as the destructor does.
  Held& operator=(Held&& other) noexcept;
  // Releases, and passes the outcome to `on_end` of the options. It blocks until the body of run() has returned, and
  // then for `release_timeout` at most. In a callback it does not block.
  ~Held();
  [[nodiscard]] HeldEnd end();

 private:
  friend class Term;
  void end_and_report();

  std::shared_ptr<HeldState> state_;  // null after a move
  std::optional<HeldEnd> end_;
  std::atomic<bool> let_go_{false};
};

}  // namespace conclave::client
