// Preloaded into a server, this puts its clocks ahead by the seconds in the file that CLOCK_OFFSET_FILE names. The file
// holds one 64-bit number, which a test raises while the server runs.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <ctime>

namespace {

const std::atomic<int64_t>* map_offset() {
  const char* const path = secure_getenv("CLOCK_OFFSET_FILE");
  if (path == nullptr) std::abort();
  const int descriptor = open(path, O_RDONLY | O_CLOEXEC);
  const void* const mapped = mmap(nullptr, sizeof(int64_t), PROT_READ, MAP_SHARED, descriptor, 0);
  if (mapped == MAP_FAILED) std::abort();
  close(descriptor);
  return static_cast<const std::atomic<int64_t>*>(mapped);
}

}  // namespace

extern "C" int clock_gettime(clockid_t clock, timespec* time) noexcept {
  static const std::atomic<int64_t>* const offset = map_offset();
  const auto result = static_cast<int>(syscall(SYS_clock_gettime, clock, time));
  if (result == 0 && (clock == CLOCK_BOOTTIME || clock == CLOCK_REALTIME)) time->tv_sec += offset->load();
  return result;
}
