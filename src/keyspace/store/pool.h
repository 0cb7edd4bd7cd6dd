// Allocates the keys, versions and tree nodes of a keyspace, and counts their bytes. It keeps no free lists of its own,
// because only the process's allocator can reuse memory for another size, or give it back. Not thread-safe.
#pragma once

#include <cstddef>
#include <new>

#include "base/assert.h"

namespace conclave::keyspace {

class Pool {
 public:
  Pool() = default;
  Pool(const Pool&) = delete;
  Pool& operator=(const Pool&) = delete;
  ~Pool() { ASSERT_CMP(used_bytes_, ==, 0U); }

  // Returns uninitialized, 8-byte aligned memory.
  [[nodiscard]] void* allocate(size_t size) {
    used_bytes_ += aligned(size);
    return ::operator new(size);
  }
  // `size` must be the size that was passed to allocate().
  void free(void* at, size_t size) {
    used_bytes_ -= aligned(size);
    ::operator delete(at);
  }
  // Bytes handed out and not yet returned.
  [[nodiscard]] size_t used_bytes() const { return used_bytes_; }

 private:
  static constexpr size_t aligned(size_t size) { return (size + 7) / 8 * 8; }

  size_t used_bytes_ = 0;
};

}  // namespace conclave::keyspace
