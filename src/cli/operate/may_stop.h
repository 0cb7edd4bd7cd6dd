// Implements `conclave member may-stop`, which waits for a server's permit to stop.
#pragma once

#include "cli/framework/command_line.h"

namespace conclave::cli {

void add_may_stop(const Command& member);

}  // namespace conclave::cli
