#include "wal/segment_scan.h"

#include <algorithm>

#include "base/mark.h"
#include "wal/batch_encoder.h"

namespace conclave::wal {
namespace {

SectorClassification classify_image_sector(SegmentImage& image, const SegmentIdentity& segment_identity,
                                           uint32_t sector_index) {
  const char* sector = image.sector(sector_index);
  if (sector == nullptr) return {.state = SectorState::kBad};
  return classify_sector(sector, segment_identity, sector_index);
}

// A cheap filter before the checksum: returns true if either stamp has a batch number in the segment's current range.
bool has_current_stamp(SegmentImage& image, const SegmentIdentity& segment_identity, uint32_t sector_index) {
  const char* sector = image.sector(sector_index);
  if (sector == nullptr) return false;
  const auto current = [&](size_t at) {
    const uint64_t number = load_le<uint64_t>(sector + at) & kBatchNumberMax;
    return number >= segment_identity.first_batch_number && number < segment_identity.end_batch_number;
  };
  return current(kFrontStampOffset) || current(kBackStampOffset);
}

// Copies the head that starts at sector `from` into `out`. Fails unless all its sectors are intact and in batch
// `number`.
bool gather_head(SegmentImage& image, const SegmentIdentity& segment_identity, uint32_t from, uint64_t number,
                 std::string& out) {
  const char* first = image.sector(from);
  if (first == nullptr) return false;
  const auto bytes = decode_head_length(ByteView(first + kPayloadOffset, kHeadBytesMin));
  if (!bytes) return false;
  const uint32_t sectors = (*bytes + static_cast<uint32_t>(kSectorPayloadBytes) - 1) / kSectorPayloadBytes;
  if (sectors > image.sectors() || from > image.sectors() - sectors) return false;
  out.clear();
  for (uint32_t i = 0; i < sectors; ++i) {
    const SectorClassification finding = classify_image_sector(image, segment_identity, from + i);
    if (finding.state != SectorState::kGood || finding.number != number) return false;
    const size_t part = std::min<size_t>(kSectorPayloadBytes, *bytes - out.size());
    out.append(image.sector(from + i) + kPayloadOffset, part);
  }
  return true;
}

class SegmentScanner {
 public:
  SegmentScanner(SegmentImage& image, const SegmentScanPlan& plan) : image_(image), plan_(plan) {
    end_sector_ = plan.sealed ? plan.end_sector : image.sectors();
  }

  // Finds the first batch at or after sector `from` that has a readable head and a number above `last`.
  bool find_head(uint32_t from, uint64_t last, BatchHead& head, std::string& text) {
    for (uint32_t sector_index = from; sector_index < end_sector_; ++sector_index) {
      if (!has_current_stamp(image_, plan_.segment_identity, sector_index)) continue;
      const SectorClassification finding = classify_image_sector(image_, plan_.segment_identity, sector_index);
      if (finding.state != SectorState::kGood || finding.number <= last) continue;
      if (sector_index % kSectorsPerBlock == 0 && try_head(sector_index, sector_index, finding.number, head, text))
        return true;
      if (try_second_copy_of_head(from, sector_index, finding.number, head, text)) return true;
    }
    return false;
  }

  // Returns true if batch `number` is known to have been durable, because the segment is sealed or a later batch was
  // started.
  bool is_confirmed_by_later_write(uint32_t from, uint64_t number) {
    if (plan_.sealed) return true;
    for (uint32_t sector_index = from; sector_index < end_sector_; ++sector_index) {
      if (!has_current_stamp(image_, plan_.segment_identity, sector_index)) continue;
      const SectorClassification finding = classify_image_sector(image_, plan_.segment_identity, sector_index);
      if (finding.state == SectorState::kGood && finding.number > number) return true;
    }
    return false;
  }

