// Passes the value of an item or task to its command, in the way that --value chooses.
#pragma once

#include <cstdint>
#include <expected>
#include <string>

#include "cli/framework/command_line.h"
#include "cli/process/invocation.h"

namespace conclave::cli {

enum class ValueChannel : uint8_t { kEnvironment, kStandardInput, kFile, kNone };

void add_value_flag(const Command& verb, ValueChannel& channel);

// Adds the whole value to the invocation. If it does not fit, this adds none of it, and returns why in a sentence that
// names the flag.
[[nodiscard]] std::expected<void, std::string> pass_value(ValueChannel channel, std::string value,
                                                          Invocation& invocation);

}  // namespace conclave::cli
