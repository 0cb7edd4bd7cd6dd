// Reads whole files that are named on the command line.
#pragma once

#include <cstdio>
#include <string>

#include "base/error.h"

namespace conclave::cli {

// Fails with kIo if the file is missing, is a directory or is too large.
[[nodiscard]] Result<std::string> read_file(const std::string& path);
// Reads an open file to its end. `name` is used in error messages.
[[nodiscard]] Result<std::string> read_to_end(std::FILE& file, const std::string& name);

}  // namespace conclave::cli
