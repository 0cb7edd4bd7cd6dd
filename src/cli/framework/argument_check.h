// Catches two slips that nobody sees in a script. An unset variable gives an empty argument, which would select a
// default or everything. A script or a list that was saved on Windows leaves a carriage return or a byte order mark in
// its names, which then stand for other locks, queues or keys than on other machines.
#pragma once

#include <string_view>

#include "cli/framework/outcome.h"

namespace conclave::cli {

// `path` is like "conclave queue put", and `option` like "QUEUE" or "--task".
[[nodiscard]] Outcome<> check_argument(std::string_view path, std::string_view option, std::string_view value);

}  // namespace conclave::cli
