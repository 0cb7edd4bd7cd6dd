// An in-memory view of a segment file. It reads ahead and tracks which sectors are unreadable.
#pragma once

#include <cstdint>
#include <vector>

#include "env/disk.h"
#include "wal/sector.h"

namespace conclave::wal {

// The image is not thread-safe, and it reuses its buffer between segments.
class SegmentImage {
 public:
  // Switches to the first `bytes_max` bytes of `file`, which must stay open. Fails only if File::size() fails.
  [[nodiscard]] Status attach(env::File& file, uint64_t bytes_max);
  // Switches to a range of sectors in `file`. Other sectors appear missing, and indexes stay relative to the file.
  [[nodiscard]] Status attach_window(env::File& file, uint32_t from_sector, uint32_t sectors);
  // Switches to bytes in memory, which must stay valid. Used by tests.
  void attach(ByteView bytes);
  // Switches to a segment whose file is missing, so that every sector is unreadable.
  void attach_missing();

  // Returns the number of complete sectors in the file.
  [[nodiscard]] uint32_t sectors() const { return sector_count_; }
  // Returns null if the sector is unreadable or past the end of the file.
  [[nodiscard]] const char* sector(uint32_t sector_index);
  // Returns any error other than an unreadable sector. After such an error, recovery must stop.
  [[nodiscard]] const Status& status() const { return status_; }
  // Returns the message of the first read that failed, or nothing.
  [[nodiscard]] const std::string& read_error() const { return read_error_; }

 private:
  void load(uint32_t up_to);

  env::File* file_ = nullptr;
  const char* bytes_ = nullptr;
  env::AlignedBuffer buffer_;
  std::vector<uint8_t> sector_missing_;
  uint32_t sector_count_ = 0;
  uint32_t loaded_sector_count_ = 0;
  uint32_t window_start_sector_ = 0;  // the first sector in the buffer; earlier sectors appear missing
  Status status_;
  std::string read_error_;
};

}  // namespace conclave::wal
