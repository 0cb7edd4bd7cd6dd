// Finds deadlocks and long waits among the locks that have waiters.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "conclave/v1/lock.pb.h"
#include "diagnosis/problem.h"

namespace conclave::diagnosis {

// What the rules need of a lock. A whole description can have 100 KB.
struct ContendedLock {
  explicit ContendedLock(const v1::LockDescription& lock);

  std::string name;
  v1::LockClaim owner;
  int64_t longest_wait_ms = -1;  // negative if the last waiter has gone
  bool is_registry =
      false;  // nobody waits for a lock: the keys register services, or are candidates of etcd's election
  std::vector<int64_t> holders;  // by their leases
  // The leases that have waited for a while, and go on waiting as long as any of the holders keeps the lock.
  std::vector<int64_t> blocked;
};

// The deadlocks come first. A wait that is part of one is not reported again.
[[nodiscard]] Problems lock_problems(const std::vector<ContendedLock>& locks, int64_t long_wait_ms);

}  // namespace conclave::diagnosis
