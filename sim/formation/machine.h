// The simulated directory and command line of a server. A directory is a value, so the operator can copy it, set it
// aside and put it back.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/assert.h"
#include "base/node_id.h"
#include "raft/testing/durable.h"
#include "server/formation/admission.h"
#include "server/formation/generation.h"
#include "server/formation/origin.h"
#include "sim/formation/check.h"

namespace conclave::sim {

inline constexpr size_t kFormationMachines = 3;  // unless a suite asks for more
inline constexpr size_t kFormationMachinesMax = 5;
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
[[nodiscard]] inline size_t machine_with_id(NodeId id) {
  // This is called for every link in every step.
  static const auto kIds = [] {
    std::array<std::pair<NodeId, NodeId>, kFormationMachinesMax> ids;
    for (size_t machine = 0; machine < ids.size(); ++machine)
      ids.at(machine) = {id_by_name(machine), id_by_address(machine)};
    return ids;
  }();
  for (size_t machine = 0; machine < kIds.size(); ++machine) {
    if (id == kIds.at(machine).first || server::is_id_for_address(id, kIds.at(machine).second)) return machine;
  }
  UNREACHABLE();
}
[[nodiscard]] inline bool has_member_on(const Membership& membership, size_t machine) {
  return std::ranges::any_of(membership.members(),
                             [&](const Member& each) { return machine_with_id(each.id) == machine; });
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
  BootNumber boot;
  server::GenerationRecord generation;
  server::Origin origin;
  std::optional<raft::DurableState> log;  // unset while the log is blank
  HistoryState snapshot;
  bool is_unreadable = false;  // for now; the log is intact
};

// Returns what server::rebuild_cluster() writes for a state that was saved at `index`, and continues at `revision`.
[[nodiscard]] inline SimDirectory prepared_directory(size_t machine, const std::vector<size_t>& join,
                                                     const HistoryState& saved, LogIndex index, int64_t revision) {
  raft::DurableState log;
  log.group = kFormationGroup;
  log.vote = {.term = Term(2), .incarnation = Incarnation(1)};
  log.snapshot = {.last = {.term = Term(2), .index = index}, .membership = founding_membership(join)};
  log.commit = index;
  return {.cluster = ClusterId(hash_of_text(fmt::format("{} {} {}", saved.point, index, fmt::join(join, " ")))),
          .node = id_by_name(machine),
          .generation = {.has_data = true},
          .origin = {.kind = server::Origin::Kind::kPrepared},
          .log = std::move(log),
          .snapshot = {.revision = revision, .point = saved.point}};
}

struct StartCommand {
  std::vector<size_t> join;  // the machines in --join; empty for a plain start
  std::optional<ClusterId> cluster;
};

}  // namespace conclave::sim
