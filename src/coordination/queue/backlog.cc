#include "coordination/queue/backlog.h"

#include <algorithm>
#include <utility>

#include "coordination/common/garbage.h"
#include "coordination/schedule/schedule_records.h"

namespace conclave::coordination {

std::string_view Backlog::line_key_of(std::string_view task) const {
  return running_per_key_max_ > 0 ? task.substr(0, task.find(':')) : run_prefix_in(task);
}

const Backlog::Task* Backlog::first_of(const Line& line, Kind kind) {
  // Most lines have only fresh tasks, and need no search.
  if (line.waiting.empty() || std::get<Kind>(*line.waiting.rbegin()) < kind) return nullptr;
  auto first = line.waiting.begin();
  if (std::get<Kind>(*first) < kind) first = line.waiting.lower_bound(WaitingOrder::Rank{.kind = kind});
  return std::get<Kind>(*first) == kind ? &std::get<Task>(*first) : nullptr;
}

// A deleted task may still be listed beside a postponed one of the same name, until its deletion has been processed. So
// `created` is tried first, or removing the deleted task would remove the other one.
Backlog::Waiting::const_iterator Backlog::find_in(const Line& line, Revision created, std::string_view name) const {
  const auto found = find_by_revision(line, created, name);
  if (found != line.waiting.end()) return found;
  const auto postponed = postponed_.find(name);
  return postponed == postponed_.end() ? found : find_by_revision(line, postponed->second, name);
}

Backlog::Waiting::const_iterator Backlog::find_by_revision(const Line& line, Revision created, std::string_view name) {
  if (line.waiting.empty()) return line.waiting.end();
  const auto first = line.waiting.begin();
  const auto last_kind = static_cast<uint8_t>(line.waiting.rbegin()->first);
  for (auto kind = static_cast<uint8_t>(first->first); kind <= last_kind; ++kind) {
    const WaitingOrder::Rank wanted{.kind = static_cast<Kind>(kind), .created = created, .name = name};
    // Tasks start oldest first. So one that starts is usually the first, and one that ends came before the first.
    if (WaitingOrder()(wanted, *first)) continue;
    if (!WaitingOrder()(*first, wanted)) return first;
    if (const auto found = line.waiting.find(wanted); found != line.waiting.end()) return found;
  }
  return line.waiting.end();
}

Backlog::Lines::iterator Backlog::find_or_add_line(std::string_view key) {
  const auto at = lines_.lower_bound(key);
  return at != lines_.end() && at->first == key ? at : lines_.emplace_hint(at, key, Line());
}

uint32_t Backlog::runs_among_max_of(const Task& task) const {
  const auto found = suspects_.find(task);
  return found == suspects_.end() ? 0 : found->second;
}

Backlog::Next Backlog::next(Kind first, Kind last) const {
  Next best;
  const Turns::key_type* best_turn = nullptr;
  for (auto number = static_cast<size_t>(first); number <= static_cast<size_t>(last); ++number) {
    if (turns_[number].empty()) continue;
    const auto& [turn, line] = *turns_[number].begin();
    const auto kind = static_cast<Kind>(number);
    const Task* const task = first_of(*line, kind);
    if (best_turn != nullptr && std::tie(*best_turn, *best.task) < std::tie(turn, *task)) continue;
    best = {.task = task, .kind = kind};
    best_turn = &turn;
  }
  return best;
}

const Backlog::Task* Backlog::least_tried_retry() const {
  // A key at its limit can have any number of retries.
  size_t looks_left = 64;
  for (auto at = retries_.begin(); at != retries_.end() && looks_left > 0; ++at, --looks_left) {
    const Line& line = lines_.find(line_key_of(at->second->name))->second;
    if (line.turns[static_cast<size_t>(Kind::kRetry)] == Turn()) continue;
    return running_per_key_max_ == 1 ? first_of(line, Kind::kRetry) : at->second;
  }
  return next(Kind::kRetry, Kind::kRetry).task;
}

bool Backlog::has_next() const {
  return !std::ranges::all_of(turns_, &Turns::empty);
}

void Backlog::add(Task task, Kind kind, uint32_t runs_among_max, Revision postponed_at) {
  const auto at = find_or_add_line(line_key_of(task.name));
  Line& line = at->second;
  if (!line.retrying.empty()) line.retrying.erase(task);
  // Usually all tasks are fresh, and then one search finds both the task and its place.
  const bool are_all_fresh = kind == Kind::kFresh && postponed_.empty() &&
                             (line.waiting.empty() || line.waiting.rbegin()->first == Kind::kFresh);
  auto place = are_all_fresh ? line.waiting.lower_bound(WaitingOrder::Rank{.created = task.created, .name = task.name})
                             : find_in(line, task.created, task.name);
  if (place != line.waiting.end() && (!are_all_fresh || place->second == task)) erase_waiting(line, place++);
  if (running_per_key_max_ == 1) {
    line.last_start = std::max(line.last_start, postponed_at);
  } else if (postponed_at != Revision()) {
    task.created = postponed_[task.name] = postponed_at;
  }
  const Task& added = std::get<Task>(*line.waiting.emplace_hint(place, kind, std::move(task)));
  if (kind == Kind::kRetry) retries_[added.retry_order()] = &added;
  ++size_;
  ++ready_counts_[added.ready_at];
  if (runs_among_max > 0) suspects_[added] = runs_among_max;
  refile(at);
}

void Backlog::erase_waiting(Line& line, Waiting::const_iterator task) {
  const auto& [kind, erased] = *task;
  if (kind == Kind::kRetry) retries_.erase(erased.retry_order());
  if (!suspects_.empty()) suspects_.erase(erased);
  if (const auto found = postponed_.find(erased.name); found != postponed_.end() && found->second == erased.created)
    postponed_.erase(found);
  const auto count = ready_counts_.find(erased.ready_at);
  if (--count->second == 0) ready_counts_.erase(count);
  line.waiting.erase(task);
  --size_;
}

void Backlog::add_retrying(const Task& task) {
  remove(task.created, task.name);
  if (running_per_key_max_ != 1) return;
  const auto at = find_or_add_line(line_key_of(task.name));
  at->second.retrying.insert(task);
  refile(at);
}

void Backlog::remove(Revision created, std::string_view name) {
  const auto at = lines_.find(line_key_of(name));
  if (at == lines_.end()) return;
  Line& line = at->second;
  if (const auto known = find_in(line, created, name); known != line.waiting.end()) {
    erase_waiting(line, known);
  } else if (line.retrying.empty() || line.retrying.erase({.created = created, .name = std::string(name)}) == 0) {
    return;
  }
  refile(at);
}

void Backlog::on_started(std::string_view task, Revision revision) {
  if (running_per_key_max_ == 0) return;
  const auto at = find_or_add_line(line_key_of(task));
  Line& line = at->second;
  ++line.running;
  if (revision >= line.last_start) {
    line.last_start = revision;
    line.last_start_number = ++start_count_;
  }
  refile(at);
}

void Backlog::on_stopped(std::string_view task) {
  if (running_per_key_max_ == 0) return;
  const auto at = lines_.find(line_key_of(task));
  --at->second.running;
  refile(at);
}

void Backlog::hold_line_of(std::string_view task, bool is_held) {
  const auto at = lines_.find(line_key_of(task));
  if (at == lines_.end()) return;
  at->second.is_held = is_held;
  refile(at);
}

Backlog::Offers Backlog::offers_of(const Line& line) const {
  std::array<const Task*, kKindCount> firsts{};
  const Task* oldest = nullptr;
  const size_t kind_count = line.waiting.empty() ? 0 : static_cast<size_t>(line.waiting.rbegin()->first) + 1;
  for (size_t kind = 0; kind < kind_count; ++kind) {
    firsts[kind] = first_of(line, static_cast<Kind>(kind));
    if (firsts[kind] != nullptr && (oldest == nullptr || *firsts[kind] < *oldest)) oldest = firsts[kind];
  }
  if (oldest == nullptr || line.is_held) return {};
  Offers offers{};
  if (running_per_key_max_ > 0 && line.running >= running_per_key_max_) return offers;
  const bool may_start = line.retrying.empty() || *oldest < *line.retrying.begin();
  for (size_t kind = 0; kind < kKindCount && may_start; ++kind) {
    const Task* const first = firsts[kind];
    if (first == nullptr || (running_per_key_max_ == 1 && first != oldest)) continue;
    offers[kind] = {.revision = std::max(first->created, line.last_start),
                    .start_number = first->created > line.last_start ? 0 : line.last_start_number};
  }
  return offers;
}

void Backlog::refile(Lines::iterator at) {
  Line& line = at->second;
  const Offers offers = offers_of(line);
  for (size_t kind = 0; kind < kKindCount; ++kind) {
    const Turn turn = offers[kind];
    const Turn was = std::exchange(line.turns[kind], turn);
    if (turn == was) continue;
    if (was != Turn()) turns_[kind].erase({was, at->first});
    if (turn != Turn()) turns_[kind].emplace(Turns::key_type(turn, at->first), &line);
  }
  if (line.waiting.empty() && line.retrying.empty() && line.running == 0) lines_.erase(at);
}

bool erase_some(Backlog& backlog, size_t& count) {
  for (Backlog::Turns& turns : backlog.turns_) {
    if (!erase_some(turns, count)) return false;
  }
  if (!erase_some(backlog.ready_counts_, count) || !erase_some(backlog.suspects_, count)) return false;
  if (!erase_some(backlog.retries_, count) || !erase_some(backlog.postponed_, count)) return false;
  while (!backlog.lines_.empty()) {
    Backlog::Line& line = backlog.lines_.begin()->second;
    if (!erase_some(line.waiting, count) || !erase_some(line.retrying, count) || count == 0) return false;
    --count;
    backlog.lines_.erase(backlog.lines_.begin());
  }
  return true;
}

}  // namespace conclave::coordination
