// Failure describes why a command failed: the exit code, a message and an optional hint.
#pragma once

#include <string>
#include <string_view>

#include "base/error.h"
#include "cli/framework/exit_code.h"

namespace conclave::cli {

struct Failure {
  ExitCode code = kInternal;
  std::string message;
  std::string hint;
  std::string reason{};  // that of the call, if a call has failed; see base/reasons.h
};

// Prints the failure to stderr and returns its exit code.
int report(const Failure& failure);
// Returns the failure for an invalid argument.
[[nodiscard]] Failure usage_failure(const Error& error);
// Returns the failure for a file or process of this machine.
[[nodiscard]] Failure local_failure(const Error& error);
// Prints a progress message to stderr.
void print_progress(std::string_view text);
// From now on, messages are dropped and counted while standard error is full. A program that has commands to stop in
// time must not wait for whoever reads its log.
void drop_messages_that_would_block();

}  // namespace conclave::cli
