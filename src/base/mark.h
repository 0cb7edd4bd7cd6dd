// REACHED(name) counts how often a rare branch runs, at the cost of one relaxed atomic add. After a range of seeds, the
// simulator reports the marks that were never reached.
//
// Each mark is registered in a linker section, so use it only in .cc files, outside templates and inline functions.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>

namespace conclave {

struct Mark {
  const char* name;
  const char* file;
  int line;
  std::atomic<uint64_t> hits{0};
};

// Returns all marks in the program, reached or not, in link order.
[[nodiscard]] std::span<Mark* const> all_coverage_marks();

}  // namespace conclave

#define REACHED(name)                                                                                    \
  do {                                                                                                   \
    static ::conclave::Mark reached_mark_{#name, __FILE__, __LINE__, 0};                                 \
    __attribute__((section("conclave_marks"), used, retain)) static ::conclave::Mark* reached_pointer_ = \
        &reached_mark_;                                                                                  \
    reached_mark_.hits.fetch_add(1, std::memory_order_relaxed);                                          \
  } while (false)
