// The system record of stop permits and of voters that spares have replaced. Only the leader writes it
// (membership_controller.h).
// docs/internals/upkeep.md specifies the format.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"

namespace conclave::node {

inline constexpr std::string_view kUpkeepRecordKey = "member-upkeep";

// Allows a member to stop. The member counts as down until the permit ends.
struct StopPermit {
  NodeId member;
  BootNumber boot;  // the boot that may stop, or zero until a member that was silent has answered
  LogIndex granted_at;
  std::chrono::milliseconds duration{};  // the permit is overdue after this time, but it still holds
  friend bool operator==(const StopPermit&, const StopPermit&) = default;
};

// Lasts from the decision to swap a voter for a spare until that voter has come back or has been removed.
struct Replacement {
  NodeId voter;
  NodeId spare;
  bool is_done = false;
  // The voter's silence since the swap. It is saved now and then, so that restarts of the others do not reset it.
  std::chrono::milliseconds silence{};
  friend bool operator==(const Replacement&, const Replacement&) = default;
};

struct UpkeepRecord {
  std::vector<StopPermit> permits;
  std::vector<Replacement> replacements;
  uint64_t swap_count = 0;
  NodeId last_voter;  // the two members of the latest swap
  NodeId last_spare;

  // These return null if there is none.
  [[nodiscard]] const StopPermit* permit_of(NodeId member) const;
  [[nodiscard]] const Replacement* replacement_of(NodeId voter) const;
  friend bool operator==(const UpkeepRecord&, const UpkeepRecord&) = default;
};

[[nodiscard]] std::string encode(const UpkeepRecord& record);
[[nodiscard]] bool decode(ByteView bytes, UpkeepRecord& out);

}  // namespace conclave::node
