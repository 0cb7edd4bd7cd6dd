// Servers give a moved claim this note, so that the command line can tell such a claim from a user's data.
#pragma once

#include <string_view>

namespace conclave {

inline constexpr std::string_view kMovedClaimNote = "a put changed its lease";

}  // namespace conclave
