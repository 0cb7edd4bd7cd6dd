// One record of MinimalLog, which fills one 512-byte sector. It stores its position and batch at both ends, so that a
// torn write can be distinguished from corruption.
#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "base/limits.h"
#include "base/types.h"

namespace conclave::sim {

enum class SectorType : uint8_t {
  kBlank = 1,  // written at initialization, so that an all-zero sector always means damage
  kHead = 2,   // the first sector of a batch, holding the LogDirectory
  kEntry = 3,  // holds one log entry
  kTail = 4,   // the last sector of a batch, holding a copy of the LogDirectory
};

// Where and when a sector was written.
struct SectorStamp {
  uint64_t position = 0;  // the number of sectors written before this one; modulo the ring size, its slot
  uint64_t batch = 0;     // batch numbers are never reused
  uint64_t boot = 0;
  friend bool operator==(const SectorStamp&, const SectorStamp&) = default;
};

struct LogSector {
  static constexpr size_t kPayloadMax = 424;
  SectorType type = SectorType::kBlank;
  GroupId group;
  NodeId node;
  SectorStamp stamp;
  uint64_t previous_batch = 0;  // the batch before this one in the log
  uint16_t number = 0;          // the sector's index within its batch
  uint16_t count = 0;           // the number of sectors in the batch
  std::string payload;

  // Appends exactly kSectorBytes bytes to `out`.
  void encode(std::string& out) const;
};

// A sector as read from disk. Its trailer holds its position, its batch and a hash of both. After a torn write, the
// trailer is either an intact old one or has a hash with about half its bits wrong. A few flipped bits produce neither.
struct DecodedSector {
  bool valid = false;  // the checksum matches, though the sector may be in the wrong slot
  LogSector sector;
  // The raw header and trailer fields, set even if the checksum fails.
  SectorStamp front;
  uint64_t trailer_position = 0;
  uint64_t trailer_batch = 0;
  bool trailer_is_intact = false;  // the trailer's hash matches the trailer's position and batch
  int trailer_hash_distance = 0;   // the number of bits in which the trailer's hash differs from the header's
};

// `bytes` must be exactly one sector.
[[nodiscard]] DecodedSector decode_sector(ByteView bytes);

}  // namespace conclave::sim
