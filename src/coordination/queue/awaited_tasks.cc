#include "coordination/queue/awaited_tasks.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "base/mark.h"
#include "base/to_text.h"
#include "coordination/queue/child_errors.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

// Reading an end record in the order of the keys costs a fraction of what a changed task does.
constexpr size_t kRecordsPerKey = 8;
constexpr size_t kCycleStepsMax = 16;
// If a name has more parents than this, one of the others is taken to need its results.
constexpr size_t kParentsConsultedMax = 8;

}  // namespace

template <class Names, class Visit>
bool AwaitedTasks::any_that_includes(Names& names, ByteView key, Visit visit) {
  const auto visit_name = [&](ByteView name) {
    const auto found = names.find(name);
    return found != names.end() && visit(*found);
  };
  for (size_t colon = key.find(':', key.rfind('/')); colon < key.size() - 1; colon = key.find(':', colon + 1)) {
    if (visit_name(key.substr(0, colon + 1))) return true;
  }
  return visit_name(key);
}

// ---- Following the state ----

void AwaitedTasks::begin_rebuild(Garbage& garbage) {
  garbage.take(names_by_parent_);
  garbage.take(awaited_);
  garbage.take(names_to_examine_);
  garbage.take(names_to_announce_);
  garbage.take(vanished_tasks_);
  weighings_.clear();
  next_record_to_load_.emplace();
}

void AwaitedTasks::reload(ByteView queue) {
  const std::string prefix = item_key(queue, {});
  for (auto at = awaited_.lower_bound(prefix); at != awaited_.end() && at->first.starts_with(prefix); ++at)
    forget_count(*at);
}

void AwaitedTasks::on_after_record(const keyspace::View& view, ByteView record_key) {
  std::vector<ByName::iterator> before;
  if (const auto known = names_by_parent_.find(record_key); known != names_by_parent_.end()) {
    before = std::move(known->second);
    for (const ByName::iterator& name : before) name->second.parents.erase(known->first);
    names_by_parent_.erase(known);
  }
  const keyspace::Record* const stored = view.system_record(record_key);
  if (const auto record = stored == nullptr ? std::nullopt : decode_after_record(stored->value)) {
    const bool is_dead =
        parse_task_record_key(record_key, kAfterRecordPrefix).value_or(TaskName()).queue.ends_with(kDeadSide);
    std::vector<ByName::iterator>& names = names_by_parent_[std::string(record_key)];
    for (const v1::Awaited& awaited : record->after.awaited()) {
      const auto [name, is_new] = awaited_.try_emplace(awaited.name());
      name->second.parents.emplace(record_key);
      names.push_back(name);
      if (is_new) names_to_examine_.insert(name->first);
      // A parent that is retried gets another chance.
      if (!is_dead && std::exchange(name->second.is_too_large, false)) names_to_announce_[name->first].clear();
    }
  }
  for (const ByName::iterator& name : before) {
    if (!name->second.parents.empty()) continue;
    names_to_examine_.erase(name->first);
    names_to_announce_.erase(name->first);
    // A follower does not learn that the leader could write no record.
    for (auto at = vanished_tasks_.lower_bound(name->first);
         at != vanished_tasks_.end() && AwaitedName(name->first).includes(*at);) {
      const bool is_awaited_by_another =
          any_that_includes(awaited_, *at, [](const auto& entry) { return !entry.second.parents.empty(); });
      at = is_awaited_by_another ? std::next(at) : vanished_tasks_.erase(at);
    }
    awaited_.erase(name);
  }
}

void AwaitedTasks::on_task_changed(ByteView key, bool may_have_finished) {
  (void)any_that_includes(awaited_, key, [&](ByName::value_type& entry) {
    if (may_have_finished || entry.second.stage != Awaited::Stage::kUnfinished) forget_count(entry);
    return false;
  });
}

void AwaitedTasks::on_task_vanished(ByteView key) {
  if (any_that_includes(awaited_, key, [](const auto& /*entry*/) { return true; })) vanished_tasks_.emplace(key);
  on_task_changed(key, true);
}

void AwaitedTasks::forget_vanished_task(const std::string& key) {
  if (vanished_tasks_.erase(key) > 0) on_task_changed(key, true);
}

bool AwaitedTasks::is_finished(const keyspace::View& view, ByteView name) const {
  const auto vanished = vanished_tasks_.lower_bound(name);
  return (vanished == vanished_tasks_.end() || !AwaitedName(name).includes(*vanished)) &&
         AwaitedName(name).is_finished(view);
}

void AwaitedTasks::forget_count(ByName::value_type& entry) {
  const Awaited::Stage before = std::exchange(entry.second.stage, Awaited::Stage::kUnknown);
  if (before == Awaited::Stage::kCounted) names_to_announce_[entry.first].clear();
  if (before != Awaited::Stage::kUnknown) names_to_examine_.insert(entry.first);
}

// ---- Work in slices ----

