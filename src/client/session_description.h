// Describes a session of this process, so that `conclave history --holder HOST` finds it.
#pragma once

#include <unistd.h>

#include <array>
#include <cstddef>
#include <string>
#include <string_view>

#include <fmt/format.h>

#include "base/bytes.h"

namespace conclave::client {

// Returns "HOST pid PID: PURPOSE", cut to what a server accepts.
[[nodiscard]] inline std::string describe_own_session(std::string_view purpose) {
  constexpr size_t kBytesMax = 256;
  std::array<char, kBytesMax> host{};
  if (::gethostname(host.data(), host.size() - 1) != 0) host.front() = '\0';
  std::string text =
      fmt::format("{} pid {}{}{}", host.data(), ::getpid(), purpose.empty() ? "" : ": ", purpose).substr(0, kBytesMax);
  while (!is_utf8(text)) text.pop_back();
  return text;
}

}  // namespace conclave::client
