// The status of a member, and the questions that are asked about it. Leadership, admission, changes of members,
// permits, probes and reports all use these answers, so that they cannot disagree (docs/internals/replica.md, "Member
// status").
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/time.h"
#include "base/types.h"

namespace conclave::raft {
class Raft;
}

namespace conclave::node {

// From the best to the worst. A server's DiskBudget determines it.
enum class StorageState : uint8_t {
  kOk,
  kLow,             // it works, but space should be added
  kNoSnapshotRoom,  // it works, but cannot free its log, which will soon be full
  kLogFull,         // it stores entries only until its current segment ends
  kFilesLost,       // a file was deleted, replaced or truncated, so it stores nothing
  kHanging,         // no write has ended for seconds. It is not announced, because the leader sees that by itself
};
inline constexpr StorageState kReliableStorageMax = StorageState::kLow;

// Returns the state's name in metrics and reports.
[[nodiscard]] constexpr std::string_view to_string(StorageState state) {
  constexpr std::array<std::string_view, 6> kNames = {"ok",       "low",        "no_snapshot_room",
                                                      "log_full", "files_lost", "hanging"};
  return kNames.at(static_cast<size_t>(state));
}
// Says why the cluster cannot rely on the storage of the member with this name.
[[nodiscard]] std::string describe_storage_problem(StorageState state, std::string_view name);

// A server announces this to the other members.
struct MemberCondition {
  StorageState storage = StorageState::kOk;
  bool is_stopping = false;  // it is shutting down, or has a permit to
  friend bool operator==(const MemberCondition&, const MemberCondition&) = default;
};

enum class Reachability : uint8_t {
  kResponding,  // it has answered this leader within an election timeout
  kConnected,   // this server does not lead, or not for long enough to know more
  kSilent,
};

enum class Replication : uint8_t {
  kCurrent,
  kBehind,
  kForgetful,  // it lacks entries that the same process has acknowledged
  kStarting,   // it has not yet heard from the other voters that its data is up to date
  kDataLost,   // it is a voter whose directory was emptied or rolled back, and it is not re-admitted yet
};

struct MemberStatus {
  Reachability reachability = Reachability::kResponding;
  Replication replication = Replication::kCurrent;
  MemberCondition condition{};

  // Returns whether ordinary writes can go on with this member's help.
  [[nodiscard]] bool can_commit() const {
    return reachability != Reachability::kSilent && replication <= Replication::kBehind &&
           condition.storage < StorageState::kLogFull;
  }
  [[nodiscard]] bool can_lead() const { return can_commit() && !condition.is_stopping; }
  // Returns whether it will go on working while another voter is away.
  [[nodiscard]] bool can_be_relied_on() const { return can_lead() && condition.storage <= kReliableStorageMax; }
  // A new voter makes the quorum larger, so it must be able to help at once.
  [[nodiscard]] bool can_be_promoted() const { return can_be_relied_on() && is_current(); }
  [[nodiscard]] bool is_responding() const { return reachability == Reachability::kResponding; }
  [[nodiscard]] bool is_current() const { return is_responding() && replication == Replication::kCurrent; }
};

// Combines what Raft knows of a member, which may be this server, with the condition that the member has announced.
[[nodiscard]] MemberStatus member_status(Instant now, const raft::Raft& raft, NodeId id, MemberCondition condition);

}  // namespace conclave::node
