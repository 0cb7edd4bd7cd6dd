#include "base/mark.h"

extern "C" {
// The linker defines these symbols at the bounds of the section. They are weak because a program may have no marks.
extern conclave::Mark* const __start_conclave_marks[] __attribute__((weak));  // NOLINT(bugprone-reserved-identifier)
extern conclave::Mark* const __stop_conclave_marks[] __attribute__((weak));   // NOLINT(bugprone-reserved-identifier)
}

namespace conclave {

std::span<Mark* const> all_coverage_marks() {
  return {__start_conclave_marks, static_cast<size_t>(__stop_conclave_marks - __start_conclave_marks)};
}

}  // namespace conclave
