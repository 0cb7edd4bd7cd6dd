#include "cli/framework/failure.h"

#include <cstdio>

#include <fmt/format.h>

namespace conclave::cli {
namespace {

// fmt::print would throw if nobody reads standard error any more, or if its disk is full. A lost message must not end a
// program that holds a lock or runs tasks.
void print_to_stderr(const std::string& text) {
  (void)std::fwrite(text.data(), 1, text.size(), stderr);
}

}  // namespace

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
  print_progress(failure.message);
  if (!failure.hint.empty()) print_to_stderr(fmt::format("  {}\n", failure.hint));
  return failure.code;
}

Failure usage_failure(const Error& error) {
  return {kUsage, error.message, ""};
}

void print_progress(std::string_view text) {
  print_to_stderr(fmt::format("conclave: {}\n", escape_controls(text)));
}

}  // namespace conclave::cli
