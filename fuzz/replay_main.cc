// Replaces libFuzzer in normal builds and runs the target once on each file of a directory. It fails on an empty
// corpus, and on an input whose memory use is out of proportion to its size, which means that a decoder trusted a
// count.
#include <malloc.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <new>
#include <sstream>
#include <string>
#include <vector>

namespace {

// The allowance for any input, which covers fixed buffers, a snapshot block, and an empty keyspace or connection.
constexpr size_t kFixedBytes = size_t{8} << 20;
// The allowance per input byte. A lost log record of 40 bytes takes about 200 in memory, in containers that grow by
// doubling.
constexpr size_t kBytesPerByte = 64;

// The replay is single-threaded, so these need no synchronization.
size_t held = 0;
size_t held_max = 0;

[[maybe_unused]] void* take(size_t bytes) {
  void* memory = std::malloc(bytes == 0 ? 1 : bytes);
  if (memory == nullptr) std::abort();
  held += malloc_usable_size(memory);
  held_max = std::max(held_max, held);
  return memory;
}

[[maybe_unused]] void give_back(void* memory) {
  if (memory != nullptr) held -= malloc_usable_size(memory);
  std::free(memory);
}

}  // namespace

// The array forms call these operators. AddressSanitizer has a nothrow form of its own, whose memory would be freed
// here, so that is replaced too. ThreadSanitizer does not allow replacing them, so memory is not counted there.
#if defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define CONCLAVE_COUNTS_NOTHING
#endif
#endif
#ifndef CONCLAVE_COUNTS_NOTHING
void* operator new(size_t bytes) {
  return take(bytes);
}
void* operator new(size_t bytes, const std::nothrow_t&) noexcept {
  return take(bytes);
}
void operator delete(void* memory) noexcept {
  give_back(memory);
}
void operator delete(void* memory, size_t) noexcept {
  give_back(memory);
}
#endif

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size);

int main(int argc, char** argv) {
  if (argc != 2) {
    std::fprintf(stderr, "usage: %s DIRECTORY\n", argv[0]);
    return 64;
  }
  std::vector<std::filesystem::path> files;
  std::error_code error;
  for (std::filesystem::directory_iterator at(argv[1], error), end; !error && at != end; at.increment(error)) {
    if (at->is_regular_file()) files.push_back(at->path());
  }
  if (error || files.empty()) {
    std::fprintf(stderr, "%s: no corpus there\n", argv[1]);
    return 1;
  }
  std::sort(files.begin(), files.end());
  for (const auto& path : files) {
    std::ifstream file(path, std::ios::binary);
    std::stringstream content;
    content << file.rdbuf();
    const std::string bytes = content.str();
    const size_t held_before = held;
    held_max = held;
    LLVMFuzzerTestOneInput(reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size());
    const size_t taken = held_max - held_before;
    if (taken > kFixedBytes + kBytesPerByte * bytes.size()) {
      std::fprintf(stderr, "%s: %zu bytes made it take %zu\n", path.c_str(), bytes.size(), taken);
      return 1;
    }
  }
  std::printf("%zu inputs\n", files.size());
  return 0;
}
