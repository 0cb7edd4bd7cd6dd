#include "access/base64.h"

#include <openssl/evp.h>

#include "access/unsigned_bytes.h"

namespace conclave::access {

std::string to_base64(ByteView bytes) {
  std::string text((bytes.size() + 2) / 3 * 4 + 1, '\0');
  text.resize(EVP_EncodeBlock(output_bytes(text), input_bytes(bytes), static_cast<int>(bytes.size())));
  return text;
}

std::optional<std::string> from_base64(std::string_view text) {
  if (text.empty()) return std::string();
  std::string bytes(text.size(), '\0');
  const int size = EVP_DecodeBlock(output_bytes(bytes), input_bytes(text), static_cast<int>(text.size()));
  // OpenSSL counts the padding as zero bytes.
  const int padding = (text.ends_with('=') ? 1 : 0) + (text.ends_with("==") ? 1 : 0);
  if (size < padding) return std::nullopt;
  bytes.resize(size - padding);
  if (to_base64(bytes) != text) return std::nullopt;
  return bytes;
}

}  // namespace conclave::access
