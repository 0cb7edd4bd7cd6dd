// Fuzzes gzip decompression. The output must respect the size limit, only the limit may make a message too large, and
// truncated input must be rejected.
#include <cstdint>
#include <string>

#include "base/assert.h"
#include "net/grpc/gzip.h"

namespace {

using namespace conclave;       // NOLINT(google-build-using-namespace)
using namespace conclave::net;  // NOLINT(google-build-using-namespace)

constexpr size_t kBytesMax = size_t{256} << 10;

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ByteView bytes(reinterpret_cast<const char*>(data), size);
  std::string out;
  const GunzipResult first = gunzip(bytes, kBytesMax, out);
  ASSERT_CMP(out.size(), <=, kBytesMax);
  if (first != GunzipResult::kDone) return 0;
  std::string again;
  ASSERT(gunzip(bytes, out.size(), again) == GunzipResult::kDone);
  ASSERT(again == out);
  std::string cut;
  ASSERT(gunzip(bytes.substr(0, size - 1), kBytesMax, cut) == GunzipResult::kMalformed);
  ASSERT(out.starts_with(cut));
  if (!out.empty()) {
    std::string less;
    ASSERT(gunzip(bytes, out.size() - 1, less) == GunzipResult::kTooLarge);
  }
  return 0;
}
