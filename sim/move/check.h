// MoveCheck stands for the resources that locks, terms, items and tasks protect, remembers what the clusters have
// acknowledged, and reads both clusters' states. It checks rule 13 of docs/internals/safety.md.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "keyspace/interface.h"

namespace conclave::sim {

inline constexpr const char* kMovingNamespace = "pay";
// This one stays in the first cluster.
inline constexpr const char* kStayingNamespace = "stay";
inline constexpr const char* kMovingPool = "pay/shards";
// It is named like the namespace, so its dead letters lie outside the prefix.
inline constexpr const char* kMovingQueue = "pay";
inline constexpr uint32_t kMovingQueueAttempts = 2;
inline constexpr auto kMovingClaims = std::to_array<const char*>({"pay/lock/0", "pay/lock/1", "pay/election"});

// Returns null if the cluster has no such namespace.
[[nodiscard]] const keyspace::Namespace* moving_namespace_in(const keyspace::Keyspace& state);

class MoveCheck {
 public:
  // A token must never be below one that the resource has seen.
  void note_use(const std::string& resource, int64_t token);
  // A put was acknowledged. `is_ordered` means that it was sent after all earlier ones had their answers.
  void note_key(const std::string& key, bool is_ordered) { keys_.emplace(key, is_ordered ? ++last_position_ : 0); }
  void note_task(const std::string& task) { tasks_.insert(task); }
  // A worker has asked for the task to be deleted.
  void note_task_done(const std::string& task) { done_tasks_.insert(task); }
  // A worker has sent a transaction that deletes the task with this value.
  void note_transaction(const std::string& value) { deleted_values_.insert(value); }
  [[nodiscard]] bool may_be_deleted_by_worker(const std::string& value) const {
    return deleted_values_.contains(value);
  }
  // Call this after each step, with the newest state of each cluster.
  void check_states(const std::array<const keyspace::Keyspace*, 2>& states);
  // The cluster must have all that was acknowledged.
  void check_content(const keyspace::Keyspace& state);

  [[nodiscard]] uint64_t uses() const { return uses_; }
  [[nodiscard]] const std::string& violation() const { return violation_; }
  void violate(std::string text);

 private:
  // What a cluster had granted when its namespace was first seen without waiters.
  struct Drain {
    uint64_t move = 0;
    Revision revision;
    std::set<Revision> tokens;
  };
  void check_no_grant(const keyspace::Keyspace& state, const keyspace::MoveRecord& move, std::optional<Drain>& drain);

  std::map<std::string, int64_t> highest_tokens_;
  std::map<std::string, uint64_t> keys_;  // with their positions in the order of creation, or zero
  uint64_t last_position_ = 0;
  std::set<std::string> tasks_;
  std::set<std::string> done_tasks_;
  std::set<std::string> deleted_values_;
  std::array<std::optional<Drain>, 2> drains_;
  std::array<bool, 2> was_open_{};
  uint64_t uses_ = 0;
  std::string violation_;
};

}  // namespace conclave::sim
