#include "sim/coordination/checks/queue_check.h"

#include <algorithm>

#include <fmt/format.h>

namespace conclave::sim {

// ---- Committed entries ----

void QueueCheck::on_step(const Step& step) {
  for (const auto& [lease, is_lost] : step.ended_leases) {
    // An operator's kill uses the expiry command, but without a term.
    if (!is_lost || step.author != QueueHistory::Author::kLeader) revoked_leases_.insert(lease);
  }
  for (const Name& name : step.stopped) {
    if (!cancelled_tasks_.contains(name)) history_.report(name, "was stopped without being cancelled");
  }
  for (const auto& [name, task] : step.deleted) check_deletion(step, name, task);
  for (const auto& [name, owner] : step.released) check_release(step, name, owner);
  for (const auto& [name, owner] : step.assigned) check_assignment(step, name, owner);
}

void QueueCheck::check_assignment(const Step& step, const Name& name, const QueueHistory::Owner& owner) {
  assignments_[{name, owner.token}] = owner.lease;
  const auto complain = [&](const std::string& what) {
    history_.report(name, fmt::format("was handed to {:x}, {}", owner.lease.value(), what));
  };
  if (step.author != QueueHistory::Author::kLeader) complain("but not by a leader");
  const auto task = history_.tasks().find(name);
  if (task == history_.tasks().end()) return complain("and there is no such task");
  if (task->second.is_stopping) complain("although it was cancelled");
  const auto consumer = history_.consumers().find(owner.lease);
  if (consumer == history_.consumers().end() || std::ranges::count(consumer->second.queues, name.first) == 0) {
    return complain("which does not consume that queue");
  }
  if (history_.count_owned_by(owner.lease) > consumer->second.capacity) complain("which is at capacity");
  // Ignore tokens older than the task: a worker may not know yet that the task was deleted and recreated.
  const std::optional<OwnershipBeliefs::ConflictingOwner> rival =
      beliefs_.find_conflicting_owner(name, owner.token, revoked_leases_, task->second.create_revision);
  if (rival && !unbounded_clock_drift_) {
    complain(fmt::format("while session {:x} relies on token {}", rival->session, rival->token));
  }
}

void QueueCheck::check_deletion(const Step& step, const Name& name, const QueueHistory::Task& task) {
  const int64_t token = step.reported_token(name);
  if (token != 0 && task.mod_revision > token) {
    history_.report(name, "was put again, but was deleted before the new version was completed");
  }
  // BlameCheck judges the moves to a dead-letter queue.
  if (step.is_dead_lettered(name)) return;
  if (step.author == QueueHistory::Author::kEtcdClient) {
    if (step.command.header.kind == keyspace::CommandKind::kTxn) ++done_by_transaction_count_;
  } else if (token != 0 && step.request->has_done()) {
    ++done_count_;
  } else if (step.author == QueueHistory::Author::kLeader && task.is_stopping) {
    if (history_.owners().contains(name) || step.released.contains(name))
      history_.report(name, "was cancelled, and has lost its place before its worker stopped");
  } else if (step.author != QueueHistory::Author::kOperator || !was_deletion_requested(step, name)) {
    history_.report(name, "was deleted without being completed");
  }
}

bool QueueCheck::was_deletion_requested(const Step& step, const Name& name) const {
  if (cancelled_tasks_.contains(name)) return true;
  const bool is_retried = std::ranges::any_of(step.put, [&name](const auto& put) {
    return Name(put.first.first + ".dead", put.first.second) == name && !put.second;
  });
  return is_retried || purged_queues_.contains(name.first);
}

void QueueCheck::check_release(const Step& step, const Name& name, const QueueHistory::Owner& owner) const {
  if (step.ended_leases.contains(owner.lease) || step.reported_token(name) == owner.token) return;
  const auto task = history_.tasks().find(name);
  const bool is_over = task == history_.tasks().end() || task->second.create_revision > owner.token;
  if (is_over && (step.author == QueueHistory::Author::kLeader || step.author == QueueHistory::Author::kOperator))
    return;
  history_.report(
      name, fmt::format("was taken from {:x} with token {}, which works on it", owner.lease.value(), owner.token));
}

// ---- Workers and operators ----

void QueueCheck::note_taken(int64_t session, const v1::TasksTaken& taken) {
  for (const v1::TakenTask& each : taken.tasks()) {
    const Name name(each.queue(), each.task().item());
    const auto assigned = assignments_.find({name, each.task().token()});
    if (assigned != assignments_.end() && assigned->second == LeaseId(session)) continue;
    history_.report(name, fmt::format("was taken by session {:x} with token {}, which was not assigned to it", session,
                                      each.task().token()));
  }
}

void QueueCheck::note_work_started(const std::string& queue, const std::string& task, int64_t token, int64_t session,
                                   const OwnershipBeliefs::ClientView& owner) {
  beliefs_.begin({queue, task}, token, session, owner);
  if (unbounded_clock_drift_ || !owner.is_safe() || revoked_leases_.contains(LeaseId(session))) return;
  const auto known = history_.tasks().find({queue, task});
  if (known == history_.tasks().end() || token < known->second.create_revision) return;
  if (const auto rival =
          beliefs_.find_conflicting_owner({queue, task}, token, revoked_leases_, known->second.create_revision)) {
    history_.report({queue, task}, fmt::format("is relied on by sessions {:x} and {:x}, with tokens {} and {}", session,
                                               rival->session, token, rival->token));
  }
}

void QueueCheck::note_work_stopped(const std::string& queue, const std::string& task, int64_t token) {
  beliefs_.end({queue, task}, token);
}

void QueueCheck::note_completion_did_not_fit(const std::string& queue, const std::string& task, int64_t token) {
  const auto known = history_.tasks().find({queue, task});
  if (known == history_.tasks().end() || known->second.mod_revision > token) return;
  history_.report({queue, task}, "could not be completed because of the quota, although that frees space");
}

void QueueCheck::note_cancel_requested(const std::string& queue, const std::string& task) {
  cancelled_tasks_.emplace(queue, task);
  cancelled_tasks_.emplace(queue + ".dead", task);
}

}  // namespace conclave::sim
