// Checks the tasks that schedules put, and their counts of skipped runs, against the committed history:
// - The instants of a schedule's tasks rise, so none fires twice. Only a reset or a deletion starts them again.
// - Each instant that the leader passes has fired or is counted as skipped.
// - No instant fires before a majority of the wall clocks has come near it.
// - No run is put beside the one before, unless that is allowed.
// - The local times of runs at fixed times rise too, although the servers have different rules for the zone.
//
// All the suite's expressions are due at the multiples of a period, so the check needs none of the product's calendar.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "coordination/schedule/schedule_records.h"
#include "sim/node/node_cluster.h"
#include "sim/run/runner.h"
#include "sim/world/world.h"

namespace conclave::sim {

struct PeriodicExpression {
  const char* text;
  int64_t seconds;
  bool is_fixed_time = false;
};
inline constexpr PeriodicExpression kPeriodicExpressions[] = {{"@every 1s", 1},  {"@every 2s", 2},
                                                              {"@every 3s", 3},  {"* * * * *", 60},
                                                              {"@hourly", 3600}, {"0-59 0-23 * * *", 60, true}};
inline constexpr std::string_view kScheduledQueue = "jobs";
// In runs with faults, this zone is one hour ahead of UTC for even machines, and two hours for odd ones.
inline constexpr std::string_view kDisputedZone = "Etc/GMT-1";

// `text` begins like 2026-01-01T00:00:07Z.
[[nodiscard]] int64_t instant_in_task_name(const std::string& text);

// The teams have schedules too, below their prefixes.
[[nodiscard]] inline bool is_operators_schedule(std::string_view name) {
  return !name.contains('/');
}

class SchedulesCheck final : public NodeCheck::Observer {
 public:
  SchedulesCheck(World& world, NodeCluster& cluster, bool is_fault_free, RunResult& result);

  // Call this before a wall clock is set back, and often in between, because the nemesis sets clocks too.
  void read_clocks();
  [[nodiscard]] uint64_t runs_of(const std::string& name) const;

 private:
  struct Schedule {
    coordination::ScheduleDefinition definition;
    coordination::ScheduleProgress progress;
    int64_t last_fired = 0;
    int64_t last_fired_local = 0;
    std::string last_task;
    uint64_t runs = 0;
    uint64_t runs_in_command = 0;
  };

  void on_command(const NodeCheck::AppliedCommand& command) override;
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId, bool) override {}
  void on_command_end() override;
  [[nodiscard]] int64_t offset_for_proposer(const Schedule& schedule) const;
  void check_run(const std::string& name, int64_t instant, Schedule& schedule);
  void check_accounts(const std::string& name, const Schedule& schedule, const coordination::ScheduleProgress& after);

  World& world_;
  NodeCluster& cluster_;
  NodeCheck& check_;
  const bool is_fault_free_;
  RunResult& result_;
  std::map<std::string, Schedule> schedules_;
  std::set<std::string> tasks_;
  std::vector<int64_t> highest_wall_seconds_;  // by machine
  bool is_leaders_command_ = false;
  size_t proposer_ = 0;                                            // the machine
  std::map<std::string, coordination::ScheduleProgress> written_;  // by the current command
};

}  // namespace conclave::sim
