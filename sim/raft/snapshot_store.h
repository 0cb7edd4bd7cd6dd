// Stores the snapshots of a RaftServer, including partly received ones. A snapshot is written to a temporary file,
// synced and renamed. Each 512-byte sector carries the snapshot's identity, its own position and a checksum, so any
// chunk can be verified alone.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/entry.h"
#include "base/error.h"
#include "env/disk.h"

namespace conclave::sim {

class SnapshotStore {
 public:
  explicit SnapshotStore(env::Disk& disk) : disk_(disk) {}

  // Syncs the existing files and removes damaged or incomplete ones. Returns the valid snapshots in ascending order.
  Result<std::vector<SnapshotMetadata>> open();

  // Writes a new snapshot. On kNoSpace, no file is left behind.
  Status write(const SnapshotMetadata& metadata, ByteView state);
  // Returns the snapshot's state. Fails with kMalformed, kUnreadable or kNotFound.
  Result<std::string> load(Position last);
  // A verified chunk of a snapshot file. `total` is the size of the whole file.
  struct Chunk {
    std::string bytes;
    uint64_t total = 0;
  };
  Result<Chunk> read(Position last, uint64_t offset, uint64_t bytes_max);
  // Removes the snapshots below `index` and the partial transfers at or below it.
  Status remove_before(LogIndex index);
  Status remove(Position last);

  // Returns how many bytes of an incoming snapshot have been stored.
  [[nodiscard]] uint64_t received(Position last) const;
  // Stores the next chunk of an incoming snapshot and ignores chunks at other offsets. Returns true once the file is
  // complete, verified and renamed. On kMalformed the transfer must restart.
  Result<bool> receive(const SnapshotMetadata& metadata, uint64_t offset, uint64_t total, ByteView bytes);

 private:
  static std::string name_of(Position last, std::string_view kind);
  // Verifies every sector of the file, then returns the state and sets `metadata`.
  Result<std::string> read_and_verify(const std::string& path, Position last, SnapshotMetadata* metadata);

  env::Disk& disk_;
  std::map<Position, uint64_t> partial_transfers_;  // the bytes received so far for each transfer
};

}  // namespace conclave::sim
