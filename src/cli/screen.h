// Shows something again and again, for --watch and `conclave top`.
#pragma once

#include <functional>
#include <string>

#include "cli/outcome.h"

namespace conclave::cli {

struct Frame {
  std::string text;
  // Outside a terminal, a frame is printed only if this differs from the last one. If empty, the text is compared.
  std::string fingerprint{};
};

// Calls `look` every second until a signal ends the process. A terminal is redrawn, unless `is_machine_readable` is
// set. An outage is shown and outlasted. Returns the exit code after any other failure.
[[nodiscard]] int watch_frames(const std::function<Outcome<Frame>()>& render_frame, bool is_machine_readable);
// Returns whether standard output is a terminal that can be redrawn.
[[nodiscard]] bool can_redraw();

}  // namespace conclave::cli
