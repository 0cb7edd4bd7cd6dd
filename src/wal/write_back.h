// Flushes a sequentially written file as it grows. Otherwise its final sync would stall every other sync on the disk.
#pragma once

#include <cstdint>

#include "env/disk.h"

namespace conclave::wal {

// Flushing this much occupies the disk for about a quarter of a millisecond.
inline constexpr uint64_t kWriteBackBytes = uint64_t{128} << 10;

class WriteBack {
 public:
  // Records that the file is written up to `end`, and flushes if enough data has accumulated.
  [[nodiscard]] Status on_written(env::File& file, uint64_t end) {
    if (end < flushed_offset_ + kWriteBackBytes) return {};
    const uint64_t from = flushed_offset_;
    flushed_offset_ = end;
    return file.write_back(from, end - from);
  }
  // Records that the bytes before `end` need no flushing.
  void begin_at(uint64_t end) { flushed_offset_ = end; }

 private:
  uint64_t flushed_offset_ = 0;
};

}  // namespace conclave::wal
