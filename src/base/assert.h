// Assertions, which are enabled in every build. A failed assertion prints the values involved and aborts. Never assert
// on input from a peer, a client or a disk; return an error instead (docs/internals/architecture.md).
#pragma once

#include <string>

#include <fmt/format.h>

namespace conclave {

[[noreturn]] void assertion_failed(const char* file, int line, const char* expression,
                                   const std::string& values) noexcept;

// Called once, just before a failed assertion aborts the process. The simulator uses the hook to print its seed. The
// hook must not throw or longjmp.
using AssertionHook = void (*)(const std::string& message);
void set_assertion_hook(AssertionHook hook) noexcept;

}  // namespace conclave

#define ASSERT(condition)                                               \
  do {                                                                  \
    if (!(condition)) [[unlikely]] {                                    \
      ::conclave::assertion_failed(__FILE__, __LINE__, #condition, {}); \
    }                                                                   \
  } while (false)

// Asserts with a formatted message, for example ASSERT_MSG(a < b, "a {} b {}", a, b).
#define ASSERT_MSG(condition, ...)                                                              \
  do {                                                                                          \
    if (!(condition)) [[unlikely]] {                                                            \
      ::conclave::assertion_failed(__FILE__, __LINE__, #condition, ::fmt::format(__VA_ARGS__)); \
    }                                                                                           \
  } while (false)

// Asserts a comparison and prints both operands on failure, for example ASSERT_CMP(applied, <=, committed).
#define ASSERT_CMP(left, op, right)                                                                 \
  do {                                                                                              \
    const auto& assert_left_ = (left);                                                              \
    const auto& assert_right_ = (right);                                                            \
    if (!(assert_left_ op assert_right_)) [[unlikely]] {                                            \
      ::conclave::assertion_failed(__FILE__, __LINE__, #left " " #op " " #right,                    \
                                   ::fmt::format("left {} right {}", assert_left_, assert_right_)); \
    }                                                                                               \
  } while (false)

#define UNREACHABLE() ::conclave::assertion_failed(__FILE__, __LINE__, "unreachable", {})
