// Reads a log without locking or modifying it, for `conclave inspect` and `conclave recover`. If the log is in use, the
// newest batches may be missed.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "env/disk.h"
#include "wal/manifest.h"
#include "wal/reading.h"
#include "wal/replay.h"

namespace conclave::wal {

struct InspectedGroup {
  GroupState state;
  LogIndex first;  // the first retained entry, or zero
  uint64_t entries = 0;
  std::vector<Hole> holes;
};

struct LogInspection {
  Manifest manifest;
  std::vector<std::string> manifest_damage;
  std::vector<InspectedSegment> segments;
  std::vector<InspectedGroup> groups;
  std::vector<DamageFinding> findings;
  bool may_have_lost_groups = false;
  [[nodiscard]] bool damaged() const;
};
[[nodiscard]] std::string_view to_string(TailVerdict verdict);

// Fails with kNotFound if there is no log, with kUnreadable if both manifests are damaged, or with a disk error.
[[nodiscard]] Result<LogInspection> inspect_log(env::Disk& disk);

// An inspection together with the state that Log::open() would recover.
struct LogContent {
  LogInspection inspection;
  Recovery recovery;
  Status access;  // see LogReading
};
// `snapshots` has the same meaning as LogOptions::snapshots.
[[nodiscard]] Result<LogContent> read_log(env::Disk& disk, std::span<const IntactSnapshot> snapshots);

}  // namespace conclave::wal
