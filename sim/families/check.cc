#include "sim/families/check.h"

#include <algorithm>
#include <set>

#include <fmt/format.h>

#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "sim/region/keys_with_prefix.h"

namespace conclave::sim {

using coordination::item_key;

Family Family::of_parent(ByteView value) {
  return {.name = std::string(value.substr(2)),
          .children = static_cast<uint32_t>(value[0] - '0'),
          .runs_after_failures = value[1] == '+'};
}

std::string Family::parents_value() const {
  return fmt::format("{}{}{}", children, runs_after_failures ? '+' : ' ', name);
}

std::string FamilyCheck::queue_of_parent(Family::Fate fate) const {
  return item_key(space_, fate == Family::Fate::kBrief ? "brief" : "parents");
}

std::string FamilyCheck::queue_of_children(Family::Fate fate) const {
  if (fate == Family::Fate::kBrief) return queue_of_parent(fate);
  return item_key(space_, fate == Family::Fate::kPurged ? "purged" : "children");
}

std::vector<std::string> FamilyCheck::queues() const {
  using enum Family::Fate;
  return {queue_of_parent(kCalm), queue_of_parent(kBrief), queue_of_children(kCalm), queue_of_children(kPurged)};
}

void FamilyCheck::expect(bool is_true, const Family& family, std::string_view otherwise) {
  if (!is_true && violation_.empty()) violation_ = fmt::format("the parent {} {}", family.name, otherwise);
}

void FamilyCheck::note_deletion(const std::string& child, LeaseId worker) {
  deletions_.emplace_back(child.substr(0, child.find(':')), worker);
}

void FamilyCheck::check_starts(const keyspace::View& view) {
  std::erase_if(deletions_, [&](const auto& deletion) {
    if (view.lease(deletion.second)) return false;
    may_lack_record_.insert(deletion.first);
    return true;
  });
  for (const Family::Fate fate : {Family::Fate::kCalm, Family::Fate::kBrief}) {
    const std::string owned = coordination::ownership_key(queue_of_parent(fate), {});
    for (const keyspace::KeyValue& owner : keys_with_prefix(view, owned)) {
      const Family family{.name = std::string(owner.key.substr(owned.size()))};
      if (family.name.contains(':')) continue;
      for (const keyspace::KeyValue& child :
           keys_with_prefix(view, item_key(queue_of_children(family.fate()), family.name + ':')))
        expect(child.create > owner.create, family, fmt::format("has started while {} was there", child.key));
    }
  }
}

void FamilyCheck::check_deaths(const keyspace::View& view) {
  std::set<ByteView> copies;
  for (const keyspace::KeyValue& copy : keys_with_prefix(view, item_key(queue_of_failures(), {})))
    copies.insert(copy.value);
  for (const Family::Fate fate : {Family::Fate::kCalm, Family::Fate::kBrief}) {
    const std::string queue = coordination::dead_letter_queue_name(queue_of_parent(fate));
    for (const keyspace::KeyValue& dead : keys_with_prefix(view, item_key(queue, {}))) {
      const Family family = Family::of_parent(dead.value);
      const std::string error = coordination::task_record(view, queue, dead).error;
      const bool may_die =
          family.is_disturbed() || (may_lack_record_.contains(family.name) && error.contains("left no record"));
      expect(may_die && !family.runs_after_failures, family, "has died without a reason: " + error);
      expect(error.contains(family.name + ':'), family, "has died of an error that names no child: " + error);
      expect(copies.contains(dead.value), family, "has died, and the queue for that has no copy");
      if (deaths_.try_emplace(family.name, dead.create).second) ++counts_["parents that died"];
    }
  }
}

std::string FamilyCheck::find_unfinished(const keyspace::View& view) const {
  for (const std::string& queue : queues()) {
    if (const auto tasks = keys_with_prefix(view, item_key(queue, {})); !tasks.empty())
      return std::string(tasks.front().key);
  }
  return {};
}

void FamilyCheck::check_outcomes(const Family& family, const v1::OutcomeList& list) {
  std::set<std::string> names;
  uint32_t children = 0;
  // A purge that forgets results may come just after the parent's start.
  const bool may_see_failure =
      family.is_disturbed() && (family.runs_after_failures || family.fate() == Family::Fate::kPurged);
  for (const v1::AwaitedOutcome& outcome : list.outcomes()) {
    const std::string& task = outcome.task();
    if (std::ranges::count(task, ':') == 1) ++children;
    ++counts_[fmt::format("children read as {}", v1::AwaitedOutcome::Ending_Name(outcome.ending()))];
    const bool is_excused = outcome.ending() == v1::AwaitedOutcome::MISSING && may_lack_record_.contains(family.name);
    expect(outcome.ending() == v1::AwaitedOutcome::DONE || may_see_failure || is_excused, family,
           "has read that " + outcome.error());
    if (outcome.ending() == v1::AwaitedOutcome::MISSING) continue;
    expect(task.starts_with(family.name + ':') && names.insert(task).second, family, "has read too much: " + task);
    // Only the first child is ever deleted by its worker's transaction.
    const bool is_its = outcome.result() == task || (outcome.result().empty() && task.ends_with(":0"));
    expect(outcome.ending() != v1::AwaitedOutcome::DONE || is_its, family, "has read a wrong result of " + task);
  }
  expect(children == family.children, family, fmt::format("has read {} of {} children", children, family.children));
  if (deaths_.contains(family.name)) ++counts_["parents that were repaired"];
  if (family.fate() == Family::Fate::kBrief) ++counts_["results read after their time"];
}

}  // namespace conclave::sim
