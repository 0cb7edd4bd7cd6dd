// Preloaded into a server, this measures the turns of its event loop: the main thread's CPU time between two calls of
// epoll_wait(). The file $TURN_CLOCK_DIRECTORY/PID holds the longest in nanoseconds, and its reader may reset it.
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <unistd.h>
#include <ctime>

#include <cstdint>
#include <cstdlib>
#include <string>

namespace {

int64_t cpu_nanoseconds() {
  timespec now{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
  return now.tv_sec * 1'000'000'000 + now.tv_nsec;
}

int64_t* map_longest_turn() {
  const char* const directory = secure_getenv("TURN_CLOCK_DIRECTORY");
  if (directory == nullptr) std::abort();
  const std::string path = std::string(directory) + '/' + std::to_string(getpid());
  const int file = open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  if (file < 0 || ftruncate(file, sizeof(int64_t)) != 0) std::abort();
  return static_cast<int64_t*>(mmap(nullptr, sizeof(int64_t), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0));
}

}  // namespace

extern "C" [[gnu::visibility("default")]] int epoll_wait(int epfd, epoll_event* events, int maxevents, int timeout) {
  static thread_local bool is_main = gettid() == getpid();
  if (is_main) {
    static int64_t* longest = map_longest_turn();
    static int64_t began = cpu_nanoseconds();
    const int64_t turn = cpu_nanoseconds() - began;
    began += turn;
    if (turn > *longest) *longest = turn;
  }
  return epoll_pwait(epfd, events, maxevents, timeout, nullptr);
}
