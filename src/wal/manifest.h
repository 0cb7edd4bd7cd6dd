// The manifest lists the log's segments in order, with the length of each sealed segment. It is stored in two files
// that are overwritten one after the other, so one is always intact. The log acts on a change only after both are
// written, so either copy is sufficient. See docs/internals/formats/manifest.md.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "env/disk.h"
#include "wal/replay.h"
#include "wal/sector.h"

namespace conclave::wal {

inline constexpr std::string_view kLogDirectory = "wal";
inline constexpr std::array<std::string_view, 2> kManifestPaths = {"wal/manifest-a", "wal/manifest-b"};
[[nodiscard]] std::string segment_path(uint32_t slot);
// Parses the slot number from a name like "segment-00000012". Returns nullopt for other names.
[[nodiscard]] std::optional<uint32_t> parse_segment_slot(std::string_view name);

// The maximum number of segments in a log, which allows 64 TiB at the default size.
inline constexpr size_t kSegmentsMax = size_t{1} << 20;
// A larger manifest file is treated as corrupt.
inline constexpr uint64_t kManifestBytesMax = uint64_t{256} << 20;

// Manifest files are preallocated for about 600 segments, so that they can be updated on a full disk.
inline constexpr size_t kManifestReservedBytes = size_t{8} << 10;

struct ManifestSegment {
  uint64_t sequence = 0;            // the segment's position in the log
  uint32_t slot = 0;                // the number in the file name; files are recycled
  uint64_t first_batch_number = 0;  // the lowest batch number that this segment can hold
  bool sealed = false;              // true for every segment except the last
  uint32_t end_sector = 0;          // set only if sealed
  // The groups whose state was uncertain when this segment was started. The segment's first batch repeats this, but a
  // crash can happen before that batch is written.
  bool all_groups_uncertain = false;
  std::vector<UncertainGroup> uncertain_groups;
  friend bool operator==(const ManifestSegment&, const ManifestSegment&) = default;
};

struct Manifest {
  Owner owner;
  uint64_t generation = 0;
  uint64_t segment_bytes = 0;
  std::vector<ManifestSegment> segments;
  friend bool operator==(const Manifest&, const Manifest&) = default;

  // Returns the maximum number of batches in a segment. Each batch takes at least one block.
  [[nodiscard]] uint64_t batches_per_segment() const { return segment_bytes / kBlockBytes; }
};

void encode_manifest(const Manifest& manifest, std::string& out);
// Fails with kMalformed or kVersion.
[[nodiscard]] Result<Manifest> decode_manifest(ByteView bytes);

struct ManifestReadResult {
  bool present = false;              // at least one of the two files exists
  bool valid = false;                // at least one file is intact; `manifest` is the newest intact copy
  bool second_copy_damaged = false;  // the second copy is unreadable, so it must be overwritten first
  Manifest manifest;
  std::vector<std::string> damage;  // human-readable descriptions
};

// Reads both files. A missing or unreadable file is reported in the result and is not an error.
[[nodiscard]] Result<ManifestReadResult> read_manifests(env::Disk& disk);

enum class ManifestOrder : uint8_t { kFirstCopyFirst, kSecondCopyFirst };

// Writes and syncs the two manifest files in turn. If only one is intact, `order` must make it the last to be written.
// Any error is fatal for the log, except kNoSpace while the files are first created.
[[nodiscard]] Status write_manifests(env::Disk& disk, const Manifest& manifest,
                                     ManifestOrder order = ManifestOrder::kFirstCopyFirst);

}  // namespace conclave::wal
