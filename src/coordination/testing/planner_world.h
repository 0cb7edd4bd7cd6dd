// The world in which the tests of the planner run.
#pragma once

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "coordination/pool/planner.h"

namespace conclave::coordination {

// A fake keyspace that applies the planner's steps immediately. Workers release items only when the test says so.
class PlannerWorld {
 public:
  explicit PlannerWorld(const Planner::Settings& settings = {}) : planner(settings) {}

  void worker(const std::string& name, int64_t lease, uint32_t capacity = 4000, uint32_t weight = 1) {
    planner.set_worker(now, name,
                       {.lease = LeaseId(lease), .record_written_at = {}, .capacity = capacity, .weight = weight});
    leases[name] = lease;
  }
  void drain(const std::string& name) {
    planner.set_worker(now, name, {.lease = LeaseId(leases.at(name)), .record_written_at = {}, .is_drained = true});
  }
  void weigh(const std::string& item, uint32_t weight) {
    weights[item] = weight;
    refresh_item(item);
  }
  void give_back(const std::string& item) {
    owners.erase(item);
    refresh_item(item);
  }
  void make(size_t items) {
    for (size_t i = 0; i < items; ++i) make(fmt::format("i{:04}", i));
  }
  void make(const std::string& item) {
    created[item] = ++revision;
    refresh_item(item);
  }
  void end(const std::string& item) {
    created.erase(item);
    refresh_item(item);
  }
  void refresh_item(const std::string& item, Planner::Cause cause = Planner::Cause::kOrdinaryChange) {
    std::optional<Planner::Owner> owner;
    const auto owned = owners.find(item);
    if (owned != owners.end()) {
      const Ownership& by = owned->second;
      owner = {.token = Revision(by.token), .lease = LeaseId(by.lease), .worker = by.worker, .next = by.next};
    }
    const auto made = created.find(item);
    planner.set_item(now, item, Revision(made == created.end() ? 0 : made->second), owner, cause, std::nullopt,
                     weights.contains(item) ? weights.at(item) : 1);
  }
  // Applies one batch of steps and formats them: "+ITEM>WORKER" is a grant, and "-ITEM<WORKER>NEXT" a recall.
  std::string turn(size_t steps_max = 10'000) {
    std::string out;
    std::vector<std::string> items;
    for (const Planner::Step& step : planner.take_steps(now, steps_max)) {
      const std::string item(step.item);
      const std::string next = step.next == nullptr ? "-" : step.next->name;
      items.push_back(item);
      ++steps;
      if (!out.empty()) out += ' ';
      if (step.kind == Planner::Step::Kind::kGrant) {
        EXPECT_FALSE(owners.contains(item));
        owners[item] = {.token = ++revision, .lease = step.worker->lease.value(), .worker = step.worker->name};
        out += fmt::format("+{}>{}", item, step.worker->name);
      } else {
        EXPECT_EQ(owners.at(item).token, step.token.value());
        owners.at(item).next = next;
        ++recall_count;
        out += fmt::format("-{}<{}>{}", item, step.worker->name, next);
      }
    }
    for (const std::string& item : items) refresh_item(item);
    return out;
  }
  // Makes the workers release all recalled items, unless they are stuck, and the items that they fail.
  bool answer() {
    std::vector<std::string> back;
    for (const auto& [item, owned] : owners) {
      const bool fails = broken.contains(owned.worker) || item.starts_with("bad");
      if (fails || (!owned.next.empty() && !stuck.contains(owned.worker))) back.push_back(item);
    }
    for (const std::string& item : back) give_back(item);
    return !back.empty();
  }
  void settle() {
    for (int left = 10'000; !turn().empty() || answer(); --left) {
      ASSERT_GT(left, 0) << "it does not come to rest";
    }
  }
  // Lets time pass as the leader does, which plans only at the planner's deadlines.
  void run_for(Duration time) {
    const Instant end = now + time;
    for (settle(); planner.next_deadline() <= end; settle()) now = std::max(now, planner.next_deadline());
    now = end;
  }
  void expire(const std::string& worker) {
    const int64_t lease = leases.at(worker);
    planner.remove_worker(now, worker);
    std::vector<std::string> lost;
    for (const auto& [item, owned] : owners) {
      if (owned.lease == lease) lost.push_back(item);
    }
    for (const std::string& item : lost) {
      owners.erase(item);
      refresh_item(item, Planner::Cause::kExpired);
    }
  }
  [[nodiscard]] size_t count(const std::string& worker) const {
    return static_cast<size_t>(
        std::ranges::count_if(owners, [&](const auto& each) { return each.second.worker == worker; }));
  }
  [[nodiscard]] std::string set_aside() const {
    std::string names;
    for (const v1::WorkerTrouble& each : planner.workers_set_aside(now))
      names += (names.empty() ? "" : " ") + each.worker();
    return names;
  }
  [[nodiscard]] std::string why(const std::string& item) const {
    const auto summary = planner.summary(item);
    return summary ? v1::Unserved_Name(summary->why) : "unknown";
  }

  struct Ownership {
    int64_t token = 0;
    int64_t lease = 0;
    std::string worker;
    std::string next;
  };
  Planner planner;
  Instant now{std::chrono::hours(1)};
  int64_t revision = 1;
  std::map<std::string, int64_t> created;
  std::map<std::string, Ownership> owners;
  std::map<std::string, int64_t> leases;
  std::map<std::string, uint32_t> weights;
  std::set<std::string> broken;  // workers that fail every item
  std::set<std::string> stuck;   // workers that ignore recalls
  size_t steps = 0;
  size_t recall_count = 0;
};

}  // namespace conclave::coordination
