// Makes way for a restore where nobody can move the old data by hand, as in a container without a shell.
#pragma once

#include <string>

#include "base/error.h"

namespace conclave::server {

// Renames the directory `data` to `kept`, which from then on also records that this restore has begun. A second call
// moves nothing: it lets the restore be repeated until a cluster has run on its result, and then fails with
// kInvalidArgument. So a repetition never takes a cluster back. Fails with kLocked while a server runs on `data`.
[[nodiscard]] Status move_old_directory(const std::string& data, const std::string& kept);

}  // namespace conclave::server
