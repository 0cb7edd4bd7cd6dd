// Checks that tasks are charged only for their own failures. It counts, from the workers' reports and the ends of their
// sessions, how many attempts each task must have used and how many it may have used:
// - An innocent task is never dead, and no worker is told of attempts that its task has not used.
// - A task is innocent of a loss in company or right after an outage, of a refusal, and of anything while the quota is
//   full, unless its worker asks for no retry. Putting it again forgets its failures.
// - The last failure moves a task to the dead-letter queue.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "sim/coordination/checks/queue_history.h"

namespace conclave::sim {

class BlameCheck {
 public:
  struct Attempts {
    uint32_t certain = 0;
    uint32_t failures = 0;      // the reports that may have been counted
    uint32_t losses_alone = 0;  // the lost sessions that may have been counted
    uint32_t shared_loss_count = 0;
    bool has_run = false;
    bool was_postponed = false;
    bool ran_before_put = false;  // the task replaced one that had run
    // The term in which the task was lost right after an outage. Only that term's leader is sure to excuse it.
    std::optional<Instant> excused_in_term;
    [[nodiscard]] uint32_t possible() const { return failures + losses_alone; }
  };

  BlameCheck(const QueueHistory& history, bool unbounded_clock_drift)
      : history_(history), unbounded_clock_drift_(unbounded_clock_drift) {}

  void on_step(const QueueHistory::Step& step);
  void note_items(const v1::Items& items) const;

  [[nodiscard]] Attempts attempts_of(const QueueHistory::Name& name) const;
  [[nodiscard]] bool was_quota_ever_tight() const { return was_quota_ever_tight_; }
  // The namespace QUEUE/ owns the queue QUEUE.dead, but not the keys of its dead letters, so its tasks cannot die.
  [[nodiscard]] bool may_be_unable_to_die(const QueueHistory::Name& name) const {
    return had_namespaces_ && name.first.ends_with(".dead");
  }
  [[nodiscard]] uint64_t dead_count() const { return dead_count_; }
  [[nodiscard]] uint64_t innocent_loss_count() const { return innocent_loss_count_; }

 private:
  using Name = QueueHistory::Name;
  using Step = QueueHistory::Step;
  void follow_sessions_and_quota(const Step& step);
  void on_lost(const Step& step, const Name& name, const QueueHistory::Owner& owner);
  void on_failed(const Step& step, const Name& name, const QueueHistory::Task& task, const QueueHistory::Owner& owner);
  void check_dead(const Step& step, const Name& name, const QueueHistory::Task& task);
  [[nodiscard]] SettingsHistory::Range attempts_allowed(const Name& name, const QueueHistory::Task& task) const;

  const QueueHistory& history_;
  const bool unbounded_clock_drift_;
  std::map<Name, Attempts> attempts_;
  std::map<std::pair<Name, int64_t>, uint32_t> possible_by_assignment_;  // keyed by task and token
  std::map<LeaseId, Duration> session_ttls_;
  std::set<std::string> quota_alarms_;
  LogIndex full_since_;  // valid while there are alarms
  bool was_quota_ever_tight_ = false;
  bool had_namespaces_ = false;
  uint64_t dead_count_ = 0;
  uint64_t innocent_loss_count_ = 0;
};

}  // namespace conclave::sim
