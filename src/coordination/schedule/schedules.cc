#include "coordination/schedule/schedules.h"

#include <algorithm>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "base/mark.h"
#include "base/metric_label.h"
#include "coordination/schedule/firing.h"
#include "coordination/schedule/runs.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

// The wall clock can jump, so the leader never relies on one reading for longer.
constexpr std::chrono::milliseconds kWallClockReadInterval = std::chrono::seconds(1);
constexpr Duration kClockAgreementPollInterval = std::chrono::milliseconds(50);
// A command ends once it has about this many bytes, or has counted through this many days.
constexpr size_t kScheduledBytesPerCommand = size_t{128} << 10;
constexpr int64_t kSettledDaysPerCommand = 1000;
// Thousands of namespaces may be due at the same instant, which must not stall the leader.
constexpr size_t kScheduleCommandsPerTurn = 8;

// The namespace's clients wait until a command is paid for, so it uses at most a quarter of a second of their rate.
size_t command_bytes_for(const keyspace::Namespace* space) {
  const uint64_t rate = space == nullptr ? 0 : space->limit(keyspace::Limit::kWriteRate);
  return rate == 0 ? kScheduledBytesPerCommand : std::min<size_t>(rate / 4 + 1, kScheduledBytesPerCommand);
}

}  // namespace

// A command under construction.
struct Schedules::Batch {
  Instant now;
  int64_t wall_ms = 0;
  size_t bytes_max = 0;
  CommandBuilder command;
  std::set<std::string> queues;
  Counts counts;
  size_t steps = 0;
  size_t bytes = 0;
  size_t stored_bytes = 0;  // at most what it adds to the usage
  int64_t days = 0;
  bool declares_queue = false;  // a second declaration could exceed the limit on queues

  [[nodiscard]] bool is_full() const { return declares_queue || bytes >= bytes_max || days >= kSettledDaysPerCommand; }
};

// ---- The index ----

void Schedules::rebuild() {
  lines_.discard(garbage_);
  garbage_.take(entries_);
  next_key_to_load_.emplace();
  next_name_to_reassign_.reset();
  pacers_.clear();
}

void Schedules::on_applied(Instant now, const keyspace::Applied& applied) {
  for (const keyspace::RecordChange& change : applied.effects.records) {
    if (change.key.starts_with(kScheduleRecordPrefix))
      refresh(now, ByteView(change.key).substr(kScheduleRecordPrefix.size()));
    if (change.key.starts_with(keyspace::kNamespaceRecordPrefix) && !entries_.empty()) next_name_to_reassign_.emplace();
  }
}

void Schedules::work(Instant now) {
  garbage_.free_some(options_.pool_keys_per_turn);
  if (next_key_to_load_) load_some(now);
  if (next_name_to_reassign_) reassign_some();
}

Result<calendar::Recurrence> Schedules::recurrence_of(const ScheduleDefinition& definition) const {
  return calendar::Recurrence::parse(definition.expression, options_.rules_of_zone(definition.time_zone));
}

std::optional<std::chrono::seconds> Schedules::due_time_of(ByteView name) const {
  const std::optional<StoredSchedule> schedule = find_schedule(backend_.view(), name);
  if (!schedule) return std::nullopt;
  const auto& [definition, progress, written_at] = *schedule;
  const auto recurrence = recurrence_of(definition);
  if (!recurrence) return std::nullopt;
  std::optional<int64_t> due;
  if (!definition.is_paused)
    due = progress.waits_for_leader() ? 0 : recurrence->next_after(settled_under(*recurrence, progress));
  if (const int64_t unstarted = progress.tracking.unstarted_from; unstarted != 0)
    due = std::min(due.value_or(INT64_MAX), start_deadline_of(definition, unstarted));
  return due ? std::optional(std::chrono::seconds(*due)) : std::nullopt;
}

