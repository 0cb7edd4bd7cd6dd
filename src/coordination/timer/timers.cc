#include "coordination/timer/timers.h"

#include <algorithm>
#include <array>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "base/mark.h"
#include "coordination/common/command_builder.h"
#include "keyspace/common/digest.h"

namespace conclave::coordination {
namespace {

// Each tick costs every server four synced writes, and only a server that restarts needs it: that one loses the time
// since the last tick. So the interval is a fraction of the shortest remaining delay.
constexpr Duration kTickIntervalMin = std::chrono::milliseconds(500);
constexpr Duration kTickIntervalMax = std::chrono::seconds(60);
constexpr int kTicksPerRemainingDelay = 8;
// A timer is started when it is this old, together with all that are half as old. So starts come in batches, and a
// timer that is short or is replaced at once needs none.
constexpr Duration kTimerStartAge = std::chrono::milliseconds(250);
// A command with this many timers is applied and indexed in a few milliseconds, even among a million.
constexpr size_t kTimersPerCommandMax = 128;

// Each kind of timer has a line for each queue or pool. The delays of locks have no such name, and share one.
uint64_t timer_line_of(ByteView key) {
  const size_t name_end = key.find('\0');
  return name_end == ByteView::npos ? 0 : keyspace::hash_bytes(key.substr(0, name_end), 0);
}

}  // namespace

Timers::Timers(const SessionParts& parts)
    : options_(parts.options), backend_(parts.backend), pacer_(kTimersPerCommandMax) {}

std::optional<Duration> Timers::time_left(Instant now, ByteView key) const {
  const keyspace::Record* const record = backend_.view().system_record(key);
  const std::optional<TimerRecord> timer = record == nullptr ? std::nullopt : decode_timer(record->value);
  if (!timer) return std::nullopt;
  Duration passed{};
  if (timer->is_started && is_clock_read_) {
    passed = clock_at(now);
  } else if (timer->is_started) {
    const keyspace::Record* const clock = backend_.view().system_record(kClockRecordKey);
    if (clock != nullptr) passed = decode_clock(clock->value).value_or(Duration());
  } else if (const auto known = timers_.find(key); known != timers_.end()) {
    passed = without_drift_margin(now - known->second.applied_at);
  }
  return std::max(timer->time - passed, Duration());
}

// ---- The index ----

void Timers::rebuild() {
  started_by_due_.discard(garbage_);
  unstarted_by_due_.discard(garbage_);
  unstarted_by_age_.discard(garbage_);
  garbage_.take(timers_);
  garbage_.take(delays_by_end_);
  next_key_to_load_.emplace();
  is_clock_read_ = false;
  pacer_.forget();
}

void Timers::set_leader_term(Term term) {
  is_leader_ = term != Term();
  if (is_leader_) last_term_led_ = term;
}

void Timers::on_applied(Instant now, const keyspace::Applied& applied) {
  // The term also tells a command whose outcome this server has given up on.
  const bool is_own_tick = last_term_led_ != Term() && applied.reply.header.term == last_term_led_;
  for (const keyspace::RecordChange& change : applied.effects.records) {
    if (change.key == kClockRecordKey) read_clock(now, is_own_tick);
    if (change.key.starts_with(kTimerRecordPrefix)) refresh(now, change.key);
    if (change.key.starts_with(keyspace::kNamespaceRecordPrefix) && !timers_.empty()) next_key_to_reassign_.emplace();
  }
}

void Timers::work(Instant now) {
  garbage_.free_some(options_.pool_keys_per_turn);
  if (next_key_to_reassign_) reassign_some();
  if (!next_key_to_load_) return;
  if (!is_clock_read_) read_clock(now, false);
  const std::string from = *std::exchange(next_key_to_load_, std::nullopt);
  size_t count = 0;
  backend_.view().scan_records(kTimerRecordPrefix, from, SIZE_MAX, [&](ByteView key, const keyspace::Record&) {
    if (++count > options_.pool_keys_per_turn) {
      next_key_to_load_.emplace(key);
      return false;
    }
    if (!timers_.contains(key)) refresh(now, key);
    return true;
  });
}

// A reading was taken before it was applied, so counting on from now never runs ahead of the server that took it. That
// server's own count tells when it did, and so it loses no time to its own ticks.
void Timers::read_clock(Instant now, bool is_own_tick) {
  const keyspace::Record* const record = backend_.view().system_record(kClockRecordKey);
  has_clock_record_ = record != nullptr;
  const Duration reading = has_clock_record_ ? decode_clock(record->value).value_or(Duration()) : Duration();
  const bool knows_when = is_own_tick && is_clock_read_ && has_clock_record_;
  // The margin is rounded down by up to this much, which millions of ticks would add up to an early end.
  constexpr Duration kRounding = std::chrono::nanoseconds(102);
  clock_ = {.reading = reading, .at = knows_when ? std::min(now, local_time_of(reading) + kRounding) : now};
  is_clock_read_ = true;
}

void Timers::refresh(Instant now, ByteView key) {
  const keyspace::Record* const record = backend_.view().system_record(key);
  const std::optional<TimerRecord> written = record == nullptr ? std::nullopt : decode_timer(record->value);
  auto found = timers_.lower_bound(key);
  if (found == timers_.end() || found->first != key) {
    if (!written) return;
    found = timers_.emplace_hint(found, key, Timer());
  } else {
    unschedule(*found);
    count_delay(*found, -1);
  }
  if (!written) {
    timers_.erase(found);
    return;
  }
  found->second = {.time = written->time,
                   .applied_at = written->is_started ? kNever : now,
                   .owner = owner_of(key),
                   .line = timer_line_of(key)};
  schedule(*found);
  count_delay(*found, 1);
}

void Timers::count_delay(const TimerMap::value_type& entry, int change) {
  const auto& [key, timer] = entry;
  if (timer.applied_at != kNever || key.starts_with(kDoneTimerPrefix) || key.starts_with(keyspace::kResultKind) ||
      key.starts_with(keyspace::kItemErrorKind))
    return;
  const Duration end = key.starts_with(kLossTimerPrefix) ? timer.time - kLossTimerSurplus : timer.time;
  const auto second = delays_by_end_.try_emplace(std::chrono::floor<std::chrono::seconds>(end)).first;
  second->second += change;
  if (second->second == 0) delays_by_end_.erase(second);
}

// The timer of a lock delay is named after a lease, so it takes its turn with the first claim on that.
keyspace::NamespaceId Timers::owner_of(ByteView key) const {
  const keyspace::View& view = backend_.view();
  if (view.namespaces().empty()) return {};
  if (const keyspace::Namespace* const space = view.namespaces().of_record(key)) return space->id;
  const keyspace::Record* const record = view.system_record(key);
  if (record == nullptr || !record->lease.is_set()) return {};
  const std::vector<std::string> claims = view.lease_keys(record->lease, {}, 1);
  return id_of(claims.empty() ? nullptr : view.namespaces().of_key(claims.front()));
}

void Timers::schedule(const TimerMap::value_type& entry) {
  const auto& [key, timer] = entry;
  if (timer.applied_at == kNever)
    return started_by_due_.insert({.owner = timer.owner, .line = timer.line, .time = timer.time, .key = &key});
  unstarted_by_due_.insert({.owner = timer.owner, .line = timer.line, .time = local_due_of(timer), .key = &key});
  unstarted_by_age_.insert({.owner = timer.owner, .line = timer.line, .time = timer.applied_at, .key = &key});
}

void Timers::unschedule(const TimerMap::value_type& entry) {
  const auto& [key, timer] = entry;
  if (timer.applied_at == kNever)
    return started_by_due_.erase({.owner = timer.owner, .line = timer.line, .time = timer.time, .key = &key});
  unstarted_by_due_.erase({.owner = timer.owner, .line = timer.line, .time = local_due_of(timer), .key = &key});
  unstarted_by_age_.erase({.owner = timer.owner, .line = timer.line, .time = timer.applied_at, .key = &key});
}

// A namespace can be put around a team whose timers are running.
void Timers::reassign_some() {
  auto at = timers_.lower_bound(*std::exchange(next_key_to_reassign_, std::nullopt));
  for (size_t left = options_.pool_keys_per_turn; left > 0 && at != timers_.end(); --left, ++at) {
    const keyspace::NamespaceId owner = owner_of(at->first);
    if (owner == at->second.owner) continue;
    unschedule(*at);
    at->second.owner = owner;
    schedule(*at);
  }
  if (at != timers_.end()) next_key_to_reassign_ = at->first;
}

// ---- The leader's commands ----

// After hasten_ticks() the interval doubles with each tick. So a voter that was still loading its state gets another
// one soon, and the timers advance even on a server that never stays up for a minute.
Duration Timers::tick_interval() const {
  Duration interval = clock_.at - hastened_at_;
  // An item's timer stays for a while after its wait, and needs no frequent ticks then.
  const auto next = delays_by_end_.lower_bound(std::chrono::floor<std::chrono::seconds>(clock_.reading));
  if (next != delays_by_end_.end())
    interval = std::min(interval, (next->first - clock_.reading) / kTicksPerRemainingDelay);
  return std::clamp(interval, kTickIntervalMin, kTickIntervalMax);
}

Instant Timers::next_command_at() const {
  if (!is_leader_ || !is_clock_read_ || !pacer_.may_propose()) return kNever;
  if (timers_.empty()) return has_clock_record_ && !next_key_to_load_ ? clock_.at : kNever;
  Instant next = kNever;
  if (!started_by_due_.empty()) {
    next = std::min(clock_.at + tick_interval(), local_time_of(started_by_due_.earliest()));
  }
  if (!unstarted_by_due_.empty()) {
    next = std::min({next, unstarted_by_due_.earliest(), unstarted_by_age_.earliest() + kTimerStartAge});
  }
  return next;
}

Instant Timers::next_deadline() const {
  return std::min(next_command_at(), pacer_.next_deadline());
}

std::optional<Proposal> Timers::next_proposal(Instant now) {
  if (now < next_command_at()) return std::nullopt;
  // An earlier command with an unknown outcome may still be applied. This guard lets only one of the two take effect.
  const keyspace::Record* const last = backend_.view().system_record(kClockRecordKey);
  CommandBuilder command;
  command.if_record_written_at(kClockRecordKey, last == nullptr ? LogIndex() : last->last_write_index);
  const Batch batch = next_batch(now);
  size_t ended = 0;
  for (const std::string* const key : batch.ends) {
    if (add_end(now, *key, command)) ++ended;
  }
  for (const std::string* const key : batch.starts) add_start(now, *key, command);
  if (ended == timers_.size() && !next_key_to_load_) {
    command.erase_record(kClockRecordKey);
  } else {
    command.put_record(kClockRecordKey, encode_clock(clock_at(now)), {});
  }
  return Proposal{.command = command.build(),
                  .on_finished = [this, number = pacer_.begin()](Instant at, ProposalOutcome outcome) {
                    (void)pacer_.finish(at, number, outcome);
                  }};
}

Timers::Batch Timers::next_batch(Instant now) {
  const size_t count_max = pacer_.batch_size();
  const auto started = started_by_due_.due_in_turns([&](Duration due) { return local_time_of(due) <= now; }, count_max);
  const auto unstarted = unstarted_by_due_.due_in_turns([&](Instant due) { return due <= now; }, count_max);
  // An end is more urgent than a start, but only within a line.
  std::set<NamespaceLines<Instant>::Line> with_ends;
  if (started.size() + unstarted.size() >= count_max) {
    for (const auto& entry : started) with_ends.insert(entry.place());
    for (const auto& entry : unstarted) with_ends.insert(entry.place());
  }
  const auto is_old = [&](Instant applied_at) { return applied_at + kTimerStartAge / 2 <= now; };
  auto starts = unstarted_by_age_.due_in_turns(is_old, count_max, with_ends);
  std::erase_if(starts, [&](const auto& entry) { return local_due_of(timers_.at(*entry.key)) <= now; });

  Batch batch;
  std::array<size_t, 3> taken{};
  const auto take = [&](auto& lines, const auto& due, std::vector<const std::string*>& keys) {
    size_t& count = taken.at(next_source_);
    if (count == due.size()) return;
    lines.on_served(due[count]);
    keys.push_back(due[count++].key);
  };
  const size_t size = std::min(count_max, started.size() + unstarted.size() + starts.size());
  for (; batch.ends.size() + batch.starts.size() < size; next_source_ = (next_source_ + 1) % taken.size()) {
    if (next_source_ == 0) take(started_by_due_, started, batch.ends);
    if (next_source_ == 1) take(unstarted_by_due_, unstarted, batch.ends);
    if (next_source_ == 2) take(unstarted_by_age_, starts, batch.starts);
  }
  return batch;
}

bool Timers::add_end(Instant now, const std::string& key, CommandBuilder& command) const {
  const keyspace::Record& record = *backend_.view().system_record(key);
  command.if_record_written_at(key, record.last_write_index);
  if (const Duration more = extension_ ? extension_(key) : Duration(); more > Duration()) {
    REACHED(timer_extended);
    const ByteView payload = decode_timer(record.value).value_or(TimerRecord()).payload;
    command.put_record(key, encode(TimerRecord{.is_started = true, .time = clock_at(now) + more, .payload = payload}),
                       record.lease);
    return false;
  }
  REACHED(timer_ended);
  if (record.lease.is_set()) {
    command.revoke(record.lease);
  } else {
    command.erase_record(key);
  }
  return true;
}

void Timers::add_start(Instant now, const std::string& key, CommandBuilder& command) const {
  const Instant applied_at = timers_.at(key).applied_at;
  const keyspace::Record& record = *backend_.view().system_record(key);
  TimerRecord timer = decode_timer(record.value).value_or(TimerRecord());
  timer.time += clock_at(now) - without_drift_margin(now - applied_at);
  timer.is_started = true;
  REACHED(timer_started);
  command.if_record_written_at(key, record.last_write_index).put_record(key, encode(timer), record.lease);
}

void Timers::add_metrics(const keyspace::Store& /*store*/, Instant /*now*/, std::string& out) const {
  out += fmt::format(
      "# HELP conclave_timers Pending delays of tasks, items and locks, remembered unique names, and kept results.\n"
      "# TYPE conclave_timers gauge\nconclave_timers {}\n",
      timers_.size());
}

}  // namespace conclave::coordination
