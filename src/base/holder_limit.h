// The value of a shared lock's claim: a zero byte, and in decimal how many may hold the lock at once.
#pragma once

#include <charconv>
#include <cstddef>
#include <cstdint>
#include <system_error>

#include "base/bytes.h"

namespace conclave {

// A semaphore's size is limited because withdrawing a waiter needs one guard for each claim that blocks it.
inline constexpr uint32_t kHolderLimitMax = 1000;
inline constexpr uint32_t kUnlimitedHolders = UINT32_MAX;

// Any other value allows one holder.
[[nodiscard]] inline uint32_t parse_holder_limit(ByteView value) {
  // This runs during apply, where it must not read a megabyte of digits.
  constexpr size_t kBytesMax = 11;
  if (value.size() < 2 || value.size() > kBytesMax || value.front() != '\0' || value[1] == '0') return 1;
  uint32_t number = 0;
  const char* const end = value.data() + value.size();
  const auto [at, error] = std::from_chars(value.data() + 1, end, number);
  const bool is_limit = error == std::errc() && at == end && (number <= kHolderLimitMax || number == kUnlimitedHolders);
  return is_limit ? number : 1;
}

}  // namespace conclave
