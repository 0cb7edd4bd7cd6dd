#include "base/to_text.h"

#include <fmt/format.h>

namespace conclave {
namespace {

// Returns the size of the first UTF-8 character, or zero if the bytes do not start with a valid one.
size_t first_character_size(ByteView bytes) {
  constexpr size_t kCharacterBytesMax = 4;
  for (size_t size = 1; size <= kCharacterBytesMax; ++size) {
    if (is_utf8(bytes.substr(0, size))) return size;
  }
  return 0;
}

}  // namespace

std::string to_text(ByteView bytes, ByteView also_escaped) {
  if (also_escaped.empty() && is_utf8(bytes)) return std::string(bytes);
  std::string text;
  while (!bytes.empty()) {
    if (const size_t size = first_character_size(bytes); size > 0 && !also_escaped.contains(bytes.front())) {
      text += bytes.substr(0, size);
      bytes.remove_prefix(size);
    } else {
      text += fmt::format("\\x{:02x}", static_cast<unsigned char>(bytes.front()));
      bytes.remove_prefix(1);
    }
  }
  return text;
}

std::string to_short_text(ByteView bytes, ByteView also_escaped) {
  return to_text(bytes.substr(0, kShortTextBytesMax), also_escaped) + (bytes.size() > kShortTextBytesMax ? "..." : "");
}

}  // namespace conclave
