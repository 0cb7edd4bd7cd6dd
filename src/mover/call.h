// What the mover asks its caller to do next.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>

#include "base/time.h"
#include "conclave/v1/methods.h"

namespace conclave::mover {

enum class Side : uint8_t { kSource, kDestination };

inline constexpr std::string_view kDescribePath = rpc::moves::kDescribe.path;
inline constexpr std::string_view kStepPath = rpc::moves::kStep.path;

// Every call may be repeated, and may arrive at any later time.
struct Call {
  Side side = Side::kSource;
  std::string_view path;
  std::string request;
};
struct Pause {
  Duration time{};
};
struct End {
  bool has_succeeded = false;
  std::string message;
  std::string hint;
};
using Next = std::variant<Call, Pause, End>;

}  // namespace conclave::mover
