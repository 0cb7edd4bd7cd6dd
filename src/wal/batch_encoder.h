// Encodes a batch into sectors. Each payload is copied once, directly into the aligned write buffer.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "env/disk.h"
#include "wal/batch.h"
#include "wal/head.h"

namespace conclave::wal {

// A batch ends with a second copy of its head and a trailer, which holds the copy's length and a magic number.
inline constexpr size_t kTrailerBytes = 8;
inline constexpr uint32_t kTrailerMagic = 0x74776c43;  // "Clwt" in ASCII

// Returns the number of sectors that the second copy of a head occupies, including the trailer.
[[nodiscard]] constexpr size_t head_copy_sector_count(size_t head_size) {
  return (head_size + kTrailerBytes + kSectorPayloadBytes - 1) / kSectorPayloadBytes;
}

// Summarizes operations as the changes listed in a batch head. The changes point into the operations.
void changes_of(std::span<const Operation> operations, std::vector<Change>& changes);

// The encoder is not thread-safe, and it reuses its buffers between batches.
class BatchEncoder {
 public:
  // Returns the encoded size, a multiple of kBlockBytes. The caller sets the location and flags in `head`, and this
  // function sets the rest. Fails with kInvalidArgument if the batch exceeds the format's limits.
  [[nodiscard]] Result<size_t> measure(BatchHead& head, std::span<const GroupState* const> directory,
                                       std::span<const Operation> operations, uint32_t seed);
  // Encodes the batch that was just passed to measure(). The result is valid until the next call.
  [[nodiscard]] ByteView encode(const BatchHead& head, std::span<const Operation> operations, uint32_t seed);

 private:
  void append_payload(ByteView bytes);
  void append_zeros(size_t bytes);
  void mark_record_start();

  std::string encoded_head_;
  env::AlignedBuffer buffer_;
  std::vector<uint16_t> first_record_offsets_;
  size_t payload_offset_ = 0;  // the write offset, counting only the payload bytes of sectors
};

}  // namespace conclave::wal
