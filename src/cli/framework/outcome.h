// Outcome is a value, or the Failure (exit code, message and hint) with which the command should end.
#pragma once

#include <expected>
#include <string>
#include <type_traits>
#include <utility>

#include "cli/framework/failure.h"

namespace conclave::cli {

template <class T = void>
using Outcome = std::expected<T, Failure>;

[[nodiscard]] inline std::unexpected<Failure> failed(ExitCode code, std::string message, std::string hint = {}) {
  return std::unexpected(Failure{code, std::move(message), std::move(hint)});
}

// Ends a command that has printed what there is to say, or that passes on the exit code of a child.
[[nodiscard]] inline Outcome<> exit_with(int code) {
  return code == kOk ? Outcome<>() : failed(static_cast<ExitCode>(code), "");
}

// Converts the error of `result`, if it has one.
template <class T, class E, class ToFailure>
[[nodiscard]] Outcome<T> outcome_of(std::expected<T, E> result, ToFailure to_failure) {
  if (!result) return std::unexpected(to_failure(result.error()));
  if constexpr (std::is_void_v<T>) {
    return {};
  } else {
    return std::move(*result);
  }
}

// Returns the exit code for `outcome`. It also prints a failure that has a message.
[[nodiscard]] inline int exit_code_of(const Outcome<>& outcome) {
  if (outcome) return kOk;
  return outcome.error().message.empty() ? outcome.error().code : report(outcome.error());
}

}  // namespace conclave::cli
