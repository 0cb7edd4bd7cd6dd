#include "net/http2/frame_allocator.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <string>
#include <string_view>

namespace conclave::net {
namespace {

constexpr size_t kFrameBufferBytes = (size_t{16} << 10) + 10;  // the buffer size that nghttp2 requests
constexpr size_t kPage = size_t{4} << 10;

class FrameAllocatorTest : public testing::Test {
 protected:
  void* allocate(size_t size) { return memory_.functions()->malloc(size, &memory_); }
  void release(void* block) { memory_.functions()->free(block, &memory_); }
  void* reallocate(void* block, size_t size) { return memory_.functions()->realloc(block, size, &memory_); }
  // Returns whether the block starts on a page of its own.
  static bool is_page_aligned(const void* block) { return reinterpret_cast<uintptr_t>(block) % kPage == 0; }

  FrameAllocator memory_{2};
};

TEST_F(FrameAllocatorTest, FramesHavePagesOfTheirOwnAndAreUsedAgain) {
  void* const first = allocate(kFrameBufferBytes);
  void* const second = reallocate(nullptr, kFrameBufferBytes);
  EXPECT_TRUE(is_page_aligned(first) && is_page_aligned(second));
  EXPECT_GE(std::abs(static_cast<char*>(first) - static_cast<char*>(second)),
            static_cast<ptrdiff_t>(kFrameBufferBytes));
  std::memset(first, 'a', kFrameBufferBytes);
  std::memset(second, 'b', kFrameBufferBytes);
  EXPECT_EQ(static_cast<char*>(first)[kFrameBufferBytes - 1], 'a');
  release(first);
  EXPECT_EQ(allocate(kFrameBufferBytes), first);
  release(first);
  release(second);
}

TEST_F(FrameAllocatorTest, FallsBackToMalloc) {
  // Other sizes fall back although both blocks are free, and the third frame because neither is.
  void* const small = allocate(100);
  void* const large = allocate(size_t{1} << 20);
  void* const first = allocate(kFrameBufferBytes);
  void* const second = allocate(kFrameBufferBytes);
  void* const third = allocate(kFrameBufferBytes);
  constexpr size_t kBlockBytes = 5 * kPage;
  const auto offset_of = [&](void* block) {
    return reinterpret_cast<uintptr_t>(block) - reinterpret_cast<uintptr_t>(first);
  };
  ASSERT_EQ(offset_of(second), kBlockBytes);
  for (void* const block : {small, large, third}) {
    ASSERT_NE(block, nullptr);
    // An address below the first block wraps around to a large offset.
    ASSERT_GT(offset_of(block), 2 * kBlockBytes);
  }
  std::memset(third, 'c', kFrameBufferBytes);
  std::memset(small, 's', 100);
  std::memset(large, 'l', size_t{1} << 20);
  for (void* const block : {second, first, third, small, large}) release(block);
  release(nullptr);
  // Only the allocator's own blocks are handed out again.
  EXPECT_EQ(allocate(kFrameBufferBytes), first);
  EXPECT_EQ(allocate(kFrameBufferBytes), second);
}

TEST_F(FrameAllocatorTest, AFrameMayGrowOutOfIt) {
  void* const block = allocate(kFrameBufferBytes);
  std::memset(block, 'g', kFrameBufferBytes);
  EXPECT_EQ(reallocate(block, kFrameBufferBytes + 100), block);
  void* const larger = reallocate(block, size_t{1} << 20);
  EXPECT_NE(larger, block);
  EXPECT_EQ(std::string_view(static_cast<char*>(larger), kFrameBufferBytes), std::string(kFrameBufferBytes, 'g'));
  EXPECT_EQ(allocate(kFrameBufferBytes), block);
  release(block);
  release(larger);
}

}  // namespace
}  // namespace conclave::net
