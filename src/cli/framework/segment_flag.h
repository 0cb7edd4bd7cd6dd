// The flag --log-segment-mib, which each command has that creates a data directory.
#pragma once

#include <cstdint>

#include "cli/framework/command_line.h"

namespace conclave::cli {

void add_segment_flag(const Command& verb, uint64_t& segment_bytes);
// Takes the flag from CONCLAVE_LOG_SEGMENT_MIB unless it was given, for commands that read no other server setting.
void resolve_segment_flag(const Command& verb);

}  // namespace conclave::cli
