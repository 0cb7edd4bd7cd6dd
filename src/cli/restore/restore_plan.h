// Compares the keys of a backup with the running cluster, and decides what `conclave kv restore` does with each.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "cli/restore/restore_calls.h"
#include "cli/restore/restore_progress.h"
#include "server/recovery/saved_keys.h"

namespace conclave::cli {

struct RestoreChoices {
  std::string prefix;
  bool overwrites = false;
  bool includes_tasks = false;
};

struct PlannedKey {
  enum class Kind : uint8_t { kKey, kItem, kTask, kDeadLetter, kOncePerRecord };
  enum class Action : uint8_t {
    kAdd,
    kOverwrite,
    kSame,
    // The others say why the key is left as it is.
    kDiffers,
    kNeedsTasksFlag,
    kLeased,
    kRestoredBefore,
    kNowAPool,
    kTooLarge,
    kNowAQueue,
    kCannotBeDelayed,
    kWrittenMeanwhile,
  };

  const server::SavedKey* saved = nullptr;
  Kind kind = Kind::kKey;
  Action action = Action::kAdd;
  // The key's revisions in the cluster at the time of the preview, or zero.
  int64_t create_revision = 0;
  int64_t mod_revision = 0;

  [[nodiscard]] bool is_written() const { return action == Action::kAdd || action == Action::kOverwrite; }
  [[nodiscard]] bool is_queued() const { return kind == Kind::kTask || kind == Kind::kDeadLetter; }
  // Dead letters are retried in the order in which they died.
  [[nodiscard]] TaskPlace place() const {
    return {
        .revision = server::queue_of_dead_letters(saved->parent).empty() ? saved->create_revision : saved->mod_revision,
        .task = saved->task()};
  }
};

// The tasks of a queue, or its dead letters.
struct PlannedQueue {
  std::string name;
  std::vector<size_t> keys;  // indexes into RestorePlan::keys, in the order of the queue
  // The queues through which these keys could reach a worker. Each must be paused, or must stay undeclared.
  std::vector<std::string> paused;
  std::vector<std::string> undeclared;
  mvccpb::KeyValue progress;  // as the preview saw it; its key is always set
};

struct RestorePlan {
  RestoreChoices choices;
  std::vector<PlannedKey> keys;      // sorted
  std::vector<PlannedQueue> queues;  // only those for which something is left to do
  size_t keys_only_in_cluster = 0;
  std::set<std::string> missing_pools;      // pools of the backup that are gone, although their items come back
  std::set<std::string> closed_namespaces;  // which only root can read and write
  std::set<std::string> hidden_names;       // names of which the user may not learn whether they are queues

  [[nodiscard]] bool changes_anything() const;
};

// It changes nothing. The plan points into `saved`.
[[nodiscard]] Outcome<RestorePlan> plan_restore(RestoreCalls& calls, const server::SavedKeys& saved,
                                                const RestoreChoices& choices);
// Returns the transaction that writes the key unless it has changed since the preview, or has become a task.
[[nodiscard]] etcdserverpb::TxnRequest conditional_write(const RestorePlan& plan, const PlannedKey& key);
// Reads the keys again, and marks each planned write whose value is not there.
[[nodiscard]] Outcome<> check_restored_keys(RestoreCalls& calls, RestorePlan& plan);
[[nodiscard]] v1::QueueSettings settings_in_declaration(const mvccpb::KeyValue& declaration);

}  // namespace conclave::cli
