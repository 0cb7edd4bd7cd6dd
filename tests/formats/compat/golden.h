// Golden files hold the bytes that an earlier release wrote, by feature level. Text files have one name and its
// hexadecimal bytes per line. CONCLAVE_REWRITE=1 writes the files of a new level; never use it for a level that the
// file `frozen` lists.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.h"

namespace conclave::compat {

[[nodiscard]] bool is_rewriting();

// Reads from golden/1 unless the name starts with a level, as in `2/claims.txt`. A missing file reads as empty.
[[nodiscard]] std::string read_golden(std::string_view name);
// Expects the bytes to equal the golden file, or writes the file if CONCLAVE_REWRITE is set.
void expect_golden(std::string_view name, ByteView bytes);
// All files below golden/1/`directory`, by their path in it.
[[nodiscard]] std::map<std::string, std::string> read_golden_directory(std::string_view directory);

// Bytes by name, in the order of the file.
using Named = std::vector<std::pair<std::string, std::string>>;
[[nodiscard]] std::string to_text(std::string_view comment, const Named& values);
[[nodiscard]] Named parse_text(std::string_view text);
// Works like expect_golden() for a text file.
void expect_golden_text(std::string_view name, std::string_view comment, const Named& values);
[[nodiscard]] std::map<std::string, std::string> read_golden_text(std::string_view name);

}  // namespace conclave::compat
