#include "server/memory/free_memory.h"

#include <algorithm>
#include <cstdint>

// These are null unless the program is linked with tcmalloc.
// NOLINTBEGIN(readability-identifier-naming): they are its names
extern "C" {
[[gnu::weak]] int MallocExtension_GetNumericProperty(const char* property, size_t* value);
[[gnu::weak]] void MallocExtension_ReleaseToSystem(size_t bytes);
}
// NOLINTEND(readability-identifier-naming)

// This is glibc's. A strong reference would link its allocator into a static binary, beside tcmalloc.
extern "C" [[gnu::weak]] int malloc_trim(size_t kept_bytes) noexcept;

namespace conclave::server {
namespace {

constexpr Duration kReleasePeriod = std::chrono::seconds(1);
// Releasing this much blocks the event loop for a few milliseconds.
constexpr size_t kReleaseStepBytes = size_t{16} << 20;
constexpr size_t kKeptFreeBytes = size_t{8} << 20;
// glibc cannot tell cheaply how much is free, and can only release all of it.
constexpr Duration kTrimPeriod = std::chrono::seconds(10);

bool has_tcmalloc() {
  return MallocExtension_GetNumericProperty != nullptr && MallocExtension_ReleaseToSystem != nullptr;
}

size_t tcmalloc_free_bytes() {
  size_t bytes = 0;
  return MallocExtension_GetNumericProperty("tcmalloc.pageheap_free_bytes", &bytes) != 0 ? bytes : 0;
}

}  // namespace

void FreeMemory::release_some(Instant now) {
  if (!has_tcmalloc()) {
    if (now < period_ends_at_) return;
    period_ends_at_ = now + kTrimPeriod;
    return release_all();
  }
  const size_t free_bytes = tcmalloc_free_bytes();
  least_free_bytes_ = std::min(least_free_bytes_, free_bytes);
  if (now >= period_ends_at_) {
    period_ends_at_ = now + kReleasePeriod;
    bytes_to_release_ = least_free_bytes_ - std::min(least_free_bytes_, kKeptFreeBytes);
    least_free_bytes_ = free_bytes;
  }
  const size_t step = std::min({bytes_to_release_, free_bytes, kReleaseStepBytes});
  bytes_to_release_ -= step;
  if (step > 0) MallocExtension_ReleaseToSystem(step);
}

void FreeMemory::release_all() {
  bytes_to_release_ = 0;
  if (has_tcmalloc()) return MallocExtension_ReleaseToSystem(tcmalloc_free_bytes());
  if (malloc_trim != nullptr) malloc_trim(0);
}

}  // namespace conclave::server
