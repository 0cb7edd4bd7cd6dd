// Reads the keys of one prefix from a backup, with what `conclave kv restore` must know about their queues and pools.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "conclave/v1/move.pb.h"

namespace conclave::server {

struct SavedKey {
  std::string key;
  std::string value;
  int64_t create_revision = 0;
  int64_t mod_revision = 0;
  // The queue or pool of which the key would be a task or an item. It is empty if the key's name rules that out.
  std::string parent;
  // A task's remaining delay at the time of the backup, rounded up.
  uint64_t delay_ms = 0;
  // A task's failures, its uniqueness, what it awaits and the results of that, for Moves.Import.
  std::vector<v1::Fact> facts;

  [[nodiscard]] std::string task() const { return key.substr(parent.size() + 1); }
};

struct SavedKeys {
  uint64_t backup_id = 0;  // derived from the file's hash
  int64_t revision = 0;
  std::vector<SavedKey> keys;  // sorted, and without those that are leased or reserved
  size_t leased_keys = 0;
  std::set<std::string> schedules;  // those whose names have the prefix
  // If the prefix is exactly that of a queue with dead letters, this is theirs, which lies outside it.
  std::string dead_letter_prefix;
  // These two are not limited to the prefix. A queue that is not declared counts if one of its tasks has a record.
  std::map<std::string, v1::QueueSettings> queues;
  std::set<std::string> pools;
  // By queue, the settings `on_dead` that are left out of `queues`. A restore runs as root, and would lend root's
  // permissions to a setter who may have lost theirs.
  struct OnDead {
    std::string target;
    std::string setter;
  };
  std::map<std::string, OnDead> withheld_on_dead;
};

// Returns QUEUE for QUEUE.dead, and otherwise an empty string.
[[nodiscard]] std::string queue_of_dead_letters(std::string_view name);
// Fails as load_snapshot_file() does.
[[nodiscard]] Result<SavedKeys> read_saved_keys(const std::string& path, std::string_view prefix);

}  // namespace conclave::server
