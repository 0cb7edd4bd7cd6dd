#include "sim/coordination/checks/queue_history.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "coordination/work/pool_records.h"

namespace conclave::sim {

namespace {

// A DoneMany may name a task twice, but only one of its tokens can be the owner's.
const v1::DoneTask* merged_completion_of(const QueueHistory::Step& step, const QueueHistory::Name& name) {
  const auto owner = step.released.find(name);
  if (step.request->done_many().queue() != name.first || owner == step.released.end()) return nullptr;
  const auto& tasks = step.request->done_many().tasks();
  const auto found = std::ranges::find_if(tasks, [&](const v1::DoneTask& task) {
    return task.task() == name.second && task.token() == owner->second.token;
  });
  return found == tasks.end() ? nullptr : &*found;
}

}  // namespace

const std::string* QueueHistory::Step::completion_of(const Name& name) const {
  if (request == nullptr) return nullptr;
  if (const v1::DoneTask* const merged = merged_completion_of(*this, name)) return &merged->result();
  return Name(request->done().queue(), request->done().task()) == name ? &request->done().result() : nullptr;
}

int64_t QueueHistory::Step::reported_token(const Name& name) const {
  if (request == nullptr) return 0;
  if (const v1::DoneTask* const merged = merged_completion_of(*this, name)) return merged->token();
  if (Name(request->done().queue(), request->done().task()) == name) return request->done().token();
  if (Name(request->failed().queue(), request->failed().task()) == name) return request->failed().token();
  if (Name(request->postpone().queue(), request->postpone().task()) == name) return request->postpone().token();
  return Name(request->give_back().pool(), request->give_back().item()) == name ? request->give_back().token() : 0;
}

bool QueueHistory::Step::is_dead_lettered(const Name& name) const {
  return deleted.contains(name) && put.contains({name.first + ".dead", name.second});
}

bool QueueHistory::Step::changes_record(std::string_view prefix, const Name& name) const {
  return std::ranges::any_of(command.records, [&](const auto& one) { return task_of_record(prefix, one.key) == name; });
}

std::optional<QueueHistory::Name> QueueHistory::task_of_record(std::string_view prefix, std::string_view record) {
  const size_t separator = record.find('\0');
  if (!record.starts_with(prefix) || separator == std::string_view::npos) return std::nullopt;
  return Name(record.substr(prefix.size(), separator - prefix.size()), record.substr(separator + 1));
}

QueueHistory::QueueHistory(NodeCheck& check, std::function<void(const Step&)> on_step)
    : check_(check), on_step_(std::move(on_step)) {
  check.add_observer(*this);
}

void QueueHistory::note_request(int64_t session, const v1::SessionRequest& request) {
  requested_after_.try_emplace({session, request.sequence()}, step_.command.index);
  if (request.has_done() || request.has_done_many() || request.has_failed() || request.has_postpone() ||
      request.has_give_back() || request.has_enqueue() || request.has_enqueue_many()) {
    requests_[{session, request.sequence()}] = request;
  } else if (request.has_enqueue_with_headers()) {
    // The checkers need not tell the two apart.
    v1::SessionRequest& noted = requests_[{session, request.sequence()}] = request;
    *noted.mutable_enqueue_many() = request.enqueue_with_headers();
  }
}

const v1::SessionRequest* QueueHistory::find_request(int64_t session, uint64_t sequence) const {
  const auto found = requests_.find({session, sequence});
  return found == requests_.end() ? nullptr : &found->second;
}

// ---- Committed entries ----

void QueueHistory::on_command(const NodeCheck::AppliedCommand& command) {
  step_ = {.command = command};
  const keyspace::CommandHeader& header = command.header;
  if (header.session.is_set()) {
    const auto session = static_cast<int64_t>(header.session.value());
    step_.author = Author::kSession;
    step_.request = find_request(session, header.sequence);
    step_.requested_after = requested_after_[{session, header.sequence}];
  } else if (step_.is_decision()) {
    step_.author = Author::kLeader;
  } else if (header.kind == keyspace::CommandKind::kInternal) {
    step_.author = Author::kOperator;
  }
}

void QueueHistory::on_event(int64_t revision, const NodeCheck::Event& event) {
  const ByteView key = event.key;
  if (key.starts_with(kQueueKeyPrefix)) {
    changed_settings_[event.key.substr(kQueueKeyPrefix.size())] = event.value;
    return;
  }
  const bool is_owner_key = key.starts_with(kOwnershipKeyPrefix);
  const auto name = parse_item_key("queue", is_owner_key ? key.substr(kOwnershipKeyPrefix.size()) : key);
  if (!name) return;
  if (is_owner_key) {
    on_owner_key_event(revision, *name, event);
    return;
  }
  const auto before = tasks_.extract(*name);
  timers_.erase(*name);
  if (!event.is_put) {
    if (before) step_.deleted[*name] = before.mapped();
    return;
  }
  step_.put[*name] = before ? std::optional(before.mapped()) : std::nullopt;
  tasks_[*name] = {.create_revision = before ? before.mapped().create_revision : revision,
                   .mod_revision = revision,
                   .put_at = step_.command.index};
}

void QueueHistory::on_owner_key_event(int64_t revision, const Name& name, const NodeCheck::Event& event) {
  const auto before = owners_.extract(name);
  if (!event.is_put) {
    if (before) step_.released[name] = before.mapped();
    return;
  }
  if (before && step_.author == Author::kOperator && before.mapped().lease == event.lease && step_.put.contains(name)) {
    owners_[name] = before.mapped();
    tasks_[name].is_stopping = true;
    step_.stopped.insert(name);
    return;
  }
  if (before) report(name, "already has an owner, but was assigned again");
  owners_[name] = step_.assigned[name] = {.token = revision,
                                          .lease = event.lease,
                                          .assigned_at = step_.command.index,
                                          .assigned_in_term = step_.command.term_began_at};
}

void QueueHistory::on_command_end() {
  update_delays();
  on_step_(step_);
  count_failures();
  update_consumers();
  for (auto& [queue, json] : std::exchange(changed_settings_, {})) settings_[queue].add(step_.command.index, json);
}

void QueueHistory::update_delays() {
  for (const NodeCheck::RecordChange& change : step_.command.records) {
    const auto timer = task_of_record("timer/task/", change.key);
    if (timer && !change.is_put) timers_.erase(*timer);
    // The leader also rewrites a timer to start it, which must not revive one that a later put has dropped.
    if (timer && change.is_put && step_.author == Author::kSession) timers_.insert(*timer);
  }
}

void QueueHistory::update_consumers() {
  for (const NodeCheck::RecordChange& change : step_.command.records) {
    const std::optional<LeaseId> lease = coordination::parse_consumer_record_key(change.key);
    if (!lease) continue;
    consumers_.erase(*lease);
    if (change.is_put && !coordination::decode(change.value, consumers_[*lease])) {
      check_.report_violation(fmt::format("the record of consumer {:x} cannot be read", lease->value()));
    }
  }
}

void QueueHistory::count_failures() {
  const bool has_failed = step_.request != nullptr && step_.request->has_failed();
  for (const auto& [name, owner] : step_.released) {
    if (has_failed || step_.ended_leases.contains(owner.lease)) ++failures_[{name.first, worker_names_[owner.lease]}];
  }
  for (const auto& [lease, consumer] : consumers_) worker_names_[lease] = consumer.worker;
}

// ---- Queries ----

bool QueueHistory::may_be_set_aside(const std::string& queue, LeaseId lease) const {
  const auto consumer = consumers_.find(lease);
  if (consumer == consumers_.end() && !worker_names_.contains(lease)) return false;
  const auto failures =
      failures_.find({queue, consumer == consumers_.end() ? worker_names_.at(lease) : consumer->second.worker});
  return failures != failures_.end() && failures->second >= 3;
}

size_t QueueHistory::count_owned_by(LeaseId lease) const {
  return static_cast<size_t>(
      std::ranges::count_if(owners_, [lease](const auto& each) { return each.second.lease == lease; }));
}

const SettingsHistory& QueueHistory::settings(const std::string& queue) const {
  static const SettingsHistory kUndeclared;
  const auto found = settings_.find(queue);
  return found == settings_.end() ? kUndeclared : found->second;
}

void QueueHistory::report(const Name& name, const std::string& what) const {
  check_.report_violation(fmt::format("{} of {} {} (entry {})", name.second, name.first, what, step_.command.index));
}

}  // namespace conclave::sim
