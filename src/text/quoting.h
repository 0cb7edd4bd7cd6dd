// Makes users' text safe to print, and quotes words for commands that users may copy into a shell.
#pragma once

#include <string>
#include <string_view>

namespace conclave {

// Escapes control characters, so that untrusted text cannot control the terminal or forge a line.
[[nodiscard]] std::string escape_controls(std::string_view text);
// Returns `text` as one word of the shell. It is quoted only if it must be, and has no control characters.
[[nodiscard]] std::string shell_quote(std::string_view text);
// Like shell_quote(), for a name that is the last argument of a command. It prepends "--" if the name looks like a flag
// or a subcommand.
[[nodiscard]] std::string quote_final_argument(std::string_view name);

}  // namespace conclave
