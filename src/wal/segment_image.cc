#include "wal/segment_image.h"

#include <algorithm>

#include "base/mark.h"

namespace conclave::wal {
namespace {

// The read-ahead size is small enough that the data is still in the CPU cache when it is processed.
constexpr uint32_t kReadAheadSectors = (256U << 10) / kSectorBytes;

}  // namespace

Status SegmentImage::attach(env::File& file, uint64_t bytes_max) {
  ASSIGN_OR_RETURN(const uint64_t size, file.size());
  attach_missing();
  file_ = &file;
  sector_count_ = static_cast<uint32_t>(std::min(size, bytes_max) / kSectorBytes);
  buffer_.reserve(size_t{sector_count_} * kSectorBytes);
  bytes_ = buffer_.data();
  sector_missing_.assign(sector_count_, 0);
  return {};
}

Status SegmentImage::attach_window(env::File& file, uint32_t from_sector, uint32_t sectors) {
  ASSIGN_OR_RETURN(const uint64_t size, file.size());
  attach_missing();
  file_ = &file;
  window_start_sector_ = from_sector;
  loaded_sector_count_ = from_sector;
  sector_count_ = static_cast<uint32_t>(std::min(size / kSectorBytes, uint64_t{from_sector} + sectors));
  if (sector_count_ <= window_start_sector_) {
    sector_count_ = window_start_sector_;
    return {};
  }
  buffer_.reserve(size_t{sector_count_ - window_start_sector_} * kSectorBytes);
  bytes_ = buffer_.data();
  sector_missing_.assign(sector_count_ - window_start_sector_, 0);
  return {};
}

void SegmentImage::attach(ByteView bytes) {
  attach_missing();
  bytes_ = bytes.data();
  sector_count_ = static_cast<uint32_t>(bytes.size() / kSectorBytes);
  loaded_sector_count_ = sector_count_;
  sector_missing_.assign(sector_count_, 0);
}

void SegmentImage::attach_missing() {
  file_ = nullptr;
  bytes_ = nullptr;
  sector_count_ = 0;
  loaded_sector_count_ = 0;
  window_start_sector_ = 0;
  sector_missing_.clear();
  status_ = {};
  read_error_.clear();
}

void SegmentImage::load(uint32_t up_to) {
  const auto read = [&](uint32_t from, uint32_t count) -> bool {
    const Status got = file_->read(
        uint64_t{from} * kSectorBytes,
        {buffer_.data() + size_t{from - window_start_sector_} * kSectorBytes, size_t{count} * kSectorBytes});
    if (got) return true;
    if (read_error_.empty()) read_error_ = got.error().message;
    if (got.error().code != ErrorCode::kUnreadable && got.error().code != ErrorCode::kOutOfRange && status_)
      status_ = got;
    return false;
  };
  while (loaded_sector_count_ < up_to && status_) {
    const uint32_t count = std::min(kReadAheadSectors, sector_count_ - loaded_sector_count_);
    if (!read(loaded_sector_count_, count)) {
      REACHED(wal_unreadable_sectors);
      for (uint32_t i = 0; i < count && status_; ++i)
        sector_missing_[loaded_sector_count_ - window_start_sector_ + i] = read(loaded_sector_count_ + i, 1) ? 0 : 1;
    }
    loaded_sector_count_ += count;
  }
}

const char* SegmentImage::sector(uint32_t sector_index) {
  if (sector_index < window_start_sector_ || sector_index >= sector_count_) return nullptr;
  if (sector_index >= loaded_sector_count_) load(sector_index + 1);
  if (!status_ || sector_missing_[sector_index - window_start_sector_] != 0) return nullptr;
  return bytes_ + size_t{sector_index - window_start_sector_} * kSectorBytes;
}

}  // namespace conclave::wal
