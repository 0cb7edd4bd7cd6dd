// Opens the data directory and determines the server's identity. Once the log has a record, the stored identity
// applies. Before that the command line applies, so the leftovers of a failed, killed or mistyped start count as an
// empty directory.
//
// This is safe wherever the process crashes, because it writes in this order:
//
//   1. The identity file, by an atomic rename.
//   2. The log files, without a record.
//   3. The first record: the first entry of a new cluster (bootstrap.h), or data from a leader.
//
// - After a crash in step 1 or 2 the log is blank, and the next start repeats step 1 with its own command line.
// - After a crash in step 3 the record is torn. It was never acknowledged and recovery drops it, so the log is blank.
// - After step 3 the stored identity is the one under which the record was written.
//
// A server acknowledges no vote and no entry before it is durable, so a blank log has made no promises. An earlier disk
// may have, just as with an empty directory, and the same two rules cover both cases. A cluster is created only if
// every server responds and none has seen an election. In an existing cluster, such a server votes only after the
// leader has re-admitted it under a new incarnation.
//
// A log does not count as blank if its records are unreadable, or if the file `generation` shows that it once had one.
// The directory is then in doubt, and only its boot number is written (docs/internals/safety.md, rule 15).
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "env/posix/disk.h"
#include "node/storage/storage.h"
#include "server/data/identity.h"
#include "server/formation/formation.h"
#include "wal/segment_size.h"

namespace conclave::server {

// The identity that the command line specifies. The boot number is not set.
struct RequestedIdentity {
  Identity identity;
  std::optional<ClusterId> cluster;  // the value of --cluster
};

struct DataDirectory {
  std::unique_ptr<env::PosixDisk> disk;
  Identity identity;            // already persisted, with this run's boot number
  GenerationRecord generation;  // as read from disk
  Origin origin;                // never kContinuing or kDiscarding, which opening finishes, nor kSuperseded
  node::Storage::Opened opened;
  // True if the directory once held data that is now lost. Such a server must never take part in creating a cluster.
  bool has_lost_data = false;
  bool has_caught_up = false;  // see catch_up_mark.h
  // If this is set, `opened` is empty, and `lock` keeps other processes out instead of the log.
  std::optional<Doubt> doubt;
  std::unique_ptr<env::DirectoryLock> lock;

  [[nodiscard]] DirectoryContents contents() const;
};

// This file exists while a restore writes the directory. No server starts on it, and another restore may empty it.
inline constexpr std::string_view kRestoringFile = "restoring";

// Fails with kInvalidArgument if `path` is not yet a data directory and was probably not meant to become one: it has a
// stray character from an environment file, or holds etcd's data. A server there would found an empty cluster.
[[nodiscard]] Status check_data_path(const std::string& path);
// Says why a server whose origin is kSuperseded must not run, and what to do.
[[nodiscard]] std::string superseded_text(const std::string& path, ClusterId cluster);
// Fails if the directory is marked as half restored or as superseded.
[[nodiscard]] Status check_start_is_allowed(env::Disk& disk, const std::string& path, const Result<Origin>& origin);

struct DirectoryOptions {
  uint64_t segment_bytes = wal::kSegmentBytesDefault;  // of a new log
  // The boot number under which this process has been waiting for the directory. While the doubt lasts, none is drawn.
  BootNumber doubtful_boot;
  BootNumber boot_to_exceed;      // a number that peers know from an earlier boot
  bool may_give_up_data = false;  // see node::StorageOptions
};

// Creates the directory if it is missing. Fails with kLocked if another server uses it, with the errors of
// check_data_path() and check_identity(), or with kForeign, kMalformed, kVersion, kIo or kNoSpace.
[[nodiscard]] Result<DataDirectory> open_data_directory(const std::string& path, env::Clock& clock,
                                                        const RequestedIdentity& claim,
                                                        const DirectoryOptions& options = {});

}  // namespace conclave::server
