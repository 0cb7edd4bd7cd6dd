// Suggests corrections for mistyped words.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace conclave::cli {

// Returns the most similar known word, or an empty string if none is close.
[[nodiscard]] std::string closest_match(std::string_view written, const std::vector<std::string>& known);

}  // namespace conclave::cli
