// FrameAllocator is the allocator for the nghttp2 sessions of one server. Each session keeps a 16 KiB send buffer, of
// which an idle session touches only the first bytes. From malloc, the whole buffer would usually be resident. Here
// each buffer has its own pages, so the untouched ones cost no memory. All other allocations go to malloc. It is used
// on the loop's thread.
#pragma once

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <cstdint>
#include <vector>

namespace conclave::net {

class FrameAllocator {
 public:
  // Falls back to malloc beyond `blocks_max` buffers, or if the address space cannot be reserved.
  explicit FrameAllocator(size_t blocks_max);
  FrameAllocator(const FrameAllocator&) = delete;
  FrameAllocator& operator=(const FrameAllocator&) = delete;
  ~FrameAllocator();

  // The result is valid for the lifetime of this object.
  [[nodiscard]] nghttp2_mem* functions() { return &functions_; }

 private:
  [[nodiscard]] void* allocate(size_t size);
  [[nodiscard]] void* reallocate(void* block, size_t size);
  void release(void* block);
  [[nodiscard]] bool owns(const void* block) const;

  nghttp2_mem functions_;
  char* blocks_ = nullptr;  // null if the mapping failed
  size_t blocks_max_;
  size_t blocks_ever_used_ = 0;        // the number of blocks that were ever handed out
  std::vector<uint32_t> free_blocks_;  // the indexes of released blocks
};

}  // namespace conclave::net
