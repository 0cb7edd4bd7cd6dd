// CRC-32C (Castagnoli, RFC 3720 appendix B.4): the checksum of everything stored or sent.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/bytes.h"

namespace conclave {

// Returns the checksum of `bytes`. To checksum data in pieces, pass the previous result as `seed`.
[[nodiscard]] uint32_t crc32c(ByteView bytes, uint32_t seed = 0);

// The table-driven implementation, used by tests and on processors without a CRC instruction.
[[nodiscard]] uint32_t crc32c_portable(ByteView bytes, uint32_t seed = 0);

// Checksums four buffers of `size` bytes in parallel, which is three times as fast as four separate calls.
void crc32c_of_four_buffers(const char* const (&buffers)[4], size_t size, uint32_t seed, uint32_t (&out)[4]);

// Returns true if crc32c() uses the processor's CRC instruction.
[[nodiscard]] bool crc32c_is_hardware();

}  // namespace conclave
