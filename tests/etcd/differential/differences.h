// Lists the allowed differences between the two servers, with the reason for each and how often it occurred. None
// concerns keys, values, error codes or error texts.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

namespace conclave::differential {

enum class Differs : uint8_t {
  kHeader,
  kLeaseChosen,
  kLeaseTime,
  kLeaseShort,
  kLeaseKeys,
  kLeases,
  kTies,
  kTiesLeft,
  kDeleteFrom,
  kErrorDetails,
  kPrecondition,
  kHashPath,
  kErrorWord,
  kGrpcAlone,
  kServer,
  kStreamSort,
  kKeysOnlyLease,
  kFirstRefusal,
  kProgress,
  kKeptHash,
  kEventsHeader,
  kEndedId,
  kBehind,
  kDeletedThere,
  kLongBody,
  kCount,
};

struct Difference {
  std::string_view what;
  std::string_view why;
  uint64_t hits = 0;
};

inline constexpr size_t kDifferencesMax = 28;
static_assert(static_cast<size_t>(Differs::kCount) <= kDifferencesMax);

[[nodiscard]] std::array<Difference, static_cast<size_t>(Differs::kCount)>& differences();
inline void hit(Differs what) {
  ++differences()[static_cast<size_t>(what)].hits;
}

}  // namespace conclave::differential
