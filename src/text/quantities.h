// What the parsers of sizes, durations and rates share.
#pragma once

#include <cstdint>
#include <expected>
#include <string>
#include <string_view>

#include "base/error.h"

namespace conclave {

// Returns whether `typed` is "none" or "off", in any case. The caller knows which value stands for no limit.
[[nodiscard]] bool means_no_limit(std::string_view typed);

// Returns `typed` in lower case, without a plus sign and the blanks around it. Refuses a minus sign and a comma.
[[nodiscard]] Result<std::string> normalise_quantity(std::string_view typed);
// Removes the digits and points at the start of `rest`, and returns them. The result is empty unless they are a number.
[[nodiscard]] std::string_view take_decimal(std::string_view& rest);
// Refuses 010 and 0x10, which other programs read as octal and hexadecimal.
[[nodiscard]] Status check_no_leading_zero(std::string_view typed);
[[nodiscard]] Result<uint64_t> parse_count(std::string_view typed);
// `cause` continues a sentence that begins with the typed text.
[[nodiscard]] std::unexpected<Error> refuse_quantity(std::string_view typed, std::string_view cause);

}  // namespace conclave
