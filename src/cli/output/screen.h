// Refreshes a command's output periodically, for --watch and `conclave top`.
#pragma once

#include <functional>
#include <string>

#include "cli/framework/outcome.h"

namespace conclave::cli {

struct Frame {
  std::string text;
  // When the output is not redrawn in place, a frame is printed only if its fingerprint differs from the previous
  // frame's. If the fingerprint is empty, `text` is compared instead.
  std::string fingerprint{};
};

// Calls `render_frame` every second and prints the result, until a signal ends the process. A terminal is redrawn in
// place, unless `is_machine_readable` is set. If the cluster becomes unavailable, it prints the error and keeps trying.
// Any other failure ends the loop, and is returned.
[[nodiscard]] Outcome<> watch_frames(const std::function<Outcome<Frame>()>& render_frame, bool is_machine_readable);
// Returns whether standard output is a terminal that can be redrawn.
[[nodiscard]] bool can_redraw();

}  // namespace conclave::cli
