// Preloaded into a server, this stops its wall clock at the Unix time in the variable FROZEN_SECONDS.
#include <sys/syscall.h>
#include <unistd.h>

#include <cstdlib>
#include <ctime>

extern "C" int clock_gettime(clockid_t clock, timespec* time) noexcept {
  const char* const seconds = secure_getenv("FROZEN_SECONDS");
  if (clock != CLOCK_REALTIME || seconds == nullptr) return static_cast<int>(syscall(SYS_clock_gettime, clock, time));
  *time = {.tv_sec = std::strtol(seconds, nullptr, 10)};
  return 0;
}
