// `conclave dev kill|pause|resume` ask a running `conclave dev` to stop a server or to bring it back.
#pragma once

#include "cli/framework/command_line.h"

namespace conclave::cli {

void add_dev_faults(const Command& dev);

}  // namespace conclave::cli
