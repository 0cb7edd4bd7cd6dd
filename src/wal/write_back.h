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
  [[nodiscard]] Status note(env::File& file, uint64_t end) {
    if (end < done_ + kWriteBackBytes) return {};
    const uint64_t from = done_;
    done_ = end;
    return file.write_back(from, end - from);
  }
  // Records that the bytes before `end` need no flushing.
  void begin_at(uint64_t end) { done_ = end; }

 private:
  uint64_t done_ = 0;
};

}  // namespace conclave::wal
