// Asks the person at the terminal before a command does something that cannot be undone.
#pragma once

#include <string>

#include "cli/framework/outcome.h"

namespace conclave::cli {

[[nodiscard]] bool can_ask_for_confirmation();
// Fails unless the answer is yes. Outside a terminal it fails too, and names --yes.
[[nodiscard]] Outcome<> ask_for_confirmation(const std::string& question);

}  // namespace conclave::cli
