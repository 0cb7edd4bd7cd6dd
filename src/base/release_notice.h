// A holder gets the same request to release whether it may keep its claim or will lose it. Only the note tells.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace conclave {

// Other versions rely on these words.
inline constexpr std::string_view kForcedReleaseNotice = "it will be released by force";

// Adds the reason to those words, if both fit into a note of that size.
[[nodiscard]] inline std::string forced_release_notice(std::string_view reason, size_t bytes_max) {
  const std::string note = std::string(kForcedReleaseNotice).append(": ").append(reason);
  return reason.empty() || note.size() > bytes_max ? std::string(kForcedReleaseNotice) : note;
}

}  // namespace conclave
