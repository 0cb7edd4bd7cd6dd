// Counts the attempts that each consumer of one queue has failed in a row (work/failure_streak.h), and says which
// tasks it may still get. A consumer is restricted only while another has no such streak, so a queue in which all fail
// goes on as if none did.
//
// After five failures, a consumer is *set aside*: it gets fresh tasks, but only one retry every few seconds as a probe.
// That alone would not save a task. Probes use up its attempts while the healthy workers are busy, and a second bad
// worker then takes the last one. So the last third of the attempts are *late*: no probe uses them, and neither does a
// consumer that has just failed twice.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "base/time.h"
#include "base/types.h"
#include "coordination/queue/backlog.h"
#include "coordination/work/failure_streak.h"
#include "coordination/work/queue_records.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

[[nodiscard]] Backlog::Kind kind_of_task(const TaskRecord& record, uint32_t attempts_max);

class ConsumerFailures {
 public:
  // Sessions can share a worker's name, so each has a streak of its own. It begins with that of the name, because a
  // restart mends few workers.
  void on_new_consumer(const keyspace::View& view, LeaseId lease, std::string_view worker);
  void on_failure(const keyspace::View& view, LeaseId lease, std::string_view worker, const std::string& task);
  // The end of a session is one failure, however many tasks it had.
  void on_crash(LeaseId lease, std::string_view worker, const std::string& task);
  // `consumers` are all those of the queue.
  void on_success(LeaseId lease, std::string_view worker, const std::set<LeaseId>& consumers);
  // A healthy worker that leaves may only be restarting. For a while, those that it kept aside must not use up the
  // attempts of all tasks that wait for it.
  void on_consumer_leaving(Instant now, LeaseId lease, const std::set<LeaseId>& consumers);
  [[nodiscard]] Instant awaits_healthy_worker_until() const { return awaits_healthy_worker_until_; }
  // Takes over what the leader has recorded. A count of zero says that the consumer is failing no more.
  void set_recorded_streak(LeaseId lease, const FailureStreak& streak);
  // Returns once after failing() may have changed.
  [[nodiscard]] bool take_change() { return std::exchange(has_changed_, false); }

  enum class Trust : uint8_t { kFull, kNoLateRetries, kSetAside };
  // `shortest` is what shortest_among() returns for all consumers of the queue.
  [[nodiscard]] Trust trust_in(LeaseId lease, uint32_t shortest, uint32_t attempts_max) const;
  [[nodiscard]] uint32_t count_of(LeaseId lease) const;
  [[nodiscard]] uint32_t shortest_among(const std::set<LeaseId>& consumers) const;
  // These two are for a consumer that is set aside.
  [[nodiscard]] Instant next_probe_at(LeaseId lease) const { return by_session_.at(lease).next_probe_at; }
  void on_probe(Instant now, LeaseId lease);

  // Returns the sessions whose streaks are long enough to set them aside, even if all others fail too.
  [[nodiscard]] StreaksBySession failing() const;
  [[nodiscard]] StreaksBySession set_aside_among(Instant now, const std::set<LeaseId>& consumers) const;

 private:
  struct Streak : FailureStreak {
    LeaseId lease;                  // the session that failed last
    bool was_crash = false;         // and did so by its end
    uint64_t successes_before = 0;  // those of the whole queue, when the streak began
    Instant next_probe_at = Instant::min();
  };

  void forget_ended_sessions(const keyspace::View& view);

  std::map<LeaseId, Streak> by_session_;
  std::map<std::string, Streak, std::less<>> by_name_;
  Instant awaits_healthy_worker_until_ = Instant::min();
  uint64_t successes_ = 0;
  size_t sessions_after_forgetting_ = 0;
  size_t names_after_forgetting_ = 0;
  bool has_changed_ = false;
};

}  // namespace conclave::coordination
