// The suite `members`: servers that look like members and are not, and members that do not look like it.
#pragma once

namespace conclave::sim {

void add_members_suite();

}  // namespace conclave::sim
