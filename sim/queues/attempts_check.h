// Checks, from the state alone, that `attempts` is a limit. It counts each task's own failures and lone crashes since
// it was put or an operator retried it. Each must have been charged, and after the last the task must not start again.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "keyspace/interface.h"

namespace conclave::sim {

// The error by which a worker says that a failure is no refusal by the cluster.
inline constexpr const char* kOwnFailure = "its own fault";

class AttemptsCheck {
 public:
  // Call this after each change. `do_crashes_count` says that every session which ends has crashed, and that no outage
  // excuses it. Returns a violation, or an empty string.
  [[nodiscard]] std::string look(const keyspace::View& view, bool do_crashes_count);

 private:
  struct Run {
    std::string queue;
    Revision put_at;
    Revision token;
    LeaseId lease;
    LogIndex seen_at;
    bool was_closed = false;  // its namespace, which may have opened again before the run's end is seen
  };
  struct Used {
    Revision put_at;
    uint32_t attempts = 0;
    bool has_crashed = false;  // that is charged when the task starts again
  };

  void on_end(const keyspace::View& view, const std::string& task, const Run& run);
  [[nodiscard]] std::string on_start(const keyspace::View& view, const std::string& task, const Run& run);

  Revision followed_;
  std::map<std::string, Run> runs_;  // by the task's key
  std::map<std::string, Used> used_;
  bool had_quota_ = false;
};

}  // namespace conclave::sim
