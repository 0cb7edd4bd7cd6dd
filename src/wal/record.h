// A record stores one entry in the body of a batch. If the payload is corrupt, the header still identifies the entry,
// so it can be fetched from a peer. See "Record" in docs/internals/formats/log.md.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/bytes.h"
#include "base/entry.h"
#include "base/error.h"
#include "base/types.h"
#include "wal/batch.h"

namespace conclave::wal {

inline constexpr size_t kRecordHeaderBytes = 40;

// The header has no checksum of its own. It is covered by the sector checksums and is compared with the batch head.
// Another checksum would add a quarter to the cost of a small record.
struct RecordHeader {
  uint32_t payload_bytes = 0;
  uint32_t payload_checksum = 0;  // unseeded, so it is the same on every server
  GroupId group;
  Term term;
  LogIndex index;
  uint32_t ordinal = 0;  // the record's position in its batch, starting at 0
  EntryType type = EntryType::kNoop;
  ChangeKind kind = ChangeKind::kEntries;  // kEntries or kFill
  friend bool operator==(const RecordHeader&, const RecordHeader&) = default;
};

[[nodiscard]] uint32_t payload_checksum(ByteView payload);

void encode_record_header(const RecordHeader& header, char* out);
// Fails with kMalformed if a field is invalid.
[[nodiscard]] Result<RecordHeader> decode_record_header(ByteView bytes);

}  // namespace conclave::wal
