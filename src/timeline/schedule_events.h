// Derives the events of schedules from the changes of their definitions, their progress and their tasks.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "coordination/schedule/schedule_records.h"
#include "timeline/record.h"

namespace conclave::timeline {

struct ScheduleEvent {
  Cause cause = Cause::kChanged;
  std::string schedule;
  std::string task;  // the key of a run
  std::string detail;
  uint64_t skip_cause = 0;
};

// `event` is a change of a schedule's definition. The details never have its value.
[[nodiscard]] std::optional<ScheduleEvent> event_of_definition(const keyspace::Version& event);
// Returns nullopt unless the task's record says that a run was put, retried or has ended for good.
[[nodiscard]] std::optional<ScheduleEvent> event_of_run(const keyspace::View& view, const Record& task);

// A progress has only totals, so this remembers the previous ones.
class ProgressEvents {
 public:
  void load(const keyspace::View& view);
  [[nodiscard]] std::vector<ScheduleEvent> on_change(const keyspace::View& view, ByteView record_key);

 private:
  struct Known {
    decltype(coordination::ScheduleProgress::skipped) skipped{};
    bool is_reset = false;
  };
  std::map<std::string, Known> known_;
};

}  // namespace conclave::timeline
