// Base64 with the standard alphabet and padding, by OpenSSL.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"

namespace conclave {

[[nodiscard]] std::string to_base64(ByteView bytes);
// Accepts only what to_base64() writes, so that a token has one spelling.
[[nodiscard]] std::optional<std::string> from_base64(std::string_view text);

}  // namespace conclave
