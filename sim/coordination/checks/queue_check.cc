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
  if (step.request == nullptr || !step.request->has_done_many() || step.released.empty()) return;
  const auto session = static_cast<int64_t>(step.command.header.session.value());
  const auto [merged, is_first] = merged_completions_.try_emplace({session, step.command.header.sequence});
  if (!is_first) history_.report(step.released.begin()->first, "was completed by a repeat of an operation");
  for (const auto& [name, owner] : step.released) merged->second[{name, owner.token}] = step.deleted.contains(name);
}

void QueueCheck::check_assignment(const Step& step, const Name& name, const QueueHistory::Owner& owner) {
  assignments_[{name, owner.token}] = owner.lease;
  const auto complain = [&](const std::string& what) {
    history_.report(name, fmt::format("was handed to {:x}, {}", owner.lease.value(), what));
  };
  if (!step.is_decision()) complain("but not by the leader of the entry's term");
  if (step.author == QueueHistory::Author::kSession) {
    ++assigned_with_enqueue_count_;
    const auto put = step.put.find(name);
    if (put == step.put.end() || put->second) complain("by an enqueue that has not created it");
  }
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
  } else if (step.completion_of(name) != nullptr) {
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

void QueueCheck::note_tasks_ended(int64_t session, const v1::SessionRequest& request, const v1::TaskEnded& ended) {
  const auto merged = merged_completions_.find({session, request.sequence()});
  for (int at = 0; at < request.done_many().tasks_size(); ++at) {
    const v1::DoneTask& task = request.done_many().tasks(at);
    const std::pair attempt(Name(request.done_many().queue(), task.task()), task.token());
    const v1::DoneResult told = at < ended.results_size() ? ended.results(at) : v1::TASK_DONE;
    const bool was_released = merged != merged_completions_.end() && merged->second.contains(attempt);
    const bool was_deleted = was_released && merged->second.at(attempt);
    const auto owner = history_.owners().find(attempt.first);
    const bool is_still_owned = owner != history_.owners().end() && owner->second.token == task.token();
    if (told == v1::TASK_NOT_OWNED) ++stale_part_count_;
    if (!is_still_owned && was_released == (told != v1::TASK_NOT_OWNED) && (!was_deleted || told == v1::TASK_DONE))
      continue;
    history_.report(attempt.first, fmt::format("under token {} is reported as {} to session {:x} for sequence {}",
                                               task.token(), v1::DoneResult_Name(told), session, request.sequence()));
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
