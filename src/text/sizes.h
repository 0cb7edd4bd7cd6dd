// Parses and formats sizes: 512, 64k, 256MiB, 1.5G. Every unit is a power of 1,024, however it is spelled.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/error.h"

namespace conclave {

[[nodiscard]] Result<uint64_t> parse_size(std::string_view text);
// Formats a size exactly, in the largest unit that divides it evenly.
[[nodiscard]] std::string format_size_flag(uint64_t bytes);
// Rounds a size for people, as in "1.5 GiB".
[[nodiscard]] std::string describe_size(uint64_t bytes);
// Formats both sizes in the unit of the limit, as in "12 / 256 MiB".
[[nodiscard]] std::string describe_size_of(uint64_t bytes, uint64_t limit);

}  // namespace conclave
