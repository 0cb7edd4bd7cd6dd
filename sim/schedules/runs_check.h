// Checks what becomes of the schedules' runs after they were put, against the committed history:
// - Without overlap, no two runs of a schedule have a worker at once, even if dead ones are retried.
// - The leader drops only a run that has never started, and counts it. Without faults, it does so at the right time.
// - The progress says that the last run has died or was dropped, and counts a series of such runs.
// - Outside its gaps, a server's timeline has exactly the changes, runs and skips of each schedule.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "coordination/schedule/schedule_records.h"
#include "sim/node/node_check.h"
#include "sim/run/runner.h"
#include "sim/timeline/check.h"
#include "sim/world/world.h"

namespace conclave::sim {

class RunsCheck final : public NodeCheck::Observer {
 public:
  RunsCheck(World& world, NodeCheck& check, bool is_fault_free, RunResult& result);

  // Returns a violation, or "".
  [[nodiscard]] std::string compare_with(const TimelineCheck::Answer& timeline) const;

 private:
  struct Schedule {
    coordination::ScheduleDefinition definition;
    coordination::ScheduleProgress progress;
    // An assignment that was decided before the schedule existed can follow it in the log, but only one.
    bool is_known_to_queues = false;
    std::set<std::string> own_runs;  // without those that an earlier schedule of this name has left
    std::set<std::string> unstarted;
    int64_t unseen_drops = 0;  // counted by the current command
  };

  void on_command(const NodeCheck::AppliedCommand& command) override { command_ = command; }
  void on_event(int64_t /*revision*/, const NodeCheck::Event& event) override { events_.push_back(event); }
  void on_lease_ended(LeaseId, bool) override {}
  void on_command_end() override;
  void on_definition(const std::string& name, const NodeCheck::Event& event);
  void on_progress(const std::string& name, const std::string& value);
  void on_record_erased(const std::string& key);
  void on_start(const std::string& task);
  void on_task(const std::string& task, bool is_put);
  void check_failure(const Schedule& schedule, const std::string& task, v1::LastRun::State end);
  [[nodiscard]] int64_t ms_after_deadline(const Schedule& schedule, const std::string& task) const;
  void expect_record(const std::string& name, const std::string& what);

  World& world_;
  NodeCheck& check_;
  const bool is_fault_free_;
  RunResult& result_;
  NodeCheck::AppliedCommand command_;
  std::vector<NodeCheck::Event> events_;  // of that command
  std::map<std::string, Schedule> schedules_;
  std::set<std::string> running_;
  std::set<std::string> tasks_;
  std::set<std::pair<uint64_t, std::string>> records_;  // each with its entry
};

}  // namespace conclave::sim