void AwaitedTasks::work(const keyspace::View& view, size_t keys_max, const OnParent& on_parent) {
  if (next_record_to_load_) load(view, keys_max, on_parent);
  for (size_t used = 0; used < keys_max && !names_to_examine_.empty();) used += examine(view, keys_max - used);
  for (size_t used = 0; used < keys_max && !names_to_announce_.empty();) used += announce(keys_max - used, on_parent);
  for (size_t used = 0; used < keys_max && !weighings_.empty();) used += weigh(view, keys_max - used);
}

void AwaitedTasks::load(const keyspace::View& view, size_t keys_max, const OnParent& on_parent) {
  std::vector<std::string> keys;
  view.scan_records(kAfterRecordPrefix, next_record_to_load_.value_or(""), keys_max,
                    [&](ByteView key, const keyspace::Record& /*record*/) {
                      keys.emplace_back(key);
                      return true;
                    });
  next_record_to_load_ = keys.size() < keys_max ? std::nullopt : std::optional(keys.back() + '\0');
  for (const std::string& key : keys) {
    on_after_record(view, key);
    if (const std::optional<TaskName> parent = parse_task_record_key(key, kAfterRecordPrefix)) on_parent(*parent);
  }
}

size_t AwaitedTasks::examine(const keyspace::View& view, size_t keys_max) {
  using enum Awaited::Stage;
  auto next = names_to_examine_.upper_bound(last_examined_);
  if (next == names_to_examine_.end()) next = names_to_examine_.begin();
  last_examined_ = *next;
  Awaited& awaited = awaited_.find(*next)->second;
  const AwaitedName name(last_examined_);
  if (awaited.stage == kUnknown) {
    awaited.stage = is_finished(view, last_examined_) ? kCounting : kUnfinished;
    awaited.next_to_count.clear();
    awaited.ended = {};
    awaited.failure.clear();
    awaited.child_error.clear();
  }
  const uint64_t ended_before = awaited.ended.all;
  if (awaited.stage == kCounting) {
    const auto count = [&](ByteView task, const EndRecord& record) {
      awaited.ended.add(name, task);
      if (!is_done(record.ending) && awaited.failure.empty()) {
        awaited.failure = describe_awaited_failure({.queue = name.queue(), .task = task}, record.ending);
        awaited.child_error = record.value;
      }
      return true;
    };
    if (auto rest = name.scan_ends(view, awaited.next_to_count, keys_max * kRecordsPerKey, count)) {
      awaited.next_to_count = std::move(*rest);
      return keys_max;
    }
    awaited.stage = kCounted;
    names_to_announce_[last_examined_].clear();
  }
  names_to_examine_.erase(next);
  return 1 + ((awaited.ended.all - ended_before) / kRecordsPerKey);
}

size_t AwaitedTasks::announce(size_t keys_max, const OnParent& on_parent) {
  const auto first = names_to_announce_.begin();
  const std::set<std::string, KeyLess>& parents = awaited_.find(first->first)->second.parents;
  size_t count = 0;
  auto parent = parents.lower_bound(first->second);
  for (; parent != parents.end() && count < keys_max; ++parent, ++count) {
    if (const std::optional<TaskName> name = parse_task_record_key(*parent, kAfterRecordPrefix)) on_parent(*name);
  }
  if (parent == parents.end()) {
    names_to_announce_.erase(first);
  } else {
    first->second = *parent;
  }
  return std::max<size_t>(count, 1);
}

// ---- Verdicts ----

AwaitedTasks::Verdict AwaitedTasks::verdict_on(const v1::After& after) const {
  Verdict verdict;
  std::string& error = verdict.error;
  bool is_blocked = false;
  for (const v1::Awaited& each : after.awaited()) {
    const auto found = awaited_.find(each.name());
    if (found != awaited_.end() && found->second.is_too_large) {
      return {.error = fmt::format("RESULTS_FULL: the results of {} do not fit into their share of the quota",
                                   to_short_text(each.name()))};
    }
    is_blocked = is_blocked || found == awaited_.end() || found->second.stage != Awaited::Stage::kCounted;
    if (is_blocked || !error.empty() || after.runs_after_failures()) continue;
    error = found->second.failure;
    if (!found->second.child_error.empty()) {
      verdict.child_queue = AwaitedName(each.name()).queue();
      verdict.child_error = found->second.child_error;
    }
    if (const uint64_t missing = found->second.ended.missing_of(each); error.empty() && missing > 0) {
      error = fmt::format("{} of the awaited tasks {} left no record: deleted, or its queue has not kept its result",
                          missing, to_short_text(each.name()));
    }
  }
  if (is_blocked) return {};
  verdict.may_run = error.empty();
  return verdict;
}

bool AwaitedTasks::expect_counted_tasks(v1::After& after) const {
  bool has_grown = false;
  for (v1::Awaited& each : *after.mutable_awaited()) {
    const auto found = awaited_.find(each.name());
    if (found == awaited_.end() || found->second.stage != Awaited::Stage::kCounted) continue;
    if (!AwaitedName(each.name()).is_prefix() ||
        found->second.ended.all <= std::max<uint64_t>(each.present(), each.count()))
      continue;
    each.set_present(static_cast<decltype(each.present())>(found->second.ended.all));
    has_grown = true;
  }
  return has_grown;
}

