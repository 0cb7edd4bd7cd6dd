#include "cli/failure.h"

#include <fmt/format.h>

namespace conclave::cli {

std::string escape_controls(std::string_view text) {
  std::string shown;
  for (const char letter : text) {
    const auto byte = static_cast<unsigned char>(letter);
    if (byte >= 0x20 && byte != 0x7f) {
      shown.push_back(letter);
    } else {
      shown += fmt::format("\\x{:02x}", byte);
    }
  }
  return shown;
}

int report(const Failure& failure) {
  fmt::print(stderr, "conclave: {}\n", escape_controls(failure.message));
  if (!failure.hint.empty()) fmt::print(stderr, "  {}\n", failure.hint);
  return failure.code;
}

Failure usage_failure(const Error& error) {
  return {kUsage, error.message, ""};
}

void print_progress(std::string_view text) {
  fmt::print(stderr, "conclave: {}\n", escape_controls(text));
}

}  // namespace conclave::cli
