// Preloaded into a server, this makes reads fail while the file that FAILING_READS names exists. Each of its lines is
// the beginning of paths that cannot be read.
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>

extern "C" ssize_t pread(int descriptor, void* bytes, size_t size, off_t offset) {
  static const char* const list_path = secure_getenv("FAILING_READS");
  std::ifstream list(list_path);
  std::error_code ignored;
  const std::string path = std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(descriptor), ignored);
  for (std::string prefix; std::getline(list, prefix);) {
    if (!path.starts_with(prefix)) continue;
    errno = EIO;
    return -1;
  }
  return syscall(SYS_pread64, descriptor, bytes, size, offset);
}
