// Counts with their noun, in the singular or the plural.
#pragma once

#include <concepts>
#include <string>
#include <string_view>

#include <fmt/format.h>

namespace conclave {

// Returns "1 key", "2 keys" and so on. The noun must form its plural with an s.
[[nodiscard]] std::string format_count(std::integral auto count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

}  // namespace conclave