  // Classifies the sectors after the last batch that has a readable head.
  TailVerdict classify_tail(uint32_t from, uint64_t last, bool& has_durable_gap) {
    has_durable_gap = false;
    uint32_t claimed_end = from;
    uint64_t lowest = 0;
    uint64_t highest = 0;
    for (uint32_t sector_index = from; sector_index < end_sector_; ++sector_index) {
      const SectorClassification finding = classify_image_sector(image_, plan_.segment_identity, sector_index);
      if (finding.number <= last) continue;
      claimed_end = sector_index + 1;
      if (finding.state != SectorState::kGood) continue;
      lowest = lowest == 0 ? finding.number : std::min(lowest, finding.number);
      highest = std::max(highest, finding.number);
    }
    if (lowest != highest) {
      // Sectors of two batches were found. Batches are written one at a time, so the earlier one was durable.
      REACHED(wal_two_headless_batches);
      has_durable_gap = true;
      return TailVerdict::kUncertainUnreadable;
    }
    if (from >= end_sector_) return TailVerdict::kClean;
    // A batch covers whole blocks. An unwritten or torn sector in those blocks shows that the write did not complete,
    // or, if no sector has a new stamp, that no write was started.
    const uint32_t claimed_block = (claimed_end + kSectorsPerBlock - 1) / kSectorsPerBlock * kSectorsPerBlock;
    const uint32_t end = std::min(end_sector_, std::max<uint32_t>(from + kSectorsPerBlock, claimed_block));
    for (uint32_t sector_index = from; sector_index < end; ++sector_index) {
      const SectorState state = classify_image_sector(image_, plan_.segment_identity, sector_index).state;
      if (state == SectorState::kUnwritten || state == SectorState::kTorn) {
        return claimed_end > from ? TailVerdict::kTorn : TailVerdict::kClean;
      }
    }
    REACHED(wal_tail_unreadable);
    return TailVerdict::kUncertainUnreadable;
  }

 private:
  bool is_expected_head(const BatchHead& head, uint64_t number) const {
    return head.number == number && head.slot == plan_.segment_identity.slot && head.sequence == plan_.sequence &&
           head.start_sector < end_sector_ && head.sectors <= end_sector_ - head.start_sector;
  }

  bool try_head(uint32_t at, uint32_t start, uint64_t number, BatchHead& head, std::string& text) {
    return gather_head(image_, plan_.segment_identity, at, number, text) &&
           decode_head(text, plan_.segment_identity.seed, head) && is_expected_head(head, number) &&
           head.start_sector == start;
  }

  bool try_second_copy_of_head(uint32_t from, uint32_t sector_index, uint64_t number, BatchHead& head,
                               std::string& text) {
    const char* trailer = image_.sector(sector_index) + kChecksumOffset - kTrailerBytes;
    if (load_le<uint32_t>(trailer + 4) != kTrailerMagic) return false;
    const auto size = load_le<uint32_t>(trailer);
    if (size > kHeadBytesMax) return false;
    const auto sectors = static_cast<uint32_t>(head_copy_sector_count(size));
    if (sectors > sector_index + 1 || sector_index + 1 - sectors < from) return false;
    if (!gather_head(image_, plan_.segment_identity, sector_index + 1 - sectors, number, text) || text.size() != size ||
        !decode_head(text, plan_.segment_identity.seed, head) || !is_expected_head(head, number) ||
        head.start_sector < from) {
      return false;
    }
    const uint32_t end = head.start_sector + head.sectors;
    return sector_index + 1 == end || (head.is_idle_mark && sector_index < end);
  }

