// Preloaded into a server, this makes its writes and syncs hang for as long as the file that HANG_WHILE names exists.
// While that of SLOW_WHILE exists, each takes 0.7 s.
#include <sys/syscall.h>
#include <unistd.h>

#include <cstdlib>

namespace {

void hang() {
  static const char* const flag_file = secure_getenv("HANG_WHILE");
  while (flag_file != nullptr && access(flag_file, F_OK) == 0) usleep(10'000);
  static const char* const slow_file = secure_getenv("SLOW_WHILE");
  if (slow_file != nullptr && access(slow_file, F_OK) == 0) usleep(700'000);
}

}  // namespace

extern "C" ssize_t pwrite(int descriptor, const void* bytes, size_t size, off_t offset) {
  hang();
  return syscall(SYS_pwrite64, descriptor, bytes, size, offset);
}

extern "C" int fsync(int descriptor) {
  hang();
  return static_cast<int>(syscall(SYS_fsync, descriptor));
}
