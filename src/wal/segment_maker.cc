#include "wal/segment_maker.h"

#include <algorithm>
#include <array>
#include <string>

#include "base/mark.h"
#include "wal/manifest.h"

namespace conclave::wal {
namespace {

std::string unfinished_path(uint32_t slot) {
  return segment_path(slot) + ".new";
}

}  // namespace

Status SegmentMaker::begin(uint32_t slot) {
  ASSIGN_OR_RETURN(const uint64_t free, disk_.free_bytes());
  if (free < segment_bytes_) {
    return fail(ErrorCode::kNoSpace, "{} bytes are free, a segment takes {}; add at least {} bytes", free,
                segment_bytes_, segment_bytes_ - free);
  }
  bytes_written_ = 0;
  write_back_ = {};
  ASSIGN_OR_RETURN(file_, disk_.open(unfinished_path(slot), {.mode = env::OpenMode::kCreate}));
  return {};
}

Status SegmentMaker::write_zeros() {
  static constexpr std::array<char, kWriteBackBytes> kZeros{};
  const uint64_t part = std::min<uint64_t>(kZeros.size(), segment_bytes_ - bytes_written_);
  RETURN_IF_ERROR(file_->write(bytes_written_, ByteView(kZeros.data(), part)));
  bytes_written_ += part;
  RETURN_IF_ERROR(write_back_.on_written(*file_, bytes_written_));
  // The next step can then reuse these pages. Fresh ones cost far more CPU time, above all in a virtual machine.
  file_->drop_cache(bytes_written_ - part, part);
  return bytes_written_ < segment_bytes_ ? Status() : file_->sync();
}

Result<bool> SegmentMaker::continue_segment(uint32_t slot) {
  if (!file_) RETURN_IF_ERROR(begin(slot));
  RETURN_IF_ERROR(write_zeros());
  if (bytes_written_ < segment_bytes_) return false;
  file_.reset();
  RETURN_IF_ERROR(disk_.rename(unfinished_path(slot), segment_path(slot)));
  RETURN_IF_ERROR(disk_.sync_directory(kLogDirectory));
  return true;
}

Result<bool> SegmentMaker::step(uint32_t slot) {
  Result<bool> done = continue_segment(slot);
  if (done || done.error().code != ErrorCode::kNoSpace) return done;
  REACHED(wal_no_space_for_segment);
  file_.reset();
  const Status removed = disk_.remove(unfinished_path(slot));
  if (!removed && removed.error().code != ErrorCode::kNotFound) return std::unexpected(removed.error());
  return done;
}

}  // namespace conclave::wal
