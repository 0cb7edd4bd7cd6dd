// The key in which `conclave kv restore` records how far it has brought back one queue from one backup. A task that is
// missing from the cluster may have been brought back and finished since, and only this key can tell.
#pragma once

#include <compare>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "cli/restore/restore_calls.h"

namespace conclave::cli {

inline constexpr std::string_view kRestoreProgressPrefix = "/conclave-restore/";

// A task's place in the order of its queue, as the backup has it.
struct TaskPlace {
  int64_t revision = 0;
  std::string task;
  friend auto operator<=>(const TaskPlace&, const TaskPlace&) = default;
};

struct RestoreProgress {
  // A call that enqueues delayed tasks. It cannot update this key, so it is announced here first.
  struct Attempt {
    std::string name_prefix;
    std::string first_task;
    TaskPlace last;
    int64_t announced_at = 0;  // the revision of the announcement
  };

  std::string run;    // identifies the command that wrote last
  uint64_t step = 0;  // makes each value of a run unique, so that a delayed request finds its condition false
  // Tasks that were written after this revision may still lack their facts. It is zero once a run has finished.
  int64_t unfinished_since = 0;
  // The last task that was dealt with, for each prefix of the tasks' names that has been restored.
  std::map<std::string, TaskPlace> reached;
  std::optional<Attempt> attempt;

  [[nodiscard]] bool covers(const TaskPlace& place) const;
  void advance(const std::string& name_prefix, const TaskPlace& place);
  [[nodiscard]] std::string encode() const;
};

[[nodiscard]] std::string restore_progress_key(uint64_t backup_id, const std::string& queue);
[[nodiscard]] std::string declaration_key_of(const std::string& queue);
// A key that does not exist gives no progress.
[[nodiscard]] Outcome<RestoreProgress> decode_restore_progress(const mvccpb::KeyValue& stored);
// Finds out whether the announced attempt took effect, and removes it. The answer is final only if the key has been
// written since the announcement.
[[nodiscard]] Outcome<> settle_attempt(RestoreCalls& calls, const std::string& queue, RestoreProgress& progress);

}  // namespace conclave::cli
