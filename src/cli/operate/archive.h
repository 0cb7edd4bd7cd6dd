// Writes small files into a .tar.gz.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/error.h"

namespace conclave::cli {

// `files` maps names of fewer than 100 bytes to contents. Only its owner may read the archive. An existing file is
// never replaced.
[[nodiscard]] Status write_archive(const std::string& path, const std::map<std::string, std::string>& files,
                                   int64_t unix_time);

}  // namespace conclave::cli
