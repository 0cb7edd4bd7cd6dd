#include "wal/sector.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/crc32c.h"

namespace conclave::wal {
namespace {

uint32_t sector_checksum(const char* sector, uint32_t seed) {
  return crc32c(ByteView(sector, kChecksumOffset), seed);
}

bool is_zero(const char* sector) {
  // If the first byte is zero and every byte equals the next, all bytes are zero.
  return sector[0] == 0 && std::memcmp(sector, sector + 1, kSectorBytes - 1) == 0;
}

}  // namespace

uint32_t checksum_seed(const Owner& owner) {
  char raw[16];
  store_le(raw, owner.cluster.value());
  store_le(raw + 8, owner.node.value());
  return crc32c(ByteView(raw, sizeof(raw)));
}

uint64_t make_stamp(uint32_t seed, uint64_t number) {
  char raw[8];
  store_le(raw, number);
  const uint32_t check = crc32c(ByteView(raw, sizeof(raw)), seed);
  return number | (static_cast<uint64_t>((check ^ (check >> 16)) & 0xffff) << 48);
}

uint64_t batch_number_of_stamp(uint32_t seed, uint64_t stamp) {
  const uint64_t number = stamp & kBatchNumberMax;
  return number != 0 && make_stamp(seed, number) == stamp ? number : 0;
}

namespace {

// Fills in all of a sector's metadata except the checksum.
void write_sector_metadata(char* sector, uint64_t stamp, uint32_t slot, uint32_t sector_index, uint16_t first_record) {
  store_le(sector + kFrontStampOffset, stamp);
  store_le(sector + kSlotOffset, slot);
  store_le(sector + kSectorIndexOffset, sector_index);
  store_le(sector + kFirstRecordOffset, first_record);
  store_le(sector + kFirstRecordOffset + 2, uint16_t{0});
  store_le(sector + kBackStampOffset, stamp);
}

void checksum_four_sectors(const char* sectors, uint32_t seed, uint32_t (&out)[4]) {
  const char* const buffers[4] = {sectors, sectors + kSectorBytes, sectors + 2 * kSectorBytes,
                                  sectors + 3 * kSectorBytes};
  crc32c_of_four_buffers(buffers, kChecksumOffset, seed, out);
}

}  // namespace

void seal_sector(char* sector, uint32_t seed, uint64_t stamp, uint32_t slot, uint32_t sector_index,
                 uint16_t first_record) {
  write_sector_metadata(sector, stamp, slot, sector_index, first_record);
  store_le(sector + kChecksumOffset, sector_checksum(sector, seed));
}

void seal_sectors(char* sectors, uint32_t seed, uint64_t stamp, uint32_t slot, uint32_t sector_index,
                  std::span<const uint16_t> first_records) {
  while (first_records.size() >= 4) {
    for (uint32_t i = 0; i < 4; ++i)
      write_sector_metadata(sectors + i * kSectorBytes, stamp, slot, sector_index + i, first_records[i]);
    uint32_t checksums[4];
    checksum_four_sectors(sectors, seed, checksums);
    for (uint32_t i = 0; i < 4; ++i) store_le(sectors + i * kSectorBytes + kChecksumOffset, checksums[i]);
    first_records = first_records.subspan(4);
    sectors += 4 * kSectorBytes;
    sector_index += 4;
  }
  for (const uint16_t first_record : first_records) {
    seal_sector(sectors, seed, stamp, slot, sector_index++, first_record);
    sectors += kSectorBytes;
  }
}

bool are_four_sectors_intact(const char* sectors, const SegmentIdentity& segment_identity, uint32_t sector_index,
                             uint64_t number) {
  const uint64_t stamp = make_stamp(segment_identity.seed, number);
  uint32_t checksums[4];
  checksum_four_sectors(sectors, segment_identity.seed, checksums);
  bool good = true;
  for (uint32_t i = 0; i < 4; ++i) {
    const char* sector = sectors + i * kSectorBytes;
    good = good && load_le<uint64_t>(sector + kFrontStampOffset) == stamp &&
           load_le<uint32_t>(sector + kSlotOffset) == segment_identity.slot &&
           load_le<uint32_t>(sector + kSectorIndexOffset) == sector_index + i &&
           load_le<uint32_t>(sector + kChecksumOffset) == checksums[i];
  }
  return good;
}

bool is_intact_sector(const char* sector, uint32_t seed, uint32_t slot, uint32_t sector_index, uint64_t& number) {
  if (load_le<uint32_t>(sector + kSlotOffset) != slot || load_le<uint32_t>(sector + kSectorIndexOffset) != sector_index)
    return false;
  const uint64_t claimed = batch_number_of_stamp(seed, load_le<uint64_t>(sector + kFrontStampOffset));
  if (claimed == 0 || load_le<uint32_t>(sector + kChecksumOffset) != sector_checksum(sector, seed)) return false;
  number = claimed;
  return true;
}

SectorClassification classify_sector(const char* sector, const SegmentIdentity& segment_identity,
                                     uint32_t sector_index) {
  const auto current = [&](uint64_t number) {
    return number >= segment_identity.first_batch_number && number < segment_identity.end_batch_number;
  };
  const uint64_t front_stamp = load_le<uint64_t>(sector + kFrontStampOffset);
  const uint64_t front = batch_number_of_stamp(segment_identity.seed, front_stamp);
  const bool intact =
      front != 0 && load_le<uint32_t>(sector + kChecksumOffset) == sector_checksum(sector, segment_identity.seed);
  const bool here = load_le<uint32_t>(sector + kSlotOffset) == segment_identity.slot &&
                    load_le<uint32_t>(sector + kSectorIndexOffset) == sector_index;
  if (intact) {
    // An intact sector with the wrong location is a misdirected write.
    if (!here) return {.state = SectorState::kBad};
    if (current(front)) return {.state = SectorState::kGood, .number = front};
    // A lower batch number is stale data from before recycling. A higher number is impossible and counts as damage.
    return {.state = front < segment_identity.first_batch_number ? SectorState::kUnwritten : SectorState::kBad};
  }
  if (is_zero(sector)) return {.state = SectorState::kUnwritten};

  // The checksum is wrong, so use the stamps to distinguish a torn write from corruption. A flipped bit damages at most
  // one of the two stamps.
  const uint64_t back_stamp = load_le<uint64_t>(sector + kBackStampOffset);
  const uint64_t back = batch_number_of_stamp(segment_identity.seed, back_stamp);
  if (here && current(back) && front != back) {
    // Perhaps only the front stamp is damaged. Recompute the checksum with the back stamp in its place.
    const uint32_t checksum =
        crc32c(ByteView(sector + kSlotOffset, kChecksumOffset - kSlotOffset),
               crc32c(ByteView(sector + kBackStampOffset, sizeof(back_stamp)), segment_identity.seed));
    if (load_le<uint32_t>(sector + kChecksumOffset) == checksum) return {.state = SectorState::kGood, .number = back};
  }
  const auto earlier = [&](uint64_t stamp, uint64_t number) {
    return stamp == 0 || (number != 0 && number < segment_identity.first_batch_number);
  };
  if (current(front) && current(back)) return {.state = SectorState::kBad, .number = std::max(front, back)};
  if (current(front)) {
    return {.state = earlier(back_stamp, back) ? SectorState::kTorn : SectorState::kBad, .number = front};
  }
  if (current(back)) {
    return {.state = earlier(front_stamp, front) ? SectorState::kTorn : SectorState::kBad, .number = back};
  }
  if (earlier(front_stamp, front) || earlier(back_stamp, back)) return {.state = SectorState::kUnwritten};
  return {.state = SectorState::kBad};
}

}  // namespace conclave::wal
