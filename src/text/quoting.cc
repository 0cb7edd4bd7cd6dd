#include "text/quoting.h"

#include <algorithm>
#include <cctype>

#include <fmt/format.h>

namespace conclave {

std::string escape_controls(std::string_view text) {
  std::string shown;
  for (const char letter : text) {
    const auto byte = static_cast<unsigned char>(letter);
    if (byte >= 0x20 && byte != 0x7f) {
      shown.push_back(letter);
    } else {
      shown += fmt::format("\\x{:02x}", byte);
    }
  }
  return shown;
}

std::string shell_quote(std::string_view text) {
  const auto is_plain = [](char letter) {
    return std::isalnum(static_cast<unsigned char>(letter)) != 0 || std::string_view("-_./:,=@+").contains(letter);
  };
  if (!text.empty() && std::ranges::all_of(text, is_plain)) return std::string(text);
  // Only within $'...' does the shell turn \x0a back into a control character.
  const bool has_controls = escape_controls(text) != text;
  std::string quoted = has_controls ? "$'" : "'";
  for (const char letter : text) {
    if (letter == '\'') {
      quoted += has_controls ? "\\'" : "'\\''";
    } else if (letter == '\\' && has_controls) {
      quoted += "\\\\";
    } else {
      quoted += letter;
    }
  }
  return escape_controls(quoted) + "'";
}

std::string quote_final_argument(std::string_view name) {
  const bool is_ambiguous = name.starts_with('-') || name == "break" || name == "ask" || name == "transfer";
  return (is_ambiguous ? "-- " : "") + shell_quote(name);
}

}  // namespace conclave
