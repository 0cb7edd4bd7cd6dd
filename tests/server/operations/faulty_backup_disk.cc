// Preloaded into a server, this gives the disk calls of its backup thread the fault that is written in the file that
// BACKUP_FAULT names: "full", "tight" (4 MiB are free), "hang" (at a file's first write), "flip" (a written bit is
// wrong), or "kill N" (at the Nth call from then on).
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <string>
#include <string_view>

namespace {

std::string current_fault() {
  static const char* const path = secure_getenv("BACKUP_FAULT");
  std::array<char, 32> text{};
  prctl(PR_GET_NAME, text.data());
  if (path == nullptr || std::string_view(text.data()) != "backup") return {};
  const int file = open(path, O_RDONLY | O_CLOEXEC);
  if (file == -1) return {};
  const ssize_t size = read(file, text.data(), text.size());
  close(file);
  return {text.data(), size > 0 ? static_cast<size_t>(size) : 0};
}

void kill_if_due() {
  static std::atomic<int> calls = 0;
  const std::string fault = current_fault();
  if (fault.starts_with("kill ") && fault == "kill " + std::to_string(++calls)) kill(getpid(), SIGKILL);
}

template <class... Arguments>
long call(long number, Arguments... arguments) {
  kill_if_due();
  return syscall(number, arguments...);
}

}  // namespace

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): libc's headers use reserved names
extern "C" ssize_t pwrite(int descriptor, const void* bytes, size_t size, off_t offset) {
  while (offset == 0 && current_fault() == "hang") usleep(10'000);
  const std::string fault = current_fault();
  if (fault == "full" && offset > 0) {
    errno = ENOSPC;
    return -1;
  }
  if (fault != "flip" || offset > 0 || size == 0) return call(SYS_pwrite64, descriptor, bytes, size, offset);
  std::string wrong(static_cast<const char*>(bytes), size);
  wrong.back() = static_cast<char>(wrong.back() ^ 1);
  return call(SYS_pwrite64, descriptor, wrong.data(), size, offset);
}

extern "C" ssize_t pread(int descriptor, void* bytes, size_t size, off_t offset) {
  return call(SYS_pread64, descriptor, bytes, size, offset);
}

extern "C" int fdatasync(int descriptor) {
  return static_cast<int>(call(SYS_fdatasync, descriptor));
}

extern "C" int fsync(int descriptor) {
  return static_cast<int>(call(SYS_fsync, descriptor));
}

extern "C" int renameat(int from_directory, const char* from, int to_directory, const char* to) noexcept {
  return static_cast<int>(call(SYS_renameat2, from_directory, from, to_directory, to, 0));
}

extern "C" int unlinkat(int directory, const char* path, int flags) noexcept {
  return static_cast<int>(call(SYS_unlinkat, directory, path, flags));
}

extern "C" int fstatvfs(int descriptor, struct statvfs* status) noexcept {
  static const auto real = reinterpret_cast<decltype(&fstatvfs)>(dlsym(RTLD_NEXT, "fstatvfs"));
  const int result = real(descriptor, status);
  if (result == 0 && current_fault() == "tight") status->f_bavail = (4 << 20) / status->f_frsize;
  return result;
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name)