  SegmentImage& image_;
  const SegmentScanPlan& plan_;
  uint32_t end_sector_ = 0;
};

}  // namespace

void BatchBody::attach(SegmentImage& image, const SegmentIdentity& segment_identity, const BatchHead& head,
                       uint32_t head_size) {
  image_ = &image;
  segment_identity_ = segment_identity;
  head_ = &head;
  head_size_ = head_size;
  is_intact_ = true;
  has_unwritten_or_torn_sectors_ = false;
  records_parsed_ = false;
  sector_intact_.assign(head.sectors, 1);
  for (uint32_t i = 0; i < head.sectors; ++i) {
    const uint32_t sector_index = head.start_sector + i;
    if (i % 4 == 0 && i + 4 <= head.sectors) {
      const char* first = image.sector(sector_index);
      // Check that all four sectors were readable, because an unreadable sector leaves stale data in the buffer.
      const bool together = first != nullptr && image.sector(sector_index + 1) != nullptr &&
                            image.sector(sector_index + 2) != nullptr && image.sector(sector_index + 3) != nullptr;
      if (together && are_four_sectors_intact(first, segment_identity, sector_index, head.number)) {
        i += 3;
        continue;
      }
    }
    const SectorClassification finding = classify_image_sector(image, segment_identity, sector_index);
    if (finding.state == SectorState::kGood && finding.number == head.number) continue;
    sector_intact_[i] = 0;
    is_intact_ = false;
    has_unwritten_or_torn_sectors_ = has_unwritten_or_torn_sectors_ || finding.state == SectorState::kUnwritten ||
                                     finding.state == SectorState::kTorn;
  }
}

bool BatchBody::read_payload_range(uint32_t offset, uint32_t bytes, std::string& scratch, ByteView& out) {
  out = {};
  if (bytes == 0) return true;
  const uint64_t end = uint64_t{offset} + bytes;
  if (end > uint64_t{head_->sectors} * kSectorPayloadBytes) return false;
  uint32_t sector = offset / static_cast<uint32_t>(kSectorPayloadBytes);
  size_t within = offset % kSectorPayloadBytes;
  const auto last = static_cast<uint32_t>((end - 1) / kSectorPayloadBytes);
  if (!is_intact_) {
    for (uint32_t i = sector; i <= last; ++i) {
      if (sector_intact_[i] == 0) return false;
    }
  }
  if (sector == last) {
    out = ByteView(image_->sector(head_->start_sector + sector) + kPayloadOffset + within, bytes);
    return true;
  }
  scratch.resize(bytes);
  for (size_t done = 0; done < bytes; ++sector) {
    const size_t part = std::min<size_t>(bytes - done, kSectorPayloadBytes - within);
    std::memcpy(scratch.data() + done, image_->sector(head_->start_sector + sector) + kPayloadOffset + within, part);
    done += part;
    within = 0;
  }
  out = scratch;
  return true;
}

const std::vector<FoundRecord>& BatchBody::records() {
  if (records_parsed_) return records_;
  records_parsed_ = true;
  records_.assign(head_->records, {});
  std::string scratch;
  uint32_t at = head_size_;
  const uint32_t end = head_size_ + head_->body_bytes;
  while (at < end && end - at >= kRecordHeaderBytes) {
    ByteView raw;
    if (read_payload_range(at, kRecordHeaderBytes, scratch, raw)) {
      const auto header = decode_record_header(raw);
      if (header && header->ordinal < records_.size() && header->payload_bytes <= end - at - kRecordHeaderBytes) {
        FoundRecord& record = records_[header->ordinal];
        record.is_header_intact = true;
        record.header = *header;
        record.payload_offset = at + static_cast<uint32_t>(kRecordHeaderBytes);
        ByteView bytes;
        record.is_payload_intact = read_payload_range(record.payload_offset, header->payload_bytes, scratch, bytes) &&
                                   payload_checksum(bytes) == header->payload_checksum;
        at = record.payload_offset + header->payload_bytes;
        continue;
      }
    }
    // The record header is unreadable. Resume at the next intact sector in which a record starts.
    REACHED(wal_record_resynchronised);
    uint32_t sector = at / static_cast<uint32_t>(kSectorPayloadBytes) + 1;
    for (; sector < head_->sectors; ++sector) {
      if (sector_intact_[sector] == 0) continue;
      const auto first = load_le<uint16_t>(image_->sector(head_->start_sector + sector) + kFirstRecordOffset);
      if (first >= kSectorPayloadBytes) continue;
      at = sector * static_cast<uint32_t>(kSectorPayloadBytes) + first;
      break;
    }
    if (sector >= head_->sectors) break;
  }
  return records_;
}

bool BatchBody::are_records_intact() {
  return std::ranges::all_of(records(), [](const FoundRecord& record) { return record.is_payload_intact; });
}

ByteView BatchBody::payload(const FoundRecord& record, std::string& scratch) {
  ByteView bytes;
  (void)read_payload_range(record.payload_offset, record.header.payload_bytes, scratch, bytes);
  return bytes;
}

Result<ScanResult> scan_segment(SegmentImage& image, const SegmentScanPlan& plan, ScanVisitor& visitor) {
  SegmentScanner scan(image, plan);
  const uint32_t limit = plan.sealed ? plan.end_sector : image.sectors();
  ScanResult result;
  BatchHead head;
  std::string text;
  BatchBody body;
  while (result.end_sector < limit) {
    const uint32_t at = result.end_sector;
    const bool found = scan.find_head(at, result.last_batch_number, head, text);
    RETURN_IF_ERROR(image.status());
    if (!found) {
      if (plan.sealed) {
        REACHED(wal_gap_to_sealed_end);
        visitor.on_gap(at, limit);
        result.end_sector = limit;
        break;
      }
      bool has_durable_gap = false;
      result.tail = scan.classify_tail(at, result.last_batch_number, has_durable_gap);
      RETURN_IF_ERROR(image.status());
      if (has_durable_gap) visitor.on_gap(at, at);
      break;
    }
    if (head.start_sector > at) {
      // A later batch exists, so the unreadable batches before it were durable.
      REACHED(wal_gap);
      visitor.on_gap(at, head.start_sector);
    }
    body.attach(image, plan.segment_identity, head, static_cast<uint32_t>(text.size()));
    BatchVerdict verdict = BatchVerdict::kIntact;
    if (!body.is_intact()) {
      const bool confirmed = scan.is_confirmed_by_later_write(head.start_sector + head.sectors, head.number);
      if (!confirmed && body.has_unwritten_or_torn_sectors()) {
        REACHED(wal_tail_torn);
        result.tail = TailVerdict::kTorn;
        break;
      }
      if (!body.are_records_intact()) verdict = confirmed ? BatchVerdict::kDamaged : BatchVerdict::kUncertain;
    } else if (!body.are_records_intact()) {
      // The sectors are intact but the records are not, so the data was corrupted before it was checksummed.
      REACHED(wal_whole_sectors_bad_records);
      const bool confirmed = scan.is_confirmed_by_later_write(head.start_sector + head.sectors, head.number);
      verdict = confirmed ? BatchVerdict::kDamaged : BatchVerdict::kUncertain;
    }
    RETURN_IF_ERROR(image.status());
    result.end_sector = head.start_sector + head.sectors;
    result.last_batch_number = head.number;
    visitor.on_batch(head, body, verdict);
    if (verdict == BatchVerdict::kUncertain) {
      REACHED(wal_tail_uncertain);
      result.tail = TailVerdict::kUncertain;
      break;
    }
  }
  RETURN_IF_ERROR(image.status());
  return result;
}

Result<uint32_t> find_batch(SegmentImage& image, const SegmentScanPlan& plan, uint32_t start_sector, BatchHead& head,
                            std::string& head_text) {
  SegmentScanner scan(image, plan);
  if (!scan.find_head(start_sector, 0, head, head_text) || head.start_sector != start_sector) {
    RETURN_IF_ERROR(image.status());
    return fail(ErrorCode::kUnreadable, "segment {} sector {}: no readable head", plan.segment_identity.slot,
                start_sector);
  }
  return static_cast<uint32_t>(head_text.size());
}

}  // namespace conclave::wal
