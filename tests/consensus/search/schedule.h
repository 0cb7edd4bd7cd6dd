// The steps that the search can take, and the themes that choose among them. Each step is a command of the scenarios in
// src/raft/testdata.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <variant>
#include <vector>

#include "raft/message.h"

namespace conclave::search {

enum class Kind : uint8_t {
  kDeliver,
  kDuplicate,
  kDropRoute,
  kDropAll,
  kTick,
  kAdvance,
  kIsolate,
  kHeal,
  kLinkBroken,
  kLinkUp,
  kPropose,
  kRead,
  kTransfer,
  kChangeMembers,
  kCrash,
  kRestart,
  kStopDisk,
  kFinishWrite,
  kStartDisk,
  kSnapshot,
  kStopSnapshots,
  kStartSnapshots,
  kDamage,
  kWipe,
  kRollBack,
};
inline constexpr size_t kKinds = static_cast<size_t>(Kind::kRollBack) + 1;

// A step names a message by its route and type, so that it stays meaningful when shrinking removes earlier steps.
struct Step {
  Kind kind = Kind::kDeliver;
  uint8_t server = 0;      // for a message, its sender
  uint8_t other = 0;       // a second server, or a message's receiver
  uint8_t choice = 0;      // a message's type, or a random number that chooses among the variants of the step
  bool is_newest = false;  // whether the newest such message is meant, which reorders the link
};

// Pre-votes and their replies count as types of their own.
inline constexpr uint8_t kPreVoteType = std::variant_size_v<raft::Body>;
inline constexpr uint8_t kPreVoteReplyType = kPreVoteType + 1;
inline uint8_t type_of(const raft::Message& message) {
  if (const auto* request = std::get_if<raft::VoteRequest>(&message.body); request != nullptr && request->pre_vote) {
    return kPreVoteType;
  }
  if (const auto* reply = std::get_if<raft::VoteReply>(&message.body); reply != nullptr && reply->pre_vote) {
    return kPreVoteReplyType;
  }
  return static_cast<uint8_t>(message.body.index());
}

// The faults that remain while progress is demanded.
struct Ending {
  uint8_t down = 0;  // bit N is set if server N stays down
  // If this is set, the other servers reach only this one.
  uint8_t centre = 0;
  bool compacts_logs = false;
  bool loses_messages = false;  // those that are still on their way
};

struct Schedule {
  std::vector<Step> steps;
  Ending ending;
};

// Every theme has timers, writes, crashes, and late, lost or reordered messages.
struct Theme {
  std::string_view name;
  uint8_t voters = 3;
  uint8_t servers = 3;     // The rest start empty, and can be added.
  bool has_reads = false;  // with transfers of leadership and duplicated messages
  bool has_clock_lease = false;
  bool has_slow_disks = false;
  bool has_snapshots = false;  // which may be written late
  bool has_holes = false;
  bool has_member_changes = false;
  bool has_wipes = false;
  bool has_rollbacks = false;
  bool follows_votes = false;  // It begins with two candidates, and seeks states that are near a second vote.
  bool ends_as_star = false;
};

inline constexpr std::array kThemes = {
    Theme{.name = "elections"},
    Theme{.name = "reads", .has_reads = true, .has_slow_disks = true},
    Theme{.name = "clock-lease", .servers = 4, .has_reads = true, .has_clock_lease = true, .has_member_changes = true},
    Theme{.name = "holes", .has_reads = true, .has_slow_disks = true, .has_snapshots = true, .has_holes = true},
    Theme{
        .name = "members", .voters = 4, .servers = 5, .has_holes = true, .has_member_changes = true, .has_wipes = true},
    Theme{.name = "rollbacks", .has_rollbacks = true},
    Theme{.name = "votes", .has_rollbacks = true, .follows_votes = true},
    Theme{.name = "growth", .voters = 1, .has_member_changes = true, .has_wipes = true, .has_rollbacks = true},
    Theme{.name = "star", .voters = 5, .servers = 5, .has_snapshots = true, .has_holes = true, .ends_as_star = true},
    Theme{.name = "everything",
          .servers = 4,
          .has_reads = true,
          .has_slow_disks = true,
          .has_snapshots = true,
          .has_holes = true,
          .has_member_changes = true,
          .has_wipes = true,
          .has_rollbacks = true},
};

}  // namespace conclave::search
