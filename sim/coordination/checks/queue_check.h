// Checks the ownership of tasks:
// - A task exists until its owner completes it, it moves to the dead-letter queue, or a user deletes it.
// - A task that is put again must be completed in its new version, and a late report from a previous owner is ignored.
// - No consumer exceeds its capacity.
// - Two workers never both believe they own a task, unless a session was revoked or killed.
// - Each task of a DoneMany is told what the operation has done to it, also by a repeat, and none stays with its
// worker.
// - Take returns only tasks that were assigned to its session.
// - A full quota refuses no completion that frees space.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "sim/coordination/checks/queue_history.h"

namespace conclave::sim {

class QueueCheck {
 public:
  QueueCheck(const QueueHistory& history, bool unbounded_clock_drift)
      : history_(history), unbounded_clock_drift_(unbounded_clock_drift) {}

  void on_step(const QueueHistory::Step& step);

  // ---- Worker actions ----
  void note_taken(int64_t session, const v1::TasksTaken& taken);
  void note_tasks_ended(int64_t session, const v1::SessionRequest& request, const v1::TaskEnded& ended);
  // These record that a worker starts and stops working on a task. `owner` must stay alive in between.
  void note_work_started(const std::string& queue, const std::string& task, int64_t token, int64_t session,
                         const OwnershipBeliefs::ClientView& owner);
  void note_work_stopped(const std::string& queue, const std::string& task, int64_t token);
  // Records that the quota refused a transaction that would have replaced the task with something smaller.
  void note_completion_did_not_fit(const std::string& queue, const std::string& task, int64_t token);

  // ---- Operator actions ----
  void note_cancel_requested(const std::string& queue, const std::string& task);
  void note_purge_requested(const std::string& queue) { purged_queues_.insert(queue); }

  [[nodiscard]] uint64_t assigned_count() const { return assignments_.size(); }
  [[nodiscard]] uint64_t assigned_with_enqueue_count() const { return assigned_with_enqueue_count_; }
  [[nodiscard]] uint64_t merged_completion_count() const { return merged_completions_.size(); }
  [[nodiscard]] uint64_t stale_part_count() const { return stale_part_count_; }
  [[nodiscard]] uint64_t done_count() const { return done_count_; }
  [[nodiscard]] uint64_t done_by_transaction_count() const { return done_by_transaction_count_; }

 private:
  using Name = QueueHistory::Name;
  using Step = QueueHistory::Step;
  void check_assignment(const Step& step, const Name& name, const QueueHistory::Owner& owner);
  void check_deletion(const Step& step, const Name& name, const QueueHistory::Task& task);
  [[nodiscard]] bool was_deletion_requested(const Step& step, const Name& name) const;
  void check_release(const Step& step, const Name& name, const QueueHistory::Owner& owner) const;

  const QueueHistory& history_;
  const bool unbounded_clock_drift_;
  std::map<std::pair<Name, int64_t>, LeaseId> assignments_;  // every assignment so far, keyed by task and token
  std::set<LeaseId> revoked_leases_;  // leases that were revoked or killed, as opposed to expired
  std::set<Name> cancelled_tasks_;
  std::set<std::string> purged_queues_;
  OwnershipBeliefs beliefs_;
  // By session and sequence: the attempts that a DoneMany has ended, each with whether it has deleted the task.
  std::map<std::pair<int64_t, uint64_t>, std::map<std::pair<Name, int64_t>, bool>> merged_completions_;
  uint64_t assigned_with_enqueue_count_ = 0;
  uint64_t stale_part_count_ = 0;
  uint64_t done_count_ = 0;
  uint64_t done_by_transaction_count_ = 0;
};

}  // namespace conclave::sim
