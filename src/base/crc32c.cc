#include "base/crc32c.h"

#include <array>

namespace conclave {
namespace {

constexpr uint32_t kPolynomial = 0x82f63b78;  // Castagnoli, bits reversed

// Builds the slicing-by-8 tables. Row k holds the CRC of each byte followed by k zero bytes.
constexpr std::array<std::array<uint32_t, 256>, 8> make_tables() {
  std::array<std::array<uint32_t, 256>, 8> tables{};
  for (uint32_t i = 0; i < 256; ++i) {
    uint32_t crc = i;
    for (int bit = 0; bit < 8; ++bit) crc = (crc & 1) != 0 ? (crc >> 1) ^ kPolynomial : crc >> 1;
    tables[0][i] = crc;
  }
  for (uint32_t i = 0; i < 256; ++i) {
    for (size_t row = 1; row < 8; ++row) {
      const uint32_t previous = tables[row - 1][i];
      tables[row][i] = (previous >> 8) ^ tables[0][previous & 0xff];
    }
  }
  return tables;
}
constexpr auto kTables = make_tables();

#if defined(__x86_64__)
// One CRC chain reaches about 8 GB/s, which is faster than the disk, so this loop does not interleave several.
__attribute__((target("sse4.2"))) uint32_t crc32c_sse42(ByteView bytes, uint32_t seed) {
  uint64_t crc = ~seed;
  const char* at = bytes.data();
  size_t left = bytes.size();
  for (; left >= 8; left -= 8, at += 8) crc = __builtin_ia32_crc32di(crc, load_le<uint64_t>(at));
  auto crc32 = static_cast<uint32_t>(crc);
  if (left >= 4) {
    crc32 = __builtin_ia32_crc32si(crc32, load_le<uint32_t>(at));
    at += 4;
    left -= 4;
  }
  for (; left > 0; --left, ++at) crc32 = __builtin_ia32_crc32qi(crc32, static_cast<uint8_t>(*at));
  return ~crc32;
}

// The CRC instruction has a latency of three cycles but can start every cycle. Four streams hide that latency.
__attribute__((target("sse4.2"))) void crc32c_four_sse42(const char* const (&buffers)[4], size_t size, uint32_t seed,
                                                         uint32_t (&out)[4]) {
  uint64_t crc[4] = {~seed, ~seed, ~seed, ~seed};
  size_t at = 0;
  for (; at + 8 <= size; at += 8) {
    crc[0] = __builtin_ia32_crc32di(crc[0], load_le<uint64_t>(buffers[0] + at));
    crc[1] = __builtin_ia32_crc32di(crc[1], load_le<uint64_t>(buffers[1] + at));
    crc[2] = __builtin_ia32_crc32di(crc[2], load_le<uint64_t>(buffers[2] + at));
    crc[3] = __builtin_ia32_crc32di(crc[3], load_le<uint64_t>(buffers[3] + at));
  }
  for (int i = 0; i < 4; ++i) {
    out[i] = crc32c_sse42(ByteView(buffers[i] + at, size - at), ~static_cast<uint32_t>(crc[i]));
  }
}
#endif

using Implementation = uint32_t (*)(ByteView, uint32_t);

Implementation choose_implementation() {
#if defined(__x86_64__)
  if (__builtin_cpu_supports("sse4.2")) return crc32c_sse42;
#endif
  return crc32c_portable;
}

const Implementation kImplementation = choose_implementation();

}  // namespace

uint32_t crc32c_portable(ByteView bytes, uint32_t seed) {
  uint32_t crc = ~seed;
  const char* at = bytes.data();
  size_t left = bytes.size();
  for (; left >= 8; left -= 8, at += 8) {
    const uint64_t word = load_le<uint64_t>(at) ^ crc;
    crc = 0;
    for (size_t k = 0; k < 8; ++k) crc ^= kTables[7 - k][(word >> (8 * k)) & 0xff];
  }
  for (; left > 0; --left, ++at) crc = (crc >> 8) ^ kTables[0][(crc ^ static_cast<uint8_t>(*at)) & 0xff];
  return ~crc;
}

uint32_t crc32c(ByteView bytes, uint32_t seed) {
  return kImplementation(bytes, seed);
}

void crc32c_of_four_buffers(const char* const (&buffers)[4], size_t size, uint32_t seed, uint32_t (&out)[4]) {
#if defined(__x86_64__)
  if (crc32c_is_hardware()) return crc32c_four_sse42(buffers, size, seed, out);
#endif
  for (int i = 0; i < 4; ++i) out[i] = crc32c(ByteView(buffers[i], size), seed);
}

bool crc32c_is_hardware() {
  return kImplementation != crc32c_portable;
}

}  // namespace conclave
