// BackupThread does one piece of work in the backup directory, whose disk may hang for ever. So nobody waits for it:
// the thread is detached, shares only this object with the event loop, and the loop polls it.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "base/time.h"
#include "server/backup/backup_directory.h"

namespace conclave::server {

class BackupThread {
 public:
  struct Work {
    std::string directory;
    std::string owner;
    // If this is false, it only looks for the newest backup.
    bool writes = false;
    int64_t unix_seconds = 0;
    uint64_t keep = 0;
    // If the data directory is on the same file system, a backup leaves it this much space.
    std::string data_directory;
    uint64_t reserved_bytes = 0;
  };
  struct Outcome {
    std::optional<BackupFile> newest;  // the backup that was found or written
    std::string error;                 // may also be set beside a new backup, if older ones could not be deleted
    bool has_own_disk = true;          // the directory is on neither the data's file system nor the system's
  };

  explicit BackupThread(Work work) : work_(std::move(work)) {}
  [[nodiscard]] static std::shared_ptr<BackupThread> start(Work work);

  [[nodiscard]] bool has_room();
  // Queues the next piece of the keyspace's snapshot.
  void add(std::string content, bool is_last);
  // Drops the queue. The thread deletes its unfinished file and ends, as soon as the disk lets it.
  void cancel();
  // Returns a number that grows for as long as the disk answers.
  [[nodiscard]] uint64_t progress();
  // Returns nothing if the thread has not ended within `timeout`.
  [[nodiscard]] std::optional<Outcome> outcome(Duration timeout = {});

 private:
  void run() noexcept;
  [[nodiscard]] Status work_in_directory(std::optional<BackupFile>& newest);
  [[nodiscard]] Result<BackupFile> write_backup(env::Disk& disk, BackupDirectory& directory);
  // Counts as progress, and fails after cancel().
  [[nodiscard]] Status proceed();
  // Returns an empty string after the last piece, and after cancel().
  [[nodiscard]] std::string wait_for_content();

  const Work work_;
  std::mutex mutex_;  // guards all of the following
  std::condition_variable changed_;
  std::deque<std::string> queue_;
  bool has_all_content_ = false;
  bool is_cancelled_ = false;
  uint64_t progress_ = 0;
  std::optional<Outcome> outcome_;
};

}  // namespace conclave::server
