#include "text/quoting.h"

#include <algorithm>
#include <cctype>

#include <fmt/format.h>

#include "base/to_text.h"

namespace conclave {
namespace {

// Returns the length of the control character at the start of the UTF-8 text, or zero.
size_t control_bytes_at(std::string_view text) {
  const auto byte = [text](size_t at) { return at < text.size() ? static_cast<unsigned char>(text[at]) : 0; };
  if (byte(0) < 0x20 || byte(0) == 0x7f) return 1;
  // Terminals also obey U+0080 to U+009F.
  if (byte(0) == 0xc2 && byte(1) >= 0x80 && byte(1) <= 0x9f) return 2;
  // U+2028 to U+202E and U+2066 to U+2069 break a line or reverse the rest of it.
  const bool rearranges = (byte(1) == 0x80 && byte(2) >= 0xa8 && byte(2) <= 0xae) ||
                          (byte(1) == 0x81 && byte(2) >= 0xa6 && byte(2) <= 0xa9);
  return byte(0) == 0xe2 && rearranges ? 3 : 0;
}

}  // namespace

std::string escape_controls(std::string_view text) {
  std::string shown;
  while (!text.empty()) {
    const size_t bytes = control_bytes_at(text);
    if (bytes == 0) shown.push_back(text.front());
    for (const unsigned char byte : text.substr(0, bytes)) shown += fmt::format("\\x{:02x}", byte);
    text.remove_prefix(std::max<size_t>(bytes, 1));
  }
  return to_text(shown);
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
