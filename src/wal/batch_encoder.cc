#include "wal/batch_encoder.h"

#include <algorithm>

#include "base/assert.h"
#include "wal/record.h"

namespace conclave::wal {
namespace {

constexpr size_t kBodyBytesMax = size_t{1} << 30;

bool is_record(const Operation& operation) {
  return operation.kind == ChangeKind::kEntries || operation.kind == ChangeKind::kFill;
}

}  // namespace

void changes_of(std::span<const Operation> operations, std::vector<Change>& changes) {
  changes.clear();
  for (const Operation& operation : operations) {
    if (operation.kind == ChangeKind::kEntries && !changes.empty()) {
      Change& run = changes.back();
      if (run.kind == ChangeKind::kEntries && run.group == operation.group && run.term == operation.term &&
          run.index + run.count == operation.index && operation.type != EntryType::kConfiguration) {
        ++run.count;
        continue;
      }
    }
    Change& change = changes.emplace_back();
    change.kind = operation.kind;
    change.group = operation.group;
    change.index = operation.index;
    change.term = operation.term;
    change.count = is_record(operation) ? 1 : 0;
    change.candidate = NodeId(operation.candidate);
    change.incarnation = Incarnation(operation.incarnation);
    change.has_promised_not_to_vote = operation.has_promised_not_to_vote;
    if (!is_record(operation)) {
      change.bytes = operation.payload.view();
    } else if (operation.type == EntryType::kConfiguration) {
      // A configuration must not be lost, so it is stored in the body and in both copies of the head.
      Change copy = change;
      copy.kind = ChangeKind::kConfiguration;
      copy.bytes = operation.payload.view();
      changes.push_back(copy);
    }
  }
}

Result<size_t> BatchEncoder::measure(BatchHead& head, std::span<const GroupState* const> directory,
                                     std::span<const Operation> operations, uint32_t seed) {
  size_t body = 0;
  uint32_t records = 0;
  for (const Operation& operation : operations) {
    if (!is_record(operation)) continue;
    if (operation.payload.size() > kEntryBytesMax) {
      return fail(ErrorCode::kInvalidArgument, "entry of {} bytes: more than {}", operation.payload.size(),
                  kEntryBytesMax);
    }
    body += kRecordHeaderBytes + operation.payload.size();
    ++records;
  }
  if (body > kBodyBytesMax) return fail(ErrorCode::kInvalidArgument, "batch of {} bytes", body);
  changes_of(operations, head.changes);
  head.body_bytes = static_cast<uint32_t>(body);
  head.records = records;
  head.sectors = 0;
  encoded_head_.clear();
  encode_head(head, directory, seed, encoded_head_);
  if (encoded_head_.size() > kHeadBytesMax)
    return fail(ErrorCode::kInvalidArgument, "batch with a head of {} bytes", encoded_head_.size());
  const size_t front = (encoded_head_.size() + body + kSectorPayloadBytes - 1) / kSectorPayloadBytes;
  const size_t sectors = front + head_copy_sector_count(encoded_head_.size());
  head.sectors = static_cast<uint32_t>((sectors + kSectorsPerBlock - 1) / kSectorsPerBlock * kSectorsPerBlock);
  set_head_sectors(head.sectors, seed, encoded_head_);
  return size_t{head.sectors} * kSectorBytes;
}

void BatchEncoder::append_payload(ByteView bytes) {
  size_t within = payload_offset_ % kSectorPayloadBytes;
  char* to = buffer_.data() + payload_offset_ / kSectorPayloadBytes * kSectorBytes + kPayloadOffset + within;
  payload_offset_ += bytes.size();
  while (!bytes.empty()) {
    const size_t part = std::min(bytes.size(), kSectorPayloadBytes - within);
    std::memcpy(to, bytes.data(), part);
    bytes.remove_prefix(part);
    to += part + (kSectorBytes - kSectorPayloadBytes);
    within = 0;
  }
}

void BatchEncoder::append_zeros(size_t bytes) {
  while (bytes > 0) {
    const size_t within = payload_offset_ % kSectorPayloadBytes;
    const size_t part = std::min(bytes, kSectorPayloadBytes - within);
    std::memset(buffer_.data() + payload_offset_ / kSectorPayloadBytes * kSectorBytes + kPayloadOffset + within, 0,
                part);
    payload_offset_ += part;
    bytes -= part;
  }
}

void BatchEncoder::mark_record_start() {
  uint16_t& first = first_record_offsets_[payload_offset_ / kSectorPayloadBytes];
  if (first == kNoRecord) first = static_cast<uint16_t>(payload_offset_ % kSectorPayloadBytes);
}

ByteView BatchEncoder::encode(const BatchHead& head, std::span<const Operation> operations, uint32_t seed) {
  const size_t bytes = size_t{head.sectors} * kSectorBytes;
  buffer_.reserve(bytes);
  first_record_offsets_.assign(head.sectors, kNoRecord);
  payload_offset_ = 0;
  char trailer[kTrailerBytes];
  store_le(trailer, static_cast<uint32_t>(encoded_head_.size()));
  store_le(trailer + 4, kTrailerMagic);

  if (head.is_idle_mark && encoded_head_.size() + kTrailerBytes <= kSectorPayloadBytes) {
    // An idle mark (an empty batch) has no body, so repeat its head in every sector for redundancy.
    for (uint32_t i = 0; i < head.sectors; ++i) {
      append_payload(encoded_head_);
      append_zeros(kSectorPayloadBytes - encoded_head_.size() - kTrailerBytes);
      append_payload(ByteView(trailer, kTrailerBytes));
    }
  } else {
    append_payload(encoded_head_);
    uint32_t ordinal = 0;
    for (const Operation& operation : operations) {
      if (!is_record(operation)) continue;
      const ByteView payload = operation.payload.view();
      const RecordHeader header{.payload_bytes = static_cast<uint32_t>(payload.size()),
                                .payload_checksum = payload_checksum(payload),
                                .group = operation.group,
                                .term = operation.term,
                                .index = operation.index,
                                .ordinal = ordinal++,
                                .type = operation.type,
                                .kind = operation.kind};
      char raw[kRecordHeaderBytes];
      encode_record_header(header, raw);
      mark_record_start();
      append_payload(ByteView(raw, sizeof(raw)));
      append_payload(payload);
    }
    ASSERT_CMP(payload_offset_, ==, encoded_head_.size() + head.body_bytes);
    const size_t tail = head_copy_sector_count(encoded_head_.size()) * kSectorPayloadBytes;
    const size_t end = size_t{head.sectors} * kSectorPayloadBytes;
    append_zeros(end - tail - payload_offset_);
    append_payload(encoded_head_);
    append_zeros(end - kTrailerBytes - payload_offset_);
    append_payload(ByteView(trailer, kTrailerBytes));
  }
  ASSERT_CMP(payload_offset_, ==, size_t{head.sectors} * kSectorPayloadBytes);
  seal_sectors(buffer_.data(), seed, make_stamp(seed, head.number), head.slot, head.start_sector,
               first_record_offsets_);
  return {buffer_.data(), bytes};
}

}  // namespace conclave::wal
