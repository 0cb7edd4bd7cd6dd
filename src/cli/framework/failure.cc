#include "cli/framework/failure.h"

#include <poll.h>
#include <unistd.h>

#include <atomic>
#include <climits>
#include <cstdio>

#include <fmt/format.h>

#include "text/quoting.h"

namespace conclave::cli {
namespace {

// A reader that is merely slow gets this long to make room.
constexpr int kStderrWaitMs = 50;

std::atomic<bool> may_drop_messages = false;
std::atomic<size_t> dropped_messages = 0;

// A pipe that has room takes PIPE_BUF bytes without blocking.
void print_unless_blocked(const std::string& text) {
  pollfd stream{.fd = STDERR_FILENO, .events = POLLOUT, .revents = 0};
  if (::poll(&stream, 1, dropped_messages == 0 ? kStderrWaitMs : 0) == 0) {
    ++dropped_messages;
    return;
  }
  std::string lines = text;
  if (const size_t dropped = dropped_messages.exchange(0); dropped > 0)
    lines.insert(0, fmt::format("conclave: standard error was full; messages dropped: {}\n", dropped));
  if (lines.size() > PIPE_BUF) lines = lines.substr(0, PIPE_BUF - 1) + '\n';
  (void)std::fwrite(lines.data(), 1, lines.size(), stderr);
}

// fmt::print would throw if nobody reads standard error any more, or if its disk is full. A lost message must not end a
// program that holds a lock or runs tasks.
void print_to_stderr(const std::string& text) {
  if (may_drop_messages) return print_unless_blocked(text);
  (void)std::fwrite(text.data(), 1, text.size(), stderr);
}

}  // namespace

void drop_messages_that_would_block() {
  may_drop_messages = true;
}

int report(const Failure& failure) {
  print_progress(failure.message);
  if (!failure.hint.empty()) print_to_stderr(fmt::format("  {}\n", failure.hint));
  return failure.code;
}

Failure usage_failure(const Error& error) {
  return {kUsage, error.message, ""};
}

Failure local_failure(const Error& error) {
  return {kLocalIo, error.message, ""};
}

void print_progress(std::string_view text) {
  print_to_stderr(fmt::format("conclave: {}\n", escape_controls(text)));
}

}  // namespace conclave::cli
