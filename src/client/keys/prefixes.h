// Helpers for reading, deleting and watching a prefix. The command line uses end_of_prefix() too.
#pragma once

#include <string>
#include <string_view>

namespace conclave::client {

// Returns the first key with this prefix.
[[nodiscard]] std::string start_of_prefix(std::string_view prefix);
// Returns the range_end that selects all keys with this prefix.
[[nodiscard]] std::string end_of_prefix(std::string_view prefix);

}  // namespace conclave::client
