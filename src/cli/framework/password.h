// Reads passwords from the environment, a file or the terminal. The command line is never a source, since `ps` shows
// it.
#pragma once

#include <string>

#include "base/error.h"

namespace conclave::cli {

// The value of CONCLAVE_PASSWORD, or empty. The first call removes the variable so that no child inherits it, and must
// therefore come before any thread is started.
const std::string& take_password_variable();
// The file's only line, without a byte order mark or line ending. The path "-" is the standard input.
[[nodiscard]] Result<std::string> read_password_file(const std::string& path);
[[nodiscard]] bool has_terminal();
// Reads a line from the terminal without showing it.
[[nodiscard]] Result<std::string> prompt_for_password(const std::string& prompt);

}  // namespace conclave::cli
