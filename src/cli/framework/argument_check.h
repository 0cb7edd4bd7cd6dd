// Catches two slips that nobody sees in a script. An unset variable gives an empty argument, which would select a
// default or everything. A script or a list that was saved on Windows leaves a carriage return or a byte order mark in
// its names, which then stand for other locks, queues or keys than on other machines.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "cli/framework/outcome.h"

namespace conclave::cli {

// `path` is like "conclave queue put", and `option` like "QUEUE" or "--task".
[[nodiscard]] Outcome<> check_argument(std::string_view path, std::string_view option, std::string_view value);

// `command` has the words of CMD that stood before any "--". If both have words, the dashes were the command's own.
[[nodiscard]] Outcome<> take_command(std::vector<std::string>& command, const std::vector<std::string>& after_dashes);

}  // namespace conclave::cli
