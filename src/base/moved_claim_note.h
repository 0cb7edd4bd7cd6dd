// Servers describe a claim that has left its lease with this note. The command line tells it from a user's data by
// that.
#pragma once

#include <string_view>

namespace conclave {

inline constexpr std::string_view kMovedClaimNote = "a put changed its lease";

}  // namespace conclave
