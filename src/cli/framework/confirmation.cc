#include "cli/framework/confirmation.h"

#include <unistd.h>

#include <iostream>

#include <fmt/format.h>

#include "text/quoting.h"

namespace conclave::cli {

bool can_ask_for_confirmation() {
  return ::isatty(STDIN_FILENO) == 1;
}

Outcome<> ask_for_confirmation(const std::string& question) {
  if (!can_ask_for_confirmation()) {
    return failed(kUsage, question, "Nothing was changed. Outside a terminal, answer with --yes.");
  }
  fmt::print(stderr, "{} [y/N] ", escape_controls(question));
  std::string answer;
  std::getline(std::cin, answer);
  if (answer == "y" || answer == "Y" || answer == "yes") return {};
  return failed(kNegativeResult, "nothing was changed");
}

}  // namespace conclave::cli
