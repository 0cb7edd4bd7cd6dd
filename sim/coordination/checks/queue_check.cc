#include "sim/coordination/checks/queue_check.h"

#include <algorithm>

#include <fmt/format.h>

#include "coordination/pool/pool_records.h"

namespace conclave::sim {
namespace {

constexpr std::string_view kDeadQueueSuffix = ".dead";

}  // namespace

// ---- Committed entries ----

void QueueCheck::on_command(const NodeCheck::AppliedCommand& command) {
  check_last_command();
  current_command_ = command;
  for (const NodeCheck::RecordChange& change : command.records) {
    const std::optional<coordination::TaskName> name =
        coordination::parse_task_record_key(change.key, coordination::kDelayRecordPrefix);
    if (!name) continue;
    const Name task{std::string(name->queue), std::string(name->task)};
    delayed_tasks_.erase(task);
    if (!change.is_put) continue;
    delayed_tasks_[task] = coordination::decode_delay_record(change.value).value_or(Revision());
    if (const auto found = tasks_.find(task); found != tasks_.end()) found->second.was_never_assigned = false;
  }
}

void QueueCheck::on_event(int64_t revision, const NodeCheck::Event& event) {
  const ByteView key = event.key;
  if (key.starts_with(coordination::kOwnershipKeyPrefix)) {
    if (const auto name = parse_item_key("queue", key.substr(coordination::kOwnershipKeyPrefix.size())))
      on_owner_key_event(revision, *name, event);
    return;
  }
  const auto name = parse_item_key("queue", key);
  if (!name) return;
  if (name->first.ends_with(kDeadQueueSuffix)) {
    if (event.is_put)
      dead_lettered_tasks_.emplace(name->first.substr(0, name->first.size() - kDeadQueueSuffix.size()), name->second);
    return;
  }
  const auto found = tasks_.find(*name);
  if (event.is_put && found != tasks_.end()) {
    found->second.mod_revision = revision;
  } else if (event.is_put) {
    tasks_[*name] = {.create_revision = revision,
                     .mod_revision = revision,
                     .was_never_assigned = !delayed_tasks_.contains(*name) && !owners_.contains(*name)};
  } else if (found != tasks_.end()) {
    ended_tasks_.insert(*found);
    tasks_.erase(found);
  }
}

void QueueCheck::on_owner_key_event(int64_t revision, const Name& name, const NodeCheck::Event& event) {
  const auto before = owners_.find(name);
  if (!event.is_put) {
    if (before == owners_.end()) return;
    released_owners_.insert(*before);
    owners_.erase(before);
    return;
  }
  if (before != owners_.end()) {
    check_.report_violation(
        fmt::format("{} of {} already has an owner, but was assigned again", name.second, name.first));
  }
  const Owner owner{.token = revision, .lease = event.lease};
  owners_[name] = owner;
  on_assigned(name, owner);
}

void QueueCheck::on_assigned(const Name& name, const Owner& owner) {
  ++assigned_count_;
  assignments_[{name, owner.token}] = owner.lease;
  const auto complain = [&](const std::string& what) {
    check_.report_violation(
        fmt::format("{} of {} was handed to {:x}, {}", name.second, name.first, owner.lease.value(), what));
  };
  if (current_command_.header.term.value() == 0) complain("but not by a leader");
  const auto task = tasks_.find(name);
  if (task == tasks_.end()) return complain("and there is no such task");
  task->second.was_never_assigned = false;
  if (is_delayed(name, task->second)) complain("before it was due");
  const auto consumer = consumers_.find(owner.lease);
  if (consumer == consumers_.end() || std::ranges::count(consumer->second.queues, name.first) == 0) {
    return complain("which does not consume that queue");
  }
  if (count_owned_by(owner.lease) > consumer->second.capacity) complain("which is at capacity");
  for (const auto& [other, older] : tasks_) {
    if (other.first == name.first && older.was_never_assigned && older.create_revision < task->second.create_revision) {
      complain(fmt::format("before {}, which is older", other.second));
    }
  }
  // Ignore tokens older than the task: a worker may not know yet that the task was deleted and recreated.
  const std::optional<OwnershipBeliefs::ConflictingOwner> rival =
      beliefs_.find_conflicting_owner(name, owner.token, revoked_leases_, task->second.create_revision);
  if (rival && !options_.unbounded_clock_drift) {
    complain(fmt::format("while session {:x} relies on token {}", rival->session, rival->token));
  }
}

void QueueCheck::on_lease_ended(LeaseId lease, bool expired) {
  // An operator's kill uses the expiry command, but without a term.
  if (!expired || current_command_.header.term.value() == 0) revoked_leases_.insert(lease);
  std::erase_if(released_owners_, [lease](const auto& each) { return each.second.lease == lease; });
}

// Checks that each task deleted or released by the last command was ended legitimately.
void QueueCheck::check_last_command() {
  const std::map<Name, Owner> released = std::exchange(released_owners_, {});
  for (const auto& [name, task] : std::exchange(ended_tasks_, {})) {
    const auto owner = released.find(name);
    const bool was_its =
        owner != released.end() && current_report() != nullptr && current_report()->token == owner->second.token;
    if (was_its && task.mod_revision > owner->second.token) {
      check_.report_violation(fmt::format(
          "{} of {} was put again, but was deleted before the new version was completed", name.second, name.first));
    }
    check_task_deletion(name);
  }
  for (const auto& [name, owner] : released) check_task_release(name, owner);
  dead_lettered_tasks_.clear();
  // Update the consumers last, because the command that assigns tasks to a one-shot consumer also deletes its record.
  for (const NodeCheck::RecordChange& change : std::exchange(current_command_.records, {})) {
    const std::optional<LeaseId> lease = coordination::parse_consumer_record_key(change.key);
    if (!lease) continue;
    consumers_.erase(*lease);
    if (change.is_put && !coordination::decode(change.value, consumers_[*lease])) {
      check_.report_violation(fmt::format("the record of consumer {:x} cannot be read", lease->value()));
    }
  }
}

bool QueueCheck::is_delayed(const Name& name, const Task& task) const {
  const auto found = delayed_tasks_.find(name);
  return found != delayed_tasks_.end() &&
         (found->second == Revision() || found->second.value() == task.create_revision);
}

const QueueCheck::TaskReport* QueueCheck::current_report() const {
  const auto found =
      reports_.find({static_cast<int64_t>(current_command_.header.session.value()), current_command_.header.sequence});
  return found == reports_.end() ? nullptr : &found->second;
}

void QueueCheck::check_task_deletion(const Name& name) {
  if (dead_lettered_tasks_.contains(name)) {
    ++dead_lettered_count_;
    return;
  }
  // A user may delete a task, and a worker may complete it with an etcd transaction.
  if (current_command_.header.kind == keyspace::CommandKind::kDeleteRange) return;
  if (current_command_.header.kind == keyspace::CommandKind::kTxn) {
    ++done_by_transaction_count_;
    return;
  }
  const TaskReport* const by = current_report();
  if (by != nullptr && by->kind == TaskReport::Kind::kDone && by->name == name) {
    ++done_count_;
  } else {
    check_.report_violation(fmt::format("{} of {} was deleted without being completed", name.second, name.first));
  }
}

void QueueCheck::check_task_release(const Name& name, const Owner& owner) {
  const TaskReport* const by = current_report();
  if (by != nullptr && by->name == name && by->token == owner.token) return;
  const auto task = tasks_.find(name);
  const bool is_over = task == tasks_.end() || task->second.create_revision > owner.token;
  if (current_command_.header.term.value() != 0 && is_over) return;
  check_.report_violation(fmt::format("{} of {} was taken from {:x} with token {}, which works on it", name.second,
                                      name.first, owner.lease.value(), owner.token));
}

size_t QueueCheck::count_owned_by(LeaseId lease) const {
  return static_cast<size_t>(
      std::ranges::count_if(owners_, [lease](const auto& each) { return each.second.lease == lease; }));
}

// ---- Workers ----

void QueueCheck::note_request(int64_t session, const v1::SessionRequest& request) {
  const std::pair by{session, request.sequence()};
  if (request.has_done()) {
    reports_[by] = {.kind = TaskReport::Kind::kDone,
                    .name = {request.done().queue(), request.done().task()},
                    .token = request.done().token()};
  } else if (request.has_failed()) {
    reports_[by] = {.kind = TaskReport::Kind::kFailed,
                    .name = {request.failed().queue(), request.failed().task()},
                    .token = request.failed().token()};
  } else if (request.has_give_back()) {
    reports_[by] = {.kind = TaskReport::Kind::kGivenBack,
                    .name = {request.give_back().pool(), request.give_back().item()},
                    .token = request.give_back().token()};
  }
}

void QueueCheck::note_taken(int64_t session, const v1::TasksTaken& taken) {
  for (const v1::TakenTask& each : taken.tasks()) {
    const auto assigned = assignments_.find({{each.queue(), each.task().item()}, each.task().token()});
    if (assigned != assignments_.end() && assigned->second == LeaseId(session)) continue;
    check_.report_violation(fmt::format("session {:x} took {} of {} with token {}, which was not assigned to it",
                                        session, each.task().item(), each.queue(), each.task().token()));
  }
}

void QueueCheck::note_work_started(const std::string& queue, const std::string& task, int64_t token, int64_t session,
                                   const OwnershipBeliefs::ClientView& owner) {
  beliefs_.begin({queue, task}, token, session, owner);
  if (options_.unbounded_clock_drift || !owner.is_safe() || revoked_leases_.contains(LeaseId(session))) return;
  const auto known = tasks_.find({queue, task});
  if (known == tasks_.end()) return;
  if (const auto rival =
          beliefs_.find_conflicting_owner({queue, task}, token, revoked_leases_, known->second.create_revision)) {
    check_.report_violation(fmt::format("sessions {:x} and {:x} both rely on {} of {}, with tokens {} and {}", session,
                                        rival->session, task, queue, token, rival->token));
  }
}

void QueueCheck::note_work_stopped(const std::string& queue, const std::string& task, int64_t token) {
  beliefs_.end({queue, task}, token);
}

// ---- End-of-run checks ----

std::string QueueCheck::describe_pending_assignment() const {
  for (const auto& [lease, consumer] : consumers_) {
    if (count_owned_by(lease) >= consumer.capacity) continue;
    for (const auto& [name, task] : tasks_) {
      if (owners_.contains(name) || is_delayed(name, task)) continue;
      if (std::ranges::count(consumer.queues, name.first) == 0) continue;
      return fmt::format("{} of {} waits, and session {:x} has room", name.second, name.first, lease.value());
    }
  }
  for (const auto& [name, owner] : owners_) {
    const auto task = tasks_.find(name);
    if (task == tasks_.end() || task->second.create_revision > owner.token) {
      return fmt::format("{} of {} is still assigned to {:x} after it ended", name.second, name.first,
                         owner.lease.value());
    }
  }
  return {};
}

}  // namespace conclave::sim