void Schedules::refresh(Instant now, ByteView name) {
  const auto entry = entries_.try_emplace(std::string(name)).first;
  leave_line(*entry);
  if (backend_.view().system_record(schedule_record_key(name)) == nullptr) {
    entries_.erase(entry);
    return;
  }
  const std::optional<StoredSchedule> schedule = find_schedule(backend_.view(), name);
  entry->second = {
      .due = due_time_of(name), .changed_at = now, .queue = schedule ? schedule->definition.queue : entry->first};
  if (schedule && !schedule->definition.is_paused) {
    entry->second.failed_in_a_row = schedule->progress.tracking.failed_in_a_row;
    entry->second.skipped_in_a_row = schedule->progress.tracking.skipped_in_a_row;
  }
  join_line(*entry);
}

void Schedules::leave_line(const Entries::value_type& entry) {
  const auto& [name, known] = entry;
  if (known.due) lines_.erase({.owner = known.owner, .time = *known.due, .key = &name});
}

void Schedules::join_line(Entries::value_type& entry) {
  auto& [name, known] = entry;
  known.owner = id_of(backend_.view().namespaces().of_name(known.queue));
  known.is_closed = is_in_closed_namespace(backend_.view(), name);
  if (!known.due || known.is_closed) return;
  lines_.insert({.owner = known.owner, .time = *known.due, .key = &name});
  if (is_leader_) owners_to_look_at_.insert(known.owner);
}

void Schedules::load_some(Instant now) {
  const std::string from = std::exchange(next_key_to_load_, std::nullopt).value_or("");
  size_t count = 0;
  backend_.view().scan_records(kScheduleRecordPrefix, from, SIZE_MAX, [&](ByteView key, const keyspace::Record&) {
    if (++count > options_.pool_keys_per_turn) {
      next_key_to_load_.emplace(key);
      return false;
    }
    if (const ByteView name = key.substr(kScheduleRecordPrefix.size()); !entries_.contains(name)) refresh(now, name);
    return true;
  });
}

// A namespace has been created, deleted, closed or opened.
void Schedules::reassign_some() {
  const keyspace::View& view = backend_.view();
  auto at = entries_.lower_bound(std::exchange(next_name_to_reassign_, std::nullopt).value_or(""));
  for (size_t left = options_.pool_keys_per_turn; left > 0 && at != entries_.end(); --left, ++at) {
    const auto& [name, known] = *at;
    if (known.owner == id_of(view.namespaces().of_name(known.queue)) &&
        known.is_closed == is_in_closed_namespace(view, name))
      continue;
    leave_line(*at);
    join_line(*at);
  }
  if (at != entries_.end()) next_name_to_reassign_ = at->first;
}

// ---- The leader's commands ----

void Schedules::set_leader_term(Term term) {
  is_leader_ = term != Term();
  look_at_ = {};
}

Instant Schedules::next_deadline() const {
  if (!may_propose()) return kNever;
  return owners_to_look_at_.empty() ? look_at_ : Instant();
}

std::optional<Proposal> Schedules::next_proposal(Instant now) {
  if (now < next_deadline() || commands_since_tick_ >= kScheduleCommandsPerTurn) return std::nullopt;
  const std::chrono::milliseconds wall(backend_.wall_milliseconds());
  if (lines_.earliest() > wall) {
    owners_to_look_at_.clear();
    std::erase_if(pacers_, [](const auto& each) { return each.second->may_propose(); });
    look_at_ = now + std::min(lines_.earliest() - wall, kWallClockReadInterval);
    return std::nullopt;
  }
  if (!backend_.is_near_majority(now, wall.count())) {
    REACHED(schedule_waits_for_clocks);
    owners_to_look_at_.clear();
    look_at_ = now + kClockAgreementPollInterval;
    return std::nullopt;
  }
  const auto second = std::chrono::floor<std::chrono::seconds>(wall);
  if (now >= look_at_) {
    for (const keyspace::NamespaceId owner : lines_.owners_due_at(second)) owners_to_look_at_.insert(owner);
    look_at_ = kNever;
  }
  // Runs fall due at whole seconds.
  look_at_ = std::min<Instant>(look_at_, now + (second + std::chrono::seconds(1) - wall));
  while (!owners_to_look_at_.empty()) {
    const auto next = owners_to_look_at_.upper_bound(last_owner_);
    last_owner_ =
        owners_to_look_at_.extract(next == owners_to_look_at_.end() ? owners_to_look_at_.begin() : next).value();
    if (std::optional<Proposal> proposal = proposal_for(last_owner_, now, wall.count())) return proposal;
  }
  return std::nullopt;
}

