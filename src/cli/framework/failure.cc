#include "cli/framework/failure.h"

#include <cstdio>

#include <fmt/format.h>

#include "text/quoting.h"

namespace conclave::cli {
namespace {

// fmt::print would throw if nobody reads standard error any more, or if its disk is full. A lost message must not end a
// program that holds a lock or runs tasks.
void print_to_stderr(const std::string& text) {
  (void)std::fwrite(text.data(), 1, text.size(), stderr);
}

}  // namespace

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
