// How long a request may take on the slowest link that clients and servers allow for.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>

#include "base/time.h"

namespace conclave::net {

inline constexpr int64_t kSlowLinkBytesPerSecond = 32'768;

[[nodiscard]] constexpr Duration time_on_slow_link(size_t bytes) {
  return std::chrono::microseconds(static_cast<int64_t>(bytes) * 1'000'000 / kSlowLinkBytesPerSecond);
}

}  // namespace conclave::net