AwaitedTasks::Need AwaitedTasks::need_for_results(const keyspace::View& view, const Awaited& awaited) {
  Need need = awaited.parents.size() > kParentsConsultedMax ? Need::kOfWaitingParent : Need::kNone;
  for (const std::string& record_key : awaited.parents | std::views::take(kParentsConsultedMax)) {
    const TaskName parent = parse_task_record_key(record_key, kAfterRecordPrefix).value_or(TaskName());
    if (!parent.queue.ends_with(kDeadSide)) {
      need =
          std::max(need, find_owner(view, parent.queue, parent.task) ? Need::kOfRunningParent : Need::kOfWaitingParent);
    } else if (find_end_record(view, {.queue = parent.queue.substr(0, parent.queue.size() - kDeadSide.size()),
                                      .task = parent.task})) {
      need = std::max(need, Need::kOfDeadParent);
    }
  }
  return awaited.is_too_large && need != Need::kOfRunningParent ? Need::kNone : need;
}

bool AwaitedTasks::is_awaited(const keyspace::View& view, const TaskName& name) const {
  if (next_record_to_load_) return view.may_have_records(kAfterRecordPrefix);
  return !awaited_.empty() && any_that_includes(awaited_, item_key(name.queue, name.task), [&](const auto& entry) {
    return need_for_results(view, entry.second) != Need::kNone;
  });
}

void AwaitedTasks::begin_weighing(keyspace::NamespaceId share_owner, int64_t share_bytes,
                                  std::function<bool(ByteView queue)> is_in_share) {
  if (std::ranges::count(weighings_, share_owner, &Weighing::share_owner) == 0)
    weighings_.push_back(
        {.share_owner = share_owner, .share_bytes = share_bytes, .is_in_share = std::move(is_in_share)});
}

size_t AwaitedTasks::weigh(const keyspace::View& view, size_t keys_max) {
  Weighing& scale = weighings_.front();
  const auto entry = awaited_.lower_bound(scale.name);
  if (entry == awaited_.end()) {
    // A queue is held back at four fifths of its share. With less than this, results that will expire are to blame.
    const auto largest = awaited_.find(scale.largest);
    if (largest != awaited_.end() && scale.total_bytes >= scale.share_bytes / 4 * 3) {
      REACHED(queue_family_too_large);
      largest->second.is_too_large = true;
      names_to_announce_[largest->first].clear();
    }
    weighings_.pop_front();
    return 1;
  }
  if (entry->first != scale.name) {
    scale.name = entry->first;
    scale.next_task.clear();
    scale.bytes_of_name = 0;
  }
  const AwaitedName name(entry->first);
  size_t records = 0;
  // A parent that runs frees its results soon.
  const Need need = scale.is_in_share(name.queue()) ? need_for_results(view, entry->second) : Need::kNone;
  if (need == Need::kOfDeadParent || need == Need::kOfWaitingParent) {
    const auto add = [&](ByteView task, const EndRecord& /*record*/) {
      const std::string key = record_key_of_task(kResultTimerPrefix, {.queue = name.queue(), .task = task});
      scale.bytes_of_name += keyspace::OutputBytes::of_record(key, view.system_record(key)->value.size()).results;
      ++records;
      return true;
    };
    if (auto rest = name.scan_ends(view, scale.next_task, keys_max, add)) {
      scale.next_task = std::move(*rest);
      return keys_max;
    }
    scale.total_bytes += scale.bytes_of_name;
    if (const std::pair rank(need == Need::kOfDeadParent, scale.bytes_of_name);
        scale.bytes_of_name > 0 && rank > scale.largest_rank) {
      scale.largest = scale.name;
      scale.largest_rank = rank;
    }
  }
  scale.name += '\0';
  return 1 + records;
}

// ---- Cycles ----

std::vector<std::string> AwaitedTasks::find_cycle(const keyspace::View& view, const std::string& task_key) {
  const auto after_of = [&view](const keyspace::KeyValue& task) {
    const ByteView queue = parse_item_key(task.key).value_or(PoolItemName()).pool;
    return queue.ends_with(kDeadSide) ? std::nullopt : find_after(view, queue, task);
  };
  std::vector<std::string> path;
  for (std::optional<keyspace::KeyValue> task = view.get(task_key); task && path.size() < kCycleStepsMax;) {
    path.emplace_back(task->key);
    const v1::After after = after_of(*task).value_or(v1::After());
    task.reset();
    for (const v1::Awaited& awaited : after.awaited()) {
      const AwaitedName name(awaited.name());
      const auto met = std::ranges::find_if(path, [&](const std::string& key) { return name.includes(key); });
      if (met != path.end()) return {met, path.end()};
      if (const auto first = task ? std::nullopt : name.first_task(view); first && after_of(*first)) task = first;
    }
  }
  return {};
}

}  // namespace conclave::coordination
