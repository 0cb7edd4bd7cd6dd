// Error, Result and Status, which report expected failures such as I/O errors and malformed input.
#pragma once

#include <cstdint>
#include <expected>
#include <string>
#include <string_view>

#include <fmt/format.h>

namespace conclave {

// Add a code only if some caller needs to handle it differently.
enum class ErrorCode : uint8_t {
  kInvalidArgument,  // the request can never succeed
  kMalformed,        // the data cannot be decoded
  kNotFound,
  kAlreadyExists,
  kOutOfRange,  // beyond the end of a file or outside the retained range
  kIo,          // a device error; after a failed write or sync, nothing more may be acknowledged
  kUnreadable,  // a read failed or returned damaged data; another copy may be intact
  kNoSpace,     // the disk is full, which is recoverable
  kLocked,      // another process holds the lock
  kForeign,     // the data belongs to another cluster or member
  kVersion,     // the data has an unsupported format version
  kCrashed,     // simulation only: this machine lost power during the call
};

[[nodiscard]] std::string_view to_string(ErrorCode code);

struct Error {
  ErrorCode code = ErrorCode::kInvalidArgument;
  std::string message;  // human-readable description
};

template <class T>
using Result = std::expected<T, Error>;
using Status = std::expected<void, Error>;

template <class... Args>
[[nodiscard]] std::unexpected<Error> fail(ErrorCode code, fmt::format_string<Args...> format, Args&&... args) {
  return std::unexpected(Error{code, fmt::format(format, std::forward<Args>(args)...)});
}

}  // namespace conclave

// Evaluates `expression` and returns its error from the enclosing function, if there is one.
#define RETURN_IF_ERROR(expression)                           \
  do {                                                        \
    if (auto status_ = (expression); !status_) [[unlikely]] { \
      return std::unexpected(std::move(status_).error());     \
    }                                                         \
  } while (false)

#define CONCLAVE_CONCAT_INNER(a, b) a##b
#define CONCLAVE_CONCAT(a, b) CONCLAVE_CONCAT_INNER(a, b)

// Assigns the value of a Result or returns its error, for example ASSIGN_OR_RETURN(auto file, disk.open(name)).
#define ASSIGN_OR_RETURN(declaration, expression) \
  ASSIGN_OR_RETURN_INNER(CONCLAVE_CONCAT(result_, __LINE__), declaration, expression)
#define ASSIGN_OR_RETURN_INNER(temporary, declaration, expression) \
  auto temporary = (expression);                                   \
  if (!temporary) [[unlikely]]                                     \
    return std::unexpected(std::move(temporary).error());          \
  declaration = std::move(*temporary)
