// The files of one server in a backup directory, which other servers and clusters may share. All calls block.
//
// A backup is called TIME-SERVER-CLUSTER-GENERATION-NUMBER.db. Only a file that has been synced and read back gets such
// a name, so after a crash each of them is whole. The number, not the time, says which is newer, because clocks jump.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "api/etcd/snapshot_frame.h"
#include "base/cluster_name.h"
#include "base/error.h"
#include "env/disk.h"
#include "server/recovery/snapshot_file.h"

namespace conclave::server {

// Returns the part of a file's name that says whose it is. It includes the generation, because a cluster that was
// wiped or restored may have its old id, and must not prune the backups from before.
[[nodiscard]] std::string backup_owner(std::string_view server, const ClusterName& cluster);

struct BackupFile {
  std::string name;
  uint64_t number = 0;
  int64_t unix_seconds = 0;  // when a quorum confirmed its state
  int64_t revision = 0;      // zero until the file has been read
};

class BackupDirectory {
 public:
  // `proceed` is called after each piece that was read. An error from it ends the work.
  BackupDirectory(env::Disk& disk, std::string owner, std::function<Status()> proceed);

  // Returns the newest backup that is intact.
  [[nodiscard]] Result<std::optional<BackupFile>> find_newest();

  // A new backup takes begin(), append() for each piece of the keyspace's snapshot, and finish().
  [[nodiscard]] Status begin();
  [[nodiscard]] Status append(ByteView content);
  [[nodiscard]] Result<BackupFile> finish(int64_t unix_seconds);
  // Deletes an unfinished backup, also one that an earlier run has left.
  void discard();

  // Deletes all but the newest `keep` backups and `good`, which is known to be intact.
  [[nodiscard]] Status prune(uint64_t keep, const BackupFile& good);
  // Prunes ahead of a backup. After `keep` was lowered on a full disk, that backup would otherwise never fit.
  [[nodiscard]] Status make_room(uint64_t keep);

 private:
  // Returns the owner's backups, newest first.
  [[nodiscard]] Result<std::vector<BackupFile>> list();
  [[nodiscard]] Result<SnapshotChecker::Checked> read_back(const std::string& name);
  [[nodiscard]] Status write(ByteView bytes);
  [[nodiscard]] std::string part_name() const { return owner_ + ".part"; }

  env::Disk& disk_;
  const std::string owner_;
  const std::function<Status()> proceed_;
  std::unique_ptr<env::File> part_;
  api::Sha256 hash_;
  uint64_t written_bytes_ = 0;
  uint64_t flushed_bytes_ = 0;
};

}  // namespace conclave::server
