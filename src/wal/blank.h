// Checks whether a log has ever been written to, without opening or modifying it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "env/disk.h"

namespace conclave::wal {

// Returns true if the log is absent, incompletely created, or has no complete batch. Returns false if it has data or
// may have lost data.
[[nodiscard]] Result<bool> is_log_blank(env::Disk& disk);

// Returns true if every segment file in `names`, other than slot `except`, still starts with zeros.
[[nodiscard]] Result<bool> are_segments_blank(env::Disk& disk, const std::vector<std::string>& names,
                                              std::optional<uint32_t> except = std::nullopt);

}  // namespace conclave::wal
