#include "cli/output/screen.h"

#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <optional>
#include <sstream>
#include <string_view>
#include <utility>

#include <fmt/format.h>

#include "text/plural.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

constexpr int kIntervalMs = 1000;

// Cuts the text to the size of the terminal, because wrapped lines would push the headings off the screen.
std::string fit_to_terminal(const std::string& text) {
  winsize size{};
  if (::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_row < 3 || size.ws_col == 0) return text;
  std::string fitted;
  size_t count = 0;
  const size_t room = size.ws_row - size_t{2};
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    if (++count > room) continue;
    size_t end = size.ws_col;
    while (end > 0 && end < line.size() && (line[end] & 0xc0) == 0x80) --end;  // Do not split a UTF-8 character.
    fitted += line.substr(0, end) + '\n';
  }
  return count > room ? fmt::format("{}({})\n", fitted, format_count(count - room, "more line")) : fitted;
}

// Sleeps until the next frame is due. Returns false if the reader has closed standard output; otherwise `--watch | head
// -1` would keep running until the next change.
bool wait_for_next_frame() {
  pollfd output{.fd = STDOUT_FILENO};
  return ::poll(&output, 1, kIntervalMs) <= 0;
}

}  // namespace

bool can_redraw() {
  const char* const terminal = std::getenv("TERM");  // NOLINT(concurrency-mt-unsafe): no thread calls setenv()
  return ::isatty(STDOUT_FILENO) == 1 && terminal != nullptr && std::string_view(terminal) != "dumb";
}

Outcome<> watch_frames(const std::function<Outcome<Frame>()>& render_frame, bool is_machine_readable) {
  const bool redraws = !is_machine_readable && can_redraw();
  std::optional<std::string> last;
  do {
    const Outcome<Frame> frame = render_frame();
    // A failure at the start more likely means wrong endpoints than an outage.
    if (!frame && (!last || frame.error().code != kUnavailable)) return std::unexpected(frame.error());
    const std::string text = frame ? frame->text : escape_controls(frame.error().message) + '\n';
    const std::string state = frame && !frame->fingerprint.empty() ? frame->fingerprint : text;
    std::string output;
    if (redraws) {
      output = "\x1b[H\x1b[J" + fit_to_terminal(text);
    } else if (state != last && !frame) {
      print_progress(frame.error().message);
    } else if (state != last) {
      output = (last && !is_machine_readable ? "\n" : "") + text;
    }
    last = state;
    std::fwrite(output.data(), 1, output.size(), stdout);
  } while (std::fflush(stdout) == 0 && wait_for_next_frame());
  return {};
}

}  // namespace conclave::cli