std::optional<Proposal> Schedules::proposal_for(keyspace::NamespaceId owner, Instant now, int64_t wall_ms) {
  std::shared_ptr<DecisionPacer>& pacer = pacers_[owner];
  // A command's events must fit into the watchers' queues, and one of them may declare a queue.
  if (!pacer) pacer = std::make_shared<DecisionPacer>(keyspace::kQueuedRevisionEventsMax - 1);
  pacer->tick(now);
  if (!pacer->may_propose()) {
    look_at_ = std::min(look_at_, pacer->next_deadline());
    return std::nullopt;
  }
  const std::vector<Lines::Entry> due =
      lines_.due_in_line(owner, std::chrono::seconds(wall_ms / 1000), pacer->batch_size());
  if (due.empty()) {
    pacers_.erase(owner);
    return std::nullopt;
  }
  Batch batch{
      .now = now, .wall_ms = wall_ms, .bytes_max = command_bytes_for(backend_.view().namespaces().with_id(owner))};
  for (const Lines::Entry& each : due) {
    if (batch.is_full()) break;
    add_step(*entries_.find(*each.key), batch);
  }
  if (batch.steps == 0) {
    owners_to_look_at_.insert(owner);
    return std::nullopt;
  }
  ++commands_since_tick_;
  return Proposal{.command = batch.command.build(),
                  .on_finished = [this, owner, pacer, number = pacer->begin(), counts = batch.counts](
                                     Instant at, ProposalOutcome outcome) {
                    (void)pacer->finish(at, number, outcome);
                    owners_to_look_at_.insert(owner);
                    // A server that is short of memory still takes small commands.
                    if (outcome == ProposalOutcome::kRetryLater) pacer->shrink();
                    if (outcome != ProposalOutcome::kDone) return;
                    counts_.runs += counts.runs;
                    for (size_t cause = 0; cause < kSkipCauseCount; ++cause)
                      counts_.skipped.at(cause) += counts.skipped.at(cause);
                  }};
}

void Schedules::add_step(Entries::value_type& entry, Batch& batch) {
  auto& [name, known] = entry;
  std::optional<StoredSchedule> schedule = find_schedule(backend_.view(), name);
  const auto recurrence = schedule ? recurrence_of(schedule->definition) : fail(ErrorCode::kNotFound, "");
  // The index follows a change of a namespace only in slices, and a move deletes the definition before the progress.
  if (!schedule || !recurrence || is_in_closed_namespace(backend_.view(), name)) {
    leave_line(entry);
    known.due = due_time_of(name);
    return join_line(entry);
  }
  // The bound is generous, so a run that may not fit behind others is judged again when those have been applied.
  const ScheduleDefinition& definition = schedule->definition;
  if (batch.stored_bytes > 0 &&
      !backend_.has_room_below(definition.queue, batch.stored_bytes + bytes_of_run(definition)))
    return;
  ScheduleProgress& progress = schedule->progress;
  const auto skipped_before = progress.skipped;
  // The server that took the request may have a wrong clock, so the leader dates the change itself.
  const int64_t changed_ms = batch.wall_ms - to_milliseconds(batch.now - known.changed_at);
  // A run that is due follows in the next command, where the dropped one no longer stands in its way.
  const bool drops =
      drop_unstarted_run(backend_.view(), name, schedule_time_of(batch.wall_ms), *schedule, batch.command);
  const Settlement settled = drops || definition.is_paused
                                 ? Settlement()
                                 : settle(*recurrence, definition.late_max_ms, changed_ms, batch.wall_ms, progress);
  if (settled.due) add_run(name, *settled.due, *schedule, batch);
  add_schedule_progress(name, schedule->written_at, progress, batch.command);
  ++batch.steps;
  batch.bytes += 2 * name.size() + 3 * progress.last_task.size();
  batch.days += settled.days;
  for (size_t cause = 0; cause < kSkipCauseCount; ++cause)
    batch.counts.skipped.at(cause) += progress.skipped.at(cause) - skipped_before.at(cause);
}

