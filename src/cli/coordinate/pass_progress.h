// Tells the user how far a purge or a retry has come: all the time on a terminal, and once if a signal ends the
// command.
#pragma once

#include <cstdint>

#include "base/time.h"

namespace conclave::cli {

// A process has one at most.
class PassProgress {
 public:
  PassProgress();
  PassProgress(const PassProgress&) = delete;
  PassProgress& operator=(const PassProgress&) = delete;
  // Erases the line of progress.
  ~PassProgress();

  void set(int64_t tasks);

 private:
  Instant show_at_{};
  size_t shown_width_ = 0;
};

}  // namespace conclave::cli
