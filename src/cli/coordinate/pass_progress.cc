#include "cli/coordinate/pass_progress.h"

#include <unistd.h>
#include <csignal>

#include <array>
#include <atomic>
#include <string>

#include <fmt/format.h>

#include "cli/calls/with_client.h"
#include "text/plural.h"

namespace conclave::cli {
namespace {

constexpr Duration kPassProgressInterval = std::chrono::milliseconds(200);

std::atomic<int64_t> tasks_of_pass = 0;
std::atomic<bool> is_pass_line_open = false;

// A request may hang, so this does not wait for it. It allocates nothing and takes no lock.
void report_interrupted_pass(int signal) {
  std::array<char, 128> text{};
  const size_t size =
      fmt::format_to_n(text.data(), text.size(), "{}conclave: interrupted; at least {} of the tasks are done\n",
                       is_pass_line_open ? "\n" : "", tasks_of_pass.load())
          .size;
  [[maybe_unused]] const ssize_t written = ::write(STDERR_FILENO, text.data(), size);
  (void)std::signal(signal, SIG_DFL);
  (void)std::raise(signal);
}

}  // namespace

PassProgress::PassProgress() {
  for (const int signal : {SIGINT, SIGTERM, SIGHUP}) {
    if (std::signal(signal, report_interrupted_pass) == SIG_IGN) (void)std::signal(signal, SIG_IGN);
  }
  if (::isatty(STDERR_FILENO) != 1) show_at_ = kNever;
}

PassProgress::~PassProgress() {
  if (is_pass_line_open.exchange(false)) (void)std::fprintf(stderr, "\r%*s\r", static_cast<int>(shown_width_), "");
}

void PassProgress::set(int64_t tasks) {
  tasks_of_pass = tasks;
  if (boot_clock_now() < show_at_) return;
  show_at_ = boot_clock_now() + kPassProgressInterval;
  const std::string line = fmt::format("\r{} so far", format_count(tasks, "task"));
  shown_width_ = line.size();
  is_pass_line_open = true;
  (void)std::fputs(line.c_str(), stderr);
}

}  // namespace conclave::cli
