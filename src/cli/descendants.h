// Finds all descendants of this process, whatever their process group or session. After adopt_orphans(), a process
// cannot escape by losing its parent.
#pragma once

#include <sys/types.h>

#include <vector>

namespace conclave::cli {

// Makes this process a subreaper. Orphaned descendants become its children, and it must reap them.
void adopt_orphans();

// Returns the live descendants of this process, omitting the process `except`.
[[nodiscard]] std::vector<pid_t> list_descendants(pid_t except = 0);

}  // namespace conclave::cli
