// The half of opening a log that only reads. A start and the offline tools share it, so they judge a log alike.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "env/disk.h"
#include "wal/manifest.h"
#include "wal/replay.h"

namespace conclave::wal {

struct Recovery {
  bool created = false;                 // no log existed, so this server may vote only if it is founding a cluster
  bool may_have_lost_groups = false;    // whole groups may have been lost; treat an unlisted group as kVoteUncertain
  std::vector<RecoveredState> groups;   // sorted by id
  std::vector<Hole> holes;              // sorted by group and index
  std::vector<DamageFinding> findings;  // human-readable descriptions of damage
  std::string read_error;               // names the last file that was absent or could not be read, with the error
  bool had_torn_tail = false;           // an incomplete final write was discarded
  uint64_t segments = 0;
  uint64_t batches = 0;
  uint64_t records = 0;
  uint64_t bytes = 0;
  std::string write_path;  // describes the chosen write path, for logging
};

struct InspectedSegment {
  ManifestSegment manifest_entry;
  bool file_missing = false;
  uint64_t end_sector = 0;
  uint64_t batches = 0;
  uint64_t idle_marks = 0;
  uint64_t records = 0;
  uint64_t damaged_batches = 0;
  uint64_t gaps = 0;
  TailVerdict tail = TailVerdict::kClean;
};

struct LogReading {
  std::vector<InspectedSegment> segments;
  ScanResult newest;
  std::vector<uint32_t> spare_slots;
  std::vector<std::string> leftovers;  // the paths of half-created segments and the like
  uint32_t highest_slot = 0;
  uint64_t highest_batch_number = 0;  // at the beginning of any file
  // The first failure to get at a file that exists. It ends a start, while a tool reports what the other files hold.
  Status access;
};

// Lists the log's directory, which may be the root of a volume, without what belongs to the file system.
[[nodiscard]] Result<std::vector<std::string>> list_log_files(env::Disk& disk);
// Feeds the segments to `replay`, and adds what it finds to `recovery`, except for the groups and their holes.
[[nodiscard]] Result<LogReading> read_segments(env::Disk& disk, const Manifest& manifest, Replay& replay,
                                               Recovery& recovery);
// Adds those two. It moves the entries out of `replay`.
void recover_groups(Replay& replay, std::span<const IntactSnapshot> snapshots, Recovery& recovery);

}  // namespace conclave::wal
