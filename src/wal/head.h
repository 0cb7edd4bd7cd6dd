// The head of a batch holds the batch's location, the state of the groups before the batch (the directory), and the
// batch's changes. It is written at both ends of the batch, so that this metadata survives the loss of one copy. See
// "Head" in docs/internals/formats/log.md.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/error.h"
#include "wal/group_state.h"
#include "wal/sector.h"

namespace conclave::wal {

// A head lists all groups if there are at most this many. Otherwise it lists those that the previous batch changed.
inline constexpr size_t kDirectoryGroupsMax = 8;
// The maximum size of a head. It is enough for thousands of groups and leaves room in a segment for the body.
inline constexpr size_t kHeadBytesMax = size_t{4} << 20;
// The size of the magic number, the length and the checksum.
inline constexpr size_t kHeadBytesMin = 12;

struct BatchHead {
  bool is_segment_base = false;  // the first batch of a segment, whose directory has the complete state of all groups
  bool full = false;             // the directory lists all groups
  bool is_idle_mark = false;     // an empty batch that only proves that the previous write completed
  uint64_t number = 0;
  uint64_t previous_batch_number = 0;  // the number of the previous batch, or zero
  uint64_t sequence = 0;               // the segment's sequence number
  uint32_t slot = 0;
  uint32_t start_sector = 0;
  uint32_t sectors = 0;     // the size of the batch; a multiple of kSectorsPerBlock
  uint32_t body_bytes = 0;  // the size of the records, which follow the first copy of the head
  uint32_t records = 0;
  std::vector<GroupState> directory;  // filled in only by decode_head()
  std::vector<Change> changes;        // these point into the decoded bytes
};

// Appends the encoded head to `out`, using `directory` instead of head.directory. The encoded length does not depend on
// head.sectors, head.body_bytes or head.records.
void encode_head(const BatchHead& head, std::span<const GroupState* const> directory, uint32_t seed, std::string& out);
// Patches the sector count, which depends on the head's length, into an encoded head.
void set_head_sectors(uint32_t sectors, uint32_t seed, std::string& encoded);
// Returns the length of a head, given at least its first 12 bytes. Fails with kMalformed if they are invalid.
[[nodiscard]] Result<uint32_t> decode_head_length(ByteView begin);
// Decodes exactly one head into `head`, reusing its memory. Fails with kMalformed or kVersion.
[[nodiscard]] Status decode_head(ByteView bytes, uint32_t seed, BatchHead& head);

}  // namespace conclave::wal
