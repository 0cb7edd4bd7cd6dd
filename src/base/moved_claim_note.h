// Servers give a moved claim this note, because release 0.5 neither sends nor reads LockClaim.is_moved.
#pragma once

#include <string_view>

namespace conclave {

inline constexpr std::string_view kMovedClaimNote = "a put changed its lease";

}  // namespace conclave
