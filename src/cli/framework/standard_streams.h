// Keeps the descriptors 0 to 2 taken. Otherwise a data file could get one, and messages would be written into it.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <cstdlib>

namespace conclave::cli {

// A command whose whole result goes to standard output must fail if this is set.
inline bool& was_standard_output_closed() {
  static bool was_closed = false;
  return was_closed;
}

// Opens /dev/null for each stream that is closed.
inline void open_standard_streams() {
  for (int descriptor = STDIN_FILENO; descriptor <= STDERR_FILENO; ++descriptor) {
    if (::fcntl(descriptor, F_GETFD) != -1) continue;
    if (descriptor == STDOUT_FILENO) was_standard_output_closed() = true;
    // open() returns the lowest free descriptor. Standard input is opened write-only, so that reading it fails instead
    // of returning nothing.
    if (::open("/dev/null", descriptor == STDIN_FILENO ? O_WRONLY : O_RDWR) != descriptor) std::abort();
  }
}

}  // namespace conclave::cli
