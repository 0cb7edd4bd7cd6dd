// The rule for the failing workers of one pool or queue.
//
// 1. Every failure of a task costs it an attempt. Evidence against a worker decides only where and when work goes.
// 2. A worker is *set aside* after three failures in a row, if there is a reason to think that others do better: an
//    active worker of another name has fewer, or one has succeeded or left without failures since the first, and at
//    most ten minutes before the latest.
// 3. After each failure it *rests* for a quarter of the time for which it has been failing. Meanwhile it gets only
//    fresh work that nobody else has room for.
// 4. Once rested, it is an equal for fresh tasks and the last choice for failed work. A *probe* comes ten rests after
//    its latest failure or probe: in a queue a task's last retry, and in a pool an item for which others have room.
// 5. One success clears it. In a queue, twenty rests without a failure make it ordinary until the next one.
//
// Every server counts from the entries that it applies. The counts only steer work, and no rule of safety depends on
// them.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "base/time.h"
#include "base/types.h"
#include "coordination/work/failure_streak.h"

namespace conclave::coordination {

class WorkerFailures {
 public:
  // Sessions can share a name, so each registered one has a streak of its own. The others use that of their name.
  struct Who {
    LeaseId lease;
    const std::string& name;
  };

  // ---- Counting ----
  // A new session begins with the streak of its name, because a restart mends few workers.
  void set_worker(Instant now, Who who, bool is_active);
  void remove_worker(Instant now, LeaseId lease);
  void on_failure(Instant now, Who who, const std::string& work);
  // The end of a session is one failure, however much work it had.
  void on_crash(Instant now, Who who, const std::string& work);
  void on_success(Instant at, Who who);
  // Keeps the name's next session from inheriting a streak, unless that ended with a crash.
  void forgive_orderly_restart(const std::string& name);
  void forgive_all();
  // Takes over what the leader has recorded. A count of zero says that the worker is failing no more.
  void set_recorded_streak(Instant now, LeaseId lease, const FailureStreak& recorded);

  // ---- Deciding ----
  [[nodiscard]] uint32_t count_of(Who who) const { return streak_of(who).count; }
  [[nodiscard]] bool is_set_aside(Who who) const;
  // For queues, in which the evidence lapses.
  [[nodiscard]] bool is_set_aside(Instant now, Who who) const { return is_set_aside(who) && now < lapses_at(who); }
  [[nodiscard]] Instant lapses_at(Who who) const;
  // These three are for a registered worker that is set aside.
  [[nodiscard]] Instant rested_at(LeaseId lease) const;
  [[nodiscard]] Instant next_probe_at(LeaseId lease) const;
  void on_probe(Instant now, LeaseId lease);

  // ---- Reporting ----
  // These two return the registered sessions with three failures or more, whether they are set aside or not.
  [[nodiscard]] const std::set<LeaseId>& failing() const { return failing_; }
  [[nodiscard]] StreaksBySession failing_streaks() const;
  [[nodiscard]] WorkerTroubles workers_set_aside() const;
  // Returns, once, the sessions for which failing() or is_set_aside() may have changed.
  [[nodiscard]] std::set<LeaseId> take_changes() { return std::exchange(changed_, {}); }

 private:
  struct Streak : FailureStreak {
    Instant first_at{};
    Instant last_at{};
    Instant probed_at{};
    LeaseId crashed;  // set if the last failure was the end of this session
    [[nodiscard]] Duration rest() const;
    [[nodiscard]] Streak with_failure(Instant now, const std::string& work) const;
  };
  struct Worker {
    std::string name;
    Streak streak;
    bool is_active = false;
  };

  [[nodiscard]] const Streak& streak_of(Who who) const;
  [[nodiscard]] bool was_another_sound_during(const Streak& streak) const;
  // Changes a worker, and keeps failing_ and sound_names_ in step.
  void update(LeaseId lease, Worker& worker, bool is_active, const Streak& streak);
  void remember(const std::string& name, const Streak& streak);
  void note_sound_worker(Instant at);

  std::map<LeaseId, Worker> workers_;
  std::map<std::string, Streak, std::less<>> by_name_;
  std::set<LeaseId> failing_;
  std::set<std::pair<std::string, LeaseId>> unproven_;      // the sessions without a success, by name
  std::map<std::string, size_t, std::less<>> sound_names_;  // counts the active sessions that are not failing
  Instant sound_at_ = Instant::min();                       // when a worker last succeeded, or left without failures
  std::set<LeaseId> changed_;
};

}  // namespace conclave::coordination
