// LocalStorage owns a running server's data directory: the identity and generation files, and the threads that write
// the log. It is used on the loop's thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "api/service.h"
#include "server/data_directory.h"
#include "server/slow_write_monitor.h"
#include "server/storage_threads.h"

namespace conclave::server {

// The only Raft group that a server runs.
inline constexpr GroupId kRaftGroup{1};

class LocalStorage {
 public:
  using OnResult = std::function<void(node::StorageResult result)>;

  // `on_result` is called on the loop's thread with the result of each job.
  LocalStorage(DataDirectory data, net::Loop& loop, OnResult on_result);

  // Returns the replica that was recovered from disk, if there was one. Later calls return nothing.
  [[nodiscard]] std::optional<node::RecoveredReplica> take_recovered();

  // Jobs are collected during a turn of the loop, and submitted together at its end.
  void add(node::StorageJob job) { threads_.add(std::move(job)); }
  void submit() { threads_.submit(); }

  [[nodiscard]] const Identity& identity() const { return identity_; }
  // Each of the next three functions writes a small file synchronously. A failure is only logged.
  void mark_removed();
  void mark_diverged(LogIndex index);
  void save_generation(const GenerationRecord& record);

  [[nodiscard]] bool is_full() const { return disk_full_; }
  void log_slow_writes(Instant now);
  // Fills in the fields of `condition` that describe the disk.
  void describe(Instant now, v1::ServerCondition& condition) const;
  [[nodiscard]] api::DiskMetrics metrics(Instant now) const;

 private:
  void deliver(std::vector<node::StorageResult> results);

  const OnResult on_result_;
  Identity identity_;
  const std::unique_ptr<env::Disk> disk_;
  std::optional<node::RecoveredReplica> recovered_;
  bool disk_full_ = false;
  SlowWriteMonitor slow_writes_;
  StorageThreads threads_;  // declared last, so that the threads stop before the disk is closed
};

}  // namespace conclave::server
