#include "wal/batch.h"

#include <iterator>

#include "base/assert.h"
#include "wal/record.h"

namespace conclave::wal {

void encode_watermarks(std::span<const DurableWatermark> durable_watermarks, std::string& out) {
  ByteWriter writer(out);
  writer.varint(durable_watermarks.size());
  for (const DurableWatermark& watermark : durable_watermarks) {
    writer.varint(watermark.node.value());
    writer.varint(watermark.boot.value());
    writer.varint(watermark.incarnation.value());
    writer.varint(watermark.term.value());
    writer.varint(watermark.last.term.value());
    writer.varint(watermark.last.index.value());
  }
}

Result<std::vector<DurableWatermark>> decode_watermarks(ByteView bytes) {
  ByteReader reader(bytes);
  const uint64_t count = reader.varint();
  if (!reader.ok() || count > kWatermarksMax) return fail(ErrorCode::kMalformed, "too many watermarks: {}", count);
  std::vector<DurableWatermark> durable_watermarks;
  for (uint64_t i = 0; i < count && reader.ok(); ++i) {
    DurableWatermark watermark;
    watermark.node = NodeId(reader.varint());
    watermark.boot = BootNumber(reader.varint());
    watermark.incarnation = Incarnation(reader.varint());
    watermark.term = Term(reader.varint());
    watermark.last.term = Term(reader.varint());
    watermark.last.index = LogIndex(reader.varint());
    durable_watermarks.push_back(watermark);
  }
  if (!reader.finished()) return fail(ErrorCode::kMalformed, "watermarks: truncated or followed by extra bytes");
  return durable_watermarks;
}

Operation& Batch::add(ChangeKind kind, GroupId group) {
  ASSERT(group.is_set());
  // Count the space that this operation takes in both copies of the batch head. Callers add the size of any payload.
  bytes_ += 64;
  Operation& operation = operations_.emplace_back();
  operation.kind = kind;
  operation.group = group;
  return operation;
}

void Batch::append(GroupId group, const Entry& entry) {
  ASSERT(entry.type != EntryType::kHole);
  ASSERT_CMP(entry.index.value(), >, 0U);
  Operation& operation = add(ChangeKind::kEntries, group);
  operation.type = entry.type;
  operation.index = entry.index;
  operation.term = entry.term;
  operation.payload = entry.payload;
  bytes_ += kRecordHeaderBytes + entry.payload.size();
}

void Batch::fill(GroupId group, const Entry& entry) {
  append(group, entry);
  operations_.back().kind = ChangeKind::kFill;
}

void Batch::truncate(GroupId group, LogIndex from) {
  ASSERT_CMP(from.value(), >, 0U);
  add(ChangeKind::kTruncate, group).index = from;
}

void Batch::vote(GroupId group, const Vote& vote) {
  Operation& operation = add(ChangeKind::kVote, group);
  operation.term = vote.term;
  operation.candidate = vote.candidate.value();
  operation.incarnation = vote.incarnation.value();
  operation.has_promised_not_to_vote = vote.has_promised_not_to_vote;
}

void Batch::snapshot(GroupId group, const SnapshotMetadata& metadata) {
  std::string membership;
  metadata.membership.encode(membership);
  Operation& operation = add(ChangeKind::kSnapshot, group);
  operation.index = metadata.last.index;
  operation.term = metadata.last.term;
  operation.payload = SharedBytes::copy_of(membership);
  bytes_ += 2 * membership.size();
}

void Batch::install(GroupId group, const SnapshotMetadata& metadata) {
  snapshot(group, metadata);
  operations_.back().kind = ChangeKind::kInstall;
}

void Batch::release(GroupId group, LogIndex through) {
  add(ChangeKind::kRelease, group).index = through;
}

void Batch::commit(GroupId group, LogIndex index, std::span<const DurableWatermark> durable_watermarks) {
  ASSERT_CMP(durable_watermarks.size(), <=, kWatermarksMax);
  Operation& operation = add(ChangeKind::kCommit, group);
  operation.index = index;
  if (durable_watermarks.empty()) return;
  std::string encoded;
  encode_watermarks(durable_watermarks, encoded);
  operation.payload = SharedBytes::copy_of(encoded);
  bytes_ += 2 * encoded.size();
}

void Batch::append_all(Batch& other) {
  if (other.empty()) return;
  if (empty()) {
    urgency_ = other.urgency_;
  } else if (other.urgency_ == Urgency::kNormal) {
    urgency_ = Urgency::kNormal;
  }
  bytes_ += other.bytes_;
  if (operations_.empty()) {
    operations_.swap(other.operations_);
  } else {
    operations_.insert(operations_.end(), std::make_move_iterator(other.operations_.begin()),
                       std::make_move_iterator(other.operations_.end()));
  }
  other.clear();
}

Batch Batch::part(size_t from, size_t count, size_t bytes) const {
  Batch part;
  const auto begin = operations_.begin() + static_cast<ptrdiff_t>(from);
  part.operations_.assign(begin, begin + static_cast<ptrdiff_t>(count));
  part.bytes_ = bytes;
  part.urgency_ = urgency_;
  return part;
}

void Batch::clear() {
  operations_.clear();
  bytes_ = 0;
  urgency_ = Urgency::kNormal;
}

}  // namespace conclave::wal
