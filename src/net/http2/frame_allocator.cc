#include "net/http2/frame_allocator.h"

#include <sys/mman.h>

#include <cstdlib>
#include <cstring>

namespace conclave::net {
namespace {

// A block holds a frame header and 16 KiB of payload, rounded up to whole pages. Smaller allocations go to malloc.
constexpr size_t kFrameBlockBytes = size_t{20} << 10;
constexpr size_t kBlockAllocationBytesMin = size_t{16} << 10;

}  // namespace

FrameAllocator::FrameAllocator(size_t blocks_max) : blocks_max_(blocks_max) {
  functions_ = {
      .mem_user_data = this,
      .malloc = [](size_t size, void* own) { return static_cast<FrameAllocator*>(own)->allocate(size); },
      .free = [](void* block, void* own) { static_cast<FrameAllocator*>(own)->release(block); },
      .calloc = [](size_t count, size_t size, void*) { return std::calloc(count, size); },
      .realloc = [](void* block, size_t size,
                    void* own) { return static_cast<FrameAllocator*>(own)->reallocate(block, size); },
  };
  // This only reserves address space. A page uses memory once it is written.
  void* const mapped = ::mmap(nullptr, blocks_max_ * kFrameBlockBytes, PROT_READ | PROT_WRITE,
                              MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (mapped == MAP_FAILED) return;
  blocks_ = static_cast<char*>(mapped);
  // With huge pages, touching one byte would make a hundred blocks resident.
  (void)::madvise(mapped, blocks_max_ * kFrameBlockBytes, MADV_NOHUGEPAGE);
}

FrameAllocator::~FrameAllocator() {
  if (blocks_ != nullptr) ::munmap(blocks_, blocks_max_ * kFrameBlockBytes);
}

bool FrameAllocator::owns(const void* block) const {
  const auto at = reinterpret_cast<uintptr_t>(block);
  const auto begin = reinterpret_cast<uintptr_t>(blocks_);
  return blocks_ != nullptr && at >= begin && at < begin + blocks_max_ * kFrameBlockBytes;
}

void* FrameAllocator::allocate(size_t size) {
  if (size < kBlockAllocationBytesMin || size > kFrameBlockBytes || blocks_ == nullptr) return std::malloc(size);
  if (!free_blocks_.empty()) {
    const uint32_t number = free_blocks_.back();
    free_blocks_.pop_back();
    return blocks_ + number * kFrameBlockBytes;
  }
  if (blocks_ever_used_ == blocks_max_) return std::malloc(size);
  return blocks_ + blocks_ever_used_++ * kFrameBlockBytes;
}

void* FrameAllocator::reallocate(void* block, size_t size) {
  if (block == nullptr) return allocate(size);  // nghttp2 allocates its buffers this way.
  if (!owns(block)) return std::realloc(block, size);
  if (size <= kFrameBlockBytes) return block;
  void* const larger = std::malloc(size);
  if (larger == nullptr) return nullptr;
  std::memcpy(larger, block, kFrameBlockBytes);
  release(block);
  return larger;
}

void FrameAllocator::release(void* block) {
  if (!owns(block)) return std::free(block);
  free_blocks_.push_back(
      static_cast<uint32_t>(static_cast<size_t>(static_cast<char*>(block) - blocks_) / kFrameBlockBytes));
}

}  // namespace conclave::net
