// The simulated directory and command line of a server. A directory is a value, so the operator can copy it, set it
// aside and put it back.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "base/node_id.h"
#include "raft/testing/durable.h"
#include "server/formation/generation.h"
#include "server/formation/origin.h"
#include "sim/formation/check.h"

namespace conclave::sim {

inline constexpr size_t kFormationMachines = 3;
inline constexpr GroupId kFormationGroup{1};

[[nodiscard]] inline std::string machine_name(size_t machine) {
  return fmt::format("n{}", machine + 1);
}
[[nodiscard]] inline NodeId id_by_name(size_t machine) {
  return node_id_of(machine_name(machine));
}
[[nodiscard]] inline NodeId id_by_address(size_t machine) {
  return node_id_of(machine_name(machine) + ":2380");
}
[[nodiscard]] inline Membership founding_membership(const std::vector<size_t>& machines) {
  Membership membership;
  for (const size_t machine : machines) {
    membership.set({.id = id_by_name(machine), .role = MemberRole::kVoter, .incarnation = Incarnation(1)});
  }
  return membership;
}

struct SimDirectory {
  ClusterId cluster;
  NodeId node;
  server::GenerationRecord generation;
  server::Origin origin;
  std::optional<raft::DurableState> log;  // unset while the log is blank
  HistoryState snapshot;
  bool is_unreadable = false;  // for now; the log is intact
};

struct StartCommand {
  std::vector<size_t> join;  // the machines in --join; empty for a plain start
  std::optional<ClusterId> cluster;
};

}  // namespace conclave::sim
