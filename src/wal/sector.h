// The 512-byte sector is the unit in which the log detects torn writes and corruption. Each sector carries its batch
// number at both ends, its own location and a checksum, so recovery can classify it in isolation. See "Sector" in
// docs/internals/formats/log.md.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "base/limits.h"
#include "base/types.h"

namespace conclave::wal {

// The server that a log belongs to. It seeds the checksums, so that another server's sectors are never accepted.
struct Owner {
  ClusterId cluster;
  NodeId node;
  friend bool operator==(const Owner&, const Owner&) = default;
};
[[nodiscard]] uint32_t checksum_seed(const Owner& owner);

inline constexpr size_t kSectorsPerBlock = kBlockBytes / kSectorBytes;

// Byte offsets of the fields in a sector.
inline constexpr size_t kFrontStampOffset = 0;    // 8 bytes: the batch number and its check bits
inline constexpr size_t kSlotOffset = 8;          // 4 bytes: the segment file's number
inline constexpr size_t kSectorIndexOffset = 12;  // 4 bytes: the sector's index in the file
inline constexpr size_t kFirstRecordOffset = 16;  // 2 bytes: payload offset of the first record, or kNoRecord
inline constexpr size_t kPayloadOffset = 20;
inline constexpr size_t kChecksumOffset = 500;   // 4 bytes: the checksum of all preceding bytes
inline constexpr size_t kBackStampOffset = 504;  // 8 bytes: a copy of the stamp, read only if the checksum fails
inline constexpr size_t kSectorPayloadBytes = kChecksumOffset - kPayloadOffset;
inline constexpr uint16_t kNoRecord = 0xffff;

// Batch numbers are never reused, even after a crash, so they reveal stale sectors in a recycled segment. At 10,000
// batches per second, 48 bits last 892 years.
inline constexpr uint64_t kBatchNumberMax = (uint64_t{1} << 48) - 1;

// Returns a stamp, which has the batch number in its low 48 bits and a checksum in its high 16 bits.
[[nodiscard]] uint64_t make_stamp(uint32_t seed, uint64_t number);
// Returns the batch number in a stamp, or zero if the stamp's checksum is wrong.
[[nodiscard]] uint64_t batch_number_of_stamp(uint32_t seed, uint64_t stamp);

// Adds the stamps, the location and the checksum to a sector whose payload is already filled in.
void seal_sector(char* sector, uint32_t seed, uint64_t stamp, uint32_t slot, uint32_t sector_index,
                 uint16_t first_record);
// Seals consecutive sectors starting at `sector_index`, one per element of `first_records`. Faster than seal_sector().
void seal_sectors(char* sectors, uint32_t seed, uint64_t stamp, uint32_t slot, uint32_t sector_index,
                  std::span<const uint16_t> first_records);

enum class SectorState : uint8_t {
  kGood,       // intact, and written since the segment was last recycled
  kUnwritten,  // all zeros, or left over from before the segment was recycled
  kTorn,       // partly written: only one of its two stamps is current
  kBad,        // corrupt or unreadable
};

// One use of a recycled segment file, identified by its range of batch numbers.
struct SegmentIdentity {
  uint32_t seed = 0;
  uint32_t slot = 0;
  uint64_t first_batch_number = 0;
  uint64_t end_batch_number = 0;  // exclusive
};

struct SectorClassification {
  SectorState state = SectorState::kBad;
  // The sector's batch number, or zero if it has no current stamp. It is unverified for a torn or bad sector.
  uint64_t number = 0;
};
[[nodiscard]] SectorClassification classify_sector(const char* sector, const SegmentIdentity& segment_identity,
                                                   uint32_t sector_index);

// Returns true if the four sectors starting at `sector_index` are intact and belong to batch `number`. This is the fast
// path.
[[nodiscard]] bool are_four_sectors_intact(const char* sectors, const SegmentIdentity& segment_identity,
                                           uint32_t sector_index, uint64_t number);

// Returns true, and sets `number`, if the sector's checksum and location are right, even if the sector is stale.
[[nodiscard]] bool is_intact_sector(const char* sector, uint32_t seed, uint32_t slot, uint32_t sector_index,
                                    uint64_t& number);

}  // namespace conclave::wal
