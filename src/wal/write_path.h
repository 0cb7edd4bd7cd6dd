// The system calls with which the log makes its writes durable.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/error.h"
#include "env/clock.h"
#include "env/disk.h"

namespace conclave::wal {

enum class WritePath : uint8_t {
  kProbe,     // measure both and take kDirect unless it is much slower; needs a clock
  kDirect,    // O_DIRECT | O_DSYNC on a recycled segment
  kBuffered,  // write and fdatasync on a recycled segment
};
[[nodiscard]] std::string_view to_string(WritePath path);

// Replaces the requested `path` with kDirect or kBuffered, after testing them on a scratch file in the log directory.
// If `clock` is null, kProbe prefers kDirect without measuring.
[[nodiscard]] Status choose_write_path(env::Disk& disk, env::Clock* clock, WritePath& path, std::string& explanation);

}  // namespace conclave::wal
