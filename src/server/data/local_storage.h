// LocalStorage owns a running server's data directory: the small files, and the threads that write
// the log. It is used on the loop's thread, which it keeps from waiting for the disk.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "api/service.h"
#include "server/background_thread.h"
#include "server/data/data_directory.h"
#include "server/data/slow_write_monitor.h"
#include "server/data/storage_threads.h"

namespace conclave::server {

class LocalStorage {
 public:
  using OnResult = std::function<void(node::StorageResult result)>;

  // `on_result` is called on the loop's thread with the result of each job.
  LocalStorage(DataDirectory data, net::Loop& loop, OnResult on_result);

  // Closes the directory and opens it again, once the small files are written. There may be no job or other write until
  // `done` is called. The process ends if it fails.
  void reopen(const std::string& path, env::Clock& clock, const RequestedIdentity& claim,
              const DirectoryOptions& options, std::function<void(DirectoryContents)> done);
  // It is valid until reopen(), and is not for use on the loop's thread.
  [[nodiscard]] env::Disk& disk() { return *disk_; }

  // Returns the replica that was recovered from disk, if there was one. Later calls return nothing.
  [[nodiscard]] std::optional<node::RecoveredReplica> take_recovered();

  // Jobs are collected during a turn of the loop, and submitted together at its end.
  void add(node::StorageJob job) { threads_->add(std::move(job)); }
  void submit();

  [[nodiscard]] const Identity& identity() const { return identity_; }
  // The next four write a small file in the background. It is durable before any later one, and before any later job.
  // A failure of the first two is only logged.
  void mark_removed(bool is_removed);
  void mark_diverged(LogIndex index);
  // A server that could forget these might join the wrong history, so a failure ends the process.
  void save_generation(const GenerationRecord& record);
  void save_origin(const Origin& origin);
  // Blocks until the small files are written. This is only for a server that must answer nobody any more, and exits.
  void wait_for_files();

  // Returns whether the server has ever caught up since it got the directory (catch_up_mark.h).
  [[nodiscard]] bool has_caught_up() const { return has_caught_up_; }
  void record_access_check();  // see upgrade_check.h
  // Called periodically. Records that the replica has caught up, once a restart would no longer undo that.
  void poll_catch_up(Instant now, const node::Replica& replica);

  // Returns the log's last report, which may have come before there was a replica.
  [[nodiscard]] const node::LogStateChanged& log_state() const { return log_state_; }
  void log_slow_writes(Instant now);
  void log_low_space(Instant now, const node::DiskBudget& budget);
  // Fills in the fields of `condition` that describe the disk.
  void describe(Instant now, v1::ServerCondition& condition) const;
  [[nodiscard]] api::DiskMetrics metrics(Instant now) const;

 private:
  struct FileWork {
    Instant queued_at;
    bool holds_log = true;
  };

  void run_file_work(std::function<void()> work, std::function<void()> done = {}, bool holds_log = true);
  void save_identity(std::string_view failure);
  void take(DataDirectory data);
  void note_log_state(const node::LogStateChanged& state);
  void deliver(std::vector<node::StorageResult> results);

  net::Loop& loop_;
  const OnResult on_result_;
  Identity identity_;
  std::unique_ptr<env::Disk> disk_;
  std::unique_ptr<env::DirectoryLock> lock_;  // held while the directory is in doubt
  std::optional<node::RecoveredReplica> recovered_;
  node::LogStateChanged log_state_;
  Instant next_space_warning_at_ = Instant::min();
  bool has_caught_up_ = false;
  std::optional<LogIndex> caught_up_at_;  // the applied index when the replica was first seen to have caught up
  SlowWriteMonitor slow_writes_;
  std::deque<FileWork> file_work_;  // what file_thread_ has not finished yet
  // These are declared last, so that the threads stop before the disk is closed.
  std::shared_ptr<StorageThreads> threads_;  // null while the directory is in doubt or being opened again
  BackgroundThread file_thread_{loop_};
};

}  // namespace conclave::server