void Schedules::add_run(const std::string& name, int64_t instant, StoredSchedule& schedule, Batch& batch) const {
  const keyspace::View& view = backend_.view();
  auto& [definition, progress, written_at] = schedule;
  const std::string key = item_key(definition.queue, scheduled_task_name(name, instant));
  const SkipCause obstacle = obstacle_of(backend_, name, definition);
  if (obstacle != v1::SkippedRuns::NONE) return count_skipped(obstacle, 1, instant, progress);
  // This comes before the check for an overlap, because the run before cannot be finished in a deleted queue.
  if (batch.queues.insert(definition.queue).second)
    batch.declares_queue = add_schedule_queue(view, definition.queue, batch.command);
  // The task itself can be there after a reset, or if a client has put it.
  if (view.get(key) || would_overlap(view, definition, progress))
    return count_skipped(v1::SkippedRuns::OVERLAP, 1, instant, progress);
  REACHED(schedule_fired);
  add_scheduled_task(definition, key, progress, batch.command);
  progress.last_run = instant;
  progress.tracking.skipped_in_a_row = 0;
  if (definition.start_within_ms != 0 && progress.tracking.unstarted_from == 0)
    progress.tracking.unstarted_from = instant;
  ++progress.runs;
  ++batch.counts.runs;
  batch.bytes += definition.value.size();
  batch.stored_bytes += bytes_of_run(definition);
}

// ---- Metrics and checks ----

void Schedules::add_metrics(const keyspace::Store& /*store*/, Instant /*now*/, std::string& out) const {
  out += fmt::format(
      "# HELP conclave_schedules The schedules of the cluster.\n"
      "# TYPE conclave_schedules gauge\nconclave_schedules {}\n"
      "# HELP conclave_schedule_runs_total Runs whose task this server has put as the leader.\n"
      "# TYPE conclave_schedule_runs_total counter\nconclave_schedule_runs_total {}\n"
      "# HELP conclave_schedule_skipped_runs_total Runs that this server has skipped as the leader, by cause.\n"
      "# TYPE conclave_schedule_skipped_runs_total counter\n",
      entries_.size(), counts_.runs);
  for (size_t cause = 1; cause < kSkipCauseCount; ++cause) {
    out += fmt::format("conclave_schedule_skipped_runs_total{{cause=\"{}\"}} {}\n",
                       v1::SkippedRuns::Cause_Name(static_cast<SkipCause>(cause)), counts_.skipped.at(cause));
  }
  if (!is_leader_) return;
  // There can be very many schedules, so the healthy ones have no series.
  const auto add_series = [&](std::string_view metric, std::string_view help, uint64_t Entry::* count) {
    out += fmt::format("# HELP {0} {1}\n# TYPE {0} gauge\n", metric, help);
    for (const auto& [name, known] : entries_) {
      if (known.*count > 0 && !known.is_closed)
        out += fmt::format("{}{{schedule=\"{}\"}} {}\n", metric, escape_label(name), known.*count);
    }
  };
  add_series("conclave_schedule_failed_in_a_row",
             "Runs of a schedule that have died or were dropped since one was done.", &Entry::failed_in_a_row);
  add_series("conclave_schedule_skipped_in_a_row", "Runs that a schedule has skipped since it put one.",
             &Entry::skipped_in_a_row);
}

}  // namespace conclave::coordination
