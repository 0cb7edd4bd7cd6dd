// The version and commit of this build.
#pragma once

#include <string>
#include <string_view>

namespace conclave::server {

[[nodiscard]] std::string_view build_version();
// Returns the git commit, followed by "+" if the tree had local changes. It is empty for builds outside a checkout.
[[nodiscard]] std::string_view build_commit();
// Returns the version and the commit, as in "0.2.0 (16045f8bc10d)".
[[nodiscard]] std::string build_description();
// Returns the edition of the time zone rules that are compiled in, such as "2026f".
[[nodiscard]] std::string_view build_time_zone_rules();
// Returns what the unoptimised build of ./demo says of itself, and an empty string in any other.
[[nodiscard]] std::string_view quick_build_warning();
// Returns the line that `conclave version` prints.
[[nodiscard]] std::string version_line();

}  // namespace conclave::server
