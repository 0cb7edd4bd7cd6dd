// Gives the allocator's free memory back to the system, which neither tcmalloc nor glibc does by itself.
#pragma once

#include <cstddef>

#include "base/time.h"

namespace conclave::server {

class FreeMemory {
 public:
  // Releases a part of what has stayed free for a second. A busy server thus keeps what it is about to use again.
  void release_some(Instant now);
  void release_all();

 private:
  Instant period_ends_at_{};
  size_t least_free_bytes_ = 0;  // in this period
  size_t bytes_to_release_ = 0;
};

}  // namespace conclave::server
