#include "cli/coordinate/background_work.h"

#include <fmt/format.h>

namespace conclave::cli {

void add_background_helpers_flag(const Command& verb, bool& target) {
  verb.add_switch("--background-helpers", target,
                  "what the command leaves in the background is no part of its work: end it at once, without an error");
}

Outcome<> check_background_work(const CommandEnd& end) {
  if (end.unfinished_work.empty()) return {};
  return failed(kUnfinished, fmt::format("background work was ended before it had finished: {}. Let the command "
                                         "`wait` for it, or pass --background-helpers",
                                         end.unfinished_work));
}

int exit_code_with_background_work(const CommandEnd& end) {
  const int code = exit_code_of(check_background_work(end));
  return end.code == kOk ? code : end.code;
}

}  // namespace conclave::cli
