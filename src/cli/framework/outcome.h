// Outcome is a value, or the Failure (exit code, message and hint) with which the command should end.
#pragma once

#include <expected>
#include <string>
#include <utility>

#include "cli/framework/failure.h"

namespace conclave::cli {

template <class T = void>
using Outcome = std::expected<T, Failure>;

[[nodiscard]] inline std::unexpected<Failure> failed(ExitCode code, std::string message, std::string hint = {}) {
  return std::unexpected(Failure{code, std::move(message), std::move(hint)});
}

// Returns the exit code for `outcome`. It also prints a failure that has a message.
[[nodiscard]] inline int exit_code_of(const Outcome<>& outcome) {
  if (outcome) return kOk;
  return outcome.error().message.empty() ? outcome.error().code : report(outcome.error());
}

}  // namespace conclave::cli
