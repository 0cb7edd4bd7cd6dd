// Converts a key prefix to a key range.
#pragma once

#include <string>
#include <string_view>

namespace conclave::cli {

// Returns the range_end that selects all keys with this prefix.
[[nodiscard]] std::string end_of_prefix(std::string_view prefix);

}  // namespace conclave::cli
