// A schedule has the cluster put a task into a queue, once for each time at which a cron expression is due.
//
//   auto created = client.create_schedule("nightly", "30 2 * * *", "jobs", {.time_zone = "Europe/Berlin"});
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace conclave::client {

struct ScheduleOptions {
  std::string time_zone = "UTC";
  std::string value{};                    // of each task
  std::chrono::milliseconds late_max{0};  // A run that would be put later is skipped. Zero means no limit.
  bool allow_overlap = false;             // Put a task even while that of the run before is in the queue.
  bool replace = false;                   // If the schedule has other settings, give it these.
  // A run that no worker has started this long after it was due is dropped. Zero means no limit.
  std::chrono::milliseconds start_within{0};
};

struct ScheduleDescription {
  using Time = std::chrono::sys_time<std::chrono::milliseconds>;
  std::string name{};
  std::string expression{};
  std::string time_zone{};
  std::string queue{};
  std::string value{};
  std::chrono::milliseconds late_max{0};
  bool allow_overlap = false;
  bool paused = false;
  std::vector<Time> next{};  // the next three runs
  std::optional<Time> last{};
  uint64_t runs = 0;
  std::map<std::string, uint64_t> skipped{};  // by cause, such as OVERLAP (schedule.proto)
  std::chrono::milliseconds start_within{0};
  std::string last_state{};  // of the last run, such as RUNNING, DONE or DEAD; empty if none is known
};

}  // namespace conclave::client
