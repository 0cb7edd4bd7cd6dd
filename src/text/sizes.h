// Parses and formats sizes: 512, 64k, 256MiB, 1.5G. Every unit is a power of 1,024, however it is spelled.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/error.h"

namespace conclave {

// A double holds all whole numbers up to here.
inline constexpr uint64_t kExactSizeMax = uint64_t{1} << 53;

struct SizeRules {
  uint64_t unit = 1;  // the bytes that a bare number counts, and of which the size must be a multiple
  uint64_t min = 0;
  uint64_t max = kExactSizeMax;
};

// Returns bytes. A size such as 1.1G is rounded up to a whole byte.
[[nodiscard]] Result<uint64_t> parse_size(std::string_view typed, const SizeRules& rules = {});
// Formats a size exactly, in the largest unit that divides it evenly.
[[nodiscard]] std::string format_size_flag(uint64_t bytes);
// Rounds a size for people, as in "1.5 GiB".
[[nodiscard]] std::string describe_size(uint64_t bytes);
// Formats both sizes in the unit of the limit, as in "12 / 256 MiB".
[[nodiscard]] std::string describe_size_of(uint64_t bytes, uint64_t limit);

}  // namespace conclave
