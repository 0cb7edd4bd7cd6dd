#include "sim/coordination/checks/blame_check.h"

#include <algorithm>

#include <fmt/format.h>

#include "api/admission/alarms.h"
#include "keyspace/commands/internal_command.h"

namespace conclave::sim {
namespace {

constexpr double kDefaultAttempts = 10;
// A loss is excused for a TTL and a second after an outage. This much of the second is left after clock drift.
constexpr Duration kExcuseBeyondTtl = std::chrono::milliseconds(900);

}  // namespace

void BlameCheck::on_step(const Step& step) {
  had_namespaces_ = had_namespaces_ || !step.command.namespace_usage.empty();
  for (auto& [name, attempts] : attempts_) {
    if (attempts.excused_in_term && attempts.excused_in_term != step.command.term_began_at) {
      attempts.excused_in_term.reset();
      ++attempts.losses_alone;
    }
    // Retry forgets the recorded attempts. The leader may still remember a loss that it has not recorded.
    if (step.author == QueueHistory::Author::kOperator && step.changes_record("task/", name)) {
      attempts.certain = attempts.failures = 0;
    }
  }
  for (const auto& [name, owner] : step.released) {
    const auto& tasks = step.deleted.contains(name) ? step.deleted : history_.tasks();
    const auto task = tasks.find(name);
    // What happens to a worker of an earlier version says nothing about this one.
    if (task == tasks.end() || task->second.mod_revision > owner.token) continue;
    attempts_[name].has_run = true;
    attempts_[name].was_postponed |= step.request != nullptr && step.request->has_postpone();
    if (const auto ended = step.ended_leases.find(owner.lease); ended != step.ended_leases.end() && ended->second) {
      on_lost(step, name, owner);
    } else if (step.reported_token(name) != 0 && step.request->has_failed()) {
      on_failed(step, name, task->second, owner);
    }
  }
  for (const auto& [name, task] : step.deleted) {
    if (step.is_dead_lettered(name)) check_dead(step, name, task);
    attempts_.erase(name);
  }
  for (const auto& [name, before] : step.put) {
    const auto replaced = attempts_.extract(name);
    if (replaced && (replaced.mapped().has_run || replaced.mapped().ran_before_put))
      attempts_[name].ran_before_put = true;
  }
  for (const auto& [name, owner] : step.assigned) {
    const auto task = history_.tasks().find(name);
    if (task == history_.tasks().end()) continue;
    attempts_[name].excused_in_term.reset();
    possible_by_assignment_[{name, owner.token}] = attempts_[name].possible();
  }
  follow_sessions_and_quota(step);
}

void BlameCheck::follow_sessions_and_quota(const Step& step) {
  if (keyspace::SessionOpen open;
      step.command.header.kind == keyspace::CommandKind::kSessionOpen && keyspace::decode(step.command.body, open)) {
    session_ttls_[open.lease] = std::chrono::milliseconds(open.ttl_ms);
  }
  for (const NodeCheck::RecordChange& change : step.command.records) {
    if (change.key == api::kQuotaRecordKey && std::stoull(change.value) < api::kQuotaBytesMin)
      was_quota_ever_tight_ = true;
    if (!change.key.starts_with(api::kAlarmRecordPrefix)) continue;
    if (quota_alarms_.empty()) full_since_ = step.command.index;
    if (change.is_put) {
      quota_alarms_.insert(change.key);
    } else {
      quota_alarms_.erase(change.key);
    }
  }
}

void BlameCheck::on_lost(const Step& step, const Name& name, const QueueHistory::Owner& owner) {
  const bool has_company = std::ranges::any_of(step.released, [&](const auto& other) {
    const auto task = history_.tasks().find(other.first);
    return other.first != name && other.second.lease == owner.lease && task != history_.tasks().end() &&
           task->second.create_revision < other.second.token;
  });
  const Duration since_outage = step.command.now - step.command.term_began_at;
  const bool is_excused = !unbounded_clock_drift_ && step.author == QueueHistory::Author::kLeader &&
                          owner.assigned_in_term != step.command.term_began_at &&
                          since_outage < session_ttls_[owner.lease] + kExcuseBeyondTtl;
  Attempts& attempts = attempts_[name];
  // The servers may also count a deleted task as company.
  if (std::ranges::count(step.released, owner.lease, [](const auto& other) { return other.second.lease; }) > 1) {
    ++attempts.shared_loss_count;
  }
  if (has_company || is_excused) ++innocent_loss_count_;
  if (has_company) return;
  if (is_excused) {
    attempts.excused_in_term = step.command.term_began_at;
  } else {
    ++attempts.losses_alone;
  }
}

void BlameCheck::on_failed(const Step& step, const Name& name, const QueueHistory::Task& task,
                           const QueueHistory::Owner& owner) {
  const v1::Failed& failed = step.request->failed();
  // The worker's server knows the assignment, and so any alarm that is older.
  const bool is_quota_full = !quota_alarms_.empty() && full_since_ < owner.assigned_at;
  if (failed.was_refused() || (is_quota_full && !failed.do_not_retry())) return;
  Attempts& attempts = attempts_[name];
  ++attempts.failures;
  if (was_quota_ever_tight_) return;
  ++attempts.certain;
  if (!step.is_dead_lettered(name) && !may_be_unable_to_die(name) &&
      (failed.do_not_retry() || attempts.certain >= attempts_allowed(name, task).most)) {
    history_.report(name, fmt::format("is retried after its last attempt, number {}", attempts.certain));
  }
}

void BlameCheck::check_dead(const Step& step, const Name& name, const QueueHistory::Task& task) {
  ++dead_count_;
  if (step.reported_token(name) != 0 && step.request->failed().do_not_retry()) return;
  const double allowed = attempts_allowed(name, task).least;
  if (attempts_[name].possible() >= allowed) return;
  history_.report(name,
                  fmt::format("is dead, but has used at most {} of {} attempts", attempts_[name].possible(), allowed));
}

SettingsHistory::Range BlameCheck::attempts_allowed(const Name& name, const QueueHistory::Task& task) const {
  return history_.settings(name.first).range("attempts", task.put_at, kDefaultAttempts);
}

void BlameCheck::note_items(const v1::Items& items) const {
  for (const v1::OwnedItem& item : items.yours()) {
    const Name name(items.pool(), item.item());
    const auto possible = possible_by_assignment_.find({name, item.token()});
    if (possible == possible_by_assignment_.end() || item.attempts() <= possible->second) continue;
    history_.report(name, fmt::format("is charged with {} attempts under token {}, but has used at most {}",
                                      item.attempts(), item.token(), possible->second));
  }
}

BlameCheck::Attempts BlameCheck::attempts_of(const Name& name) const {
  const auto found = attempts_.find(name);
  return found == attempts_.end() ? Attempts() : found->second;
}

}  // namespace conclave::sim
