// Turns stored bytes into text. Anybody may write any bytes as a key, but a protobuf string, a metric's label and a log
// line must be UTF-8. The result is for people: different bytes can give the same text, so nothing turns it back.
#pragma once

#include <cstddef>
#include <string>

#include "base/bytes.h"

namespace conclave {

// A key can exceed a MiB, and four times that as text, which would crowd its neighbours out of an answer.
inline constexpr size_t kShortTextBytesMax = 1024;

// Leaves valid UTF-8 unchanged, and writes each other byte as \xNN, as well as the characters in `also_escaped`.
[[nodiscard]] std::string to_text(ByteView bytes, ByteView also_escaped = {});
// Does so with the first kShortTextBytesMax bytes, and ends with "..." if there are more.
[[nodiscard]] std::string to_short_text(ByteView bytes, ByteView also_escaped = {});

}  // namespace conclave
