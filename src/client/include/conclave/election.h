// The types for leader election. See Session::campaign(), Client::elect() and Session::observe().
#pragma once

#include <functional>

#include "conclave/held.h"

namespace conclave::client {

struct CampaignOptions {
  // The candidate with the highest priority is elected. Ties go to the earliest candidate.
  int32_t priority = 0;
  std::chrono::milliseconds timeout{0};  // zero waits until elected or cancelled
  std::stop_token cancel{};
  bool stop_in_jeopardy = true;  // as in LockOptions
  std::chrono::milliseconds release_timeout{5000};
  std::function<void(HeldEnd)> on_end{};
};

// A term as leader. It is move-only, and resigns when it is destroyed.
class [[nodiscard]] Term : public Held {
 public:
  Term(Term&& other) noexcept = default;
  Term& operator=(Term&& other) noexcept = default;
  // Resigns. Blocks until the body of run() has returned, then for up to `release_timeout`. Move assignment does too.
  ~Term() = default;
  // Publishes a new value to the observers.
  [[nodiscard]] std::expected<void, Error> proclaim(std::string value);
  [[nodiscard]] HeldEnd resign() { return end(); }
  // Resigns in favour of the candidate with session id `to`. If this fails with kRejected (FOREIGN_WAITERS,
  // NO_CANDIDATE), the term continues. If the outcome is unknown, the term ends, and any candidate may be next.
  // Stop acting as the leader before the call, because the successor may begin before it returns.
  [[nodiscard]] std::expected<void, Error> transfer(int64_t to);

 private:
  friend class Session;
  using Held::Held;
};

struct Candidate {
  int64_t session = 0;
  std::string description{};  // the session's description
  int32_t priority = 0;
  std::string value{};  // set by describe_election(), but not for observers
};

struct ObserveOptions {
  bool candidates = false;  // also report the waiting candidates
  // Called on the callback thread when the server refuses the observation: for lack of permission, for an invalid name,
  // or because the client observes too many elections. Nothing is seen afterwards.
  std::function<void(const Error& error)> on_error{};
};

struct Leader {
  std::string name{};
  int64_t token = 0;  // zero if there is no leader
  std::string value{};
  // The leader's session id, or its lease if it is an etcd client.
  int64_t lease = 0;
  int64_t revision = 0;  // the revision of the value, or at which the vacancy was seen
  bool skipped = false;  // Other leaders may have been missed since the last notification.
  // The first 32 candidates in election order, and the total number of candidates. Both fields are filled in only if
  // ObserveOptions::candidates is set.
  std::vector<Candidate> candidates{};
  int64_t waiting = 0;
};

// Reports an election's current and future leaders and vacancies until it is destroyed. It is move-only.
class [[nodiscard]] Observation {
 public:
  class State;
  explicit Observation(std::shared_ptr<State> state);
  Observation(Observation&& other) noexcept;
  Observation& operator=(Observation&& other) noexcept = delete;
  Observation(const Observation&) = delete;
  Observation& operator=(const Observation&) = delete;
  // Waits for a callback that is running, unless it is called from that callback. No callback begins afterwards.
  ~Observation();

 private:
  std::shared_ptr<State> state_;
};

// What Client::elect() does after a term.
enum class Next : uint8_t {
  kCampaignAgain,
  kEnd,
};

}  // namespace conclave::client
