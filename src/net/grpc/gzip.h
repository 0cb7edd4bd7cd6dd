// Decompresses gzip messages from clients. The input is untrusted, so the output size is limited.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "base/bytes.h"

namespace conclave::net {

enum class GunzipResult : uint8_t {
  kDone,
  kTooLarge,   // The output would exceed bytes_max.
  kMalformed,  // The input is not gzip, is truncated or damaged, or has trailing bytes.
};
// Decompresses one gzip member (RFC 1952) and appends it to `out`, using 64 KiB of extra memory. After an error, `out`
// may hold partial output.
[[nodiscard]] GunzipResult gunzip(ByteView compressed, size_t bytes_max, std::string& out);

}  // namespace conclave::net
