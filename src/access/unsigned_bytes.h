// Converts our byte strings to the unsigned char pointers that OpenSSL expects.
#pragma once

#include <string>

#include "base/bytes.h"

namespace conclave::access {

[[nodiscard]] inline const unsigned char* input_bytes(ByteView bytes) {
  return reinterpret_cast<const unsigned char*>(bytes.data());
}
[[nodiscard]] inline unsigned char* output_bytes(std::string& bytes) {
  return reinterpret_cast<unsigned char*>(bytes.data());
}

}  // namespace conclave::access
