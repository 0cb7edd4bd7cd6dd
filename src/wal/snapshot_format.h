// The snapshot file format: a header, checksummed blocks and a footer (docs/internals/formats/snapshot.md). Nothing in
// the file is specific to one server, so it is sent to peers unchanged.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "base/entry.h"
#include "base/error.h"
#include "base/membership.h"
#include "base/types.h"

namespace conclave::wal {

// The uncompressed size of a block. It is large enough for good compression and negligible header overhead, and small
// enough that corruption is detected early.
inline constexpr size_t kSnapshotBlockBytes = size_t{64} << 10;
// The decoder rejects blocks that claim a larger size, compressed or not.
inline constexpr size_t kSnapshotBlockBytesMax = size_t{1} << 20;
inline constexpr size_t kSnapshotHeaderBytesMax = size_t{4} << 10;

struct SnapshotHeader {
  ClusterId cluster;
  GroupId group;
  SnapshotMetadata metadata;
  friend bool operator==(const SnapshotHeader&, const SnapshotHeader&) = default;
};

// The number of bytes needed to determine the header's length.
inline constexpr size_t kSnapshotPrefixBytes = 12;

void encode_snapshot_header(const SnapshotHeader& header, std::string& out);
// Returns the header's length, given its first kSnapshotPrefixBytes. Fails with kMalformed or kVersion.
[[nodiscard]] Result<uint32_t> decode_snapshot_header_length(ByteView prefix);
// `bytes` must be exactly one header. Fails with kMalformed or kVersion.
[[nodiscard]] Result<SnapshotHeader> decode_snapshot_header(ByteView bytes);
// Returns the seed for the block checksums, which ties each block to its file.
[[nodiscard]] uint32_t snapshot_checksum_seed(ByteView encoded_header);

enum class SnapshotCodec : uint8_t { kPlain = 0, kZstd = 1 };

inline constexpr size_t kBlockHeaderBytes = 32;

struct SnapshotBlock {
  uint64_t number = 0;  // starts at 0
  uint32_t content_bytes = 0;
  uint32_t stored_bytes = 0;
  uint32_t stored_checksum = 0;
  SnapshotCodec codec = SnapshotCodec::kPlain;
};

// Appends a block of at most kSnapshotBlockBytesMax to `out`. Compression is skipped if it would not save space.
void encode_snapshot_block(ByteView content, uint64_t number, bool compress, uint32_t seed, std::string& out);
// Fails with kMalformed unless the bytes are the header of block `number` in this file.
[[nodiscard]] Result<SnapshotBlock> decode_block_header(ByteView bytes, uint64_t number, uint32_t seed);
// Verifies a block's checksum without decompressing it. Fails with kMalformed.
[[nodiscard]] Status verify_block_checksum(const SnapshotBlock& block, ByteView stored, uint32_t seed);
// Verifies a block and decompresses it into `content`. Fails with kMalformed.
[[nodiscard]] Status decode_block_content(const SnapshotBlock& block, ByteView stored, uint32_t seed,
                                          std::string& content);

inline constexpr size_t kSnapshotFooterBytes = 32;

struct SnapshotFooter {
  uint64_t blocks = 0;
  uint64_t content_bytes = 0;
  uint32_t content_checksum = 0;  // covers the uncompressed content of all blocks
};
void encode_snapshot_footer(const SnapshotFooter& footer, uint32_t seed, std::string& out);
// Fails with kMalformed unless the bytes are the footer of this file.
[[nodiscard]] Result<SnapshotFooter> decode_snapshot_footer(ByteView bytes, uint32_t seed);
// Returns true if the bytes start a footer rather than a block. The footer is not verified.
[[nodiscard]] bool looks_like_footer(ByteView bytes);

}  // namespace conclave::wal
