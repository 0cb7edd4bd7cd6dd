// Reads and atomically replaces small text files in the data directory. A spare file is kept next to each, so an
// existing file can be rewritten even on a full disk.
#pragma once

#include <string>
#include <string_view>

#include "env/disk.h"

namespace conclave::server {

// Fails with kNotFound or kIo, or with kMalformed if the file is too large.
[[nodiscard]] Result<std::string> read_small_file(env::Disk& disk, std::string_view name);
// On success the new text is durable. After a failure or a crash, the file still has the old text.
[[nodiscard]] Status write_small_file(env::Disk& disk, std::string_view name, std::string_view text);

}  // namespace conclave::server
