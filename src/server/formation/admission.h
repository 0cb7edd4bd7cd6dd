// Decides which servers of its own cluster a server links with. Removed servers that are started from old images can
// elect a leader under the cluster's id and generation. Its snapshot would replace the data of a member that let it in.
//
// A removal is recorded since feature level 13 (node/membership/removals.h). But one from before has no record, and a
// starting server needs a moment to replay its records. So --join, which may name such servers for years, counts only
// while a server does not know the members itself.
#pragma once

#include <cstdint>
#include <optional>

#include "base/entry.h"
#include "base/membership.h"
#include "base/types.h"

namespace conclave::server {

// The facts about the server that calls.
struct Caller {
  bool is_recorded_as_removed = false;
  bool is_member = false;  // of the newest or the committed configuration
  // A member has announced it, or its greeting shows that it is newer than this server's configuration.
  bool is_vouched_for = false;
  bool is_in_join = false;
};

// How much the server that is called knows of its cluster.
struct Callee {
  bool is_member_with_leader = false;
  bool knows_members = false;
  bool may_miss_members = false;  // It has lost its data, and its --join may not name them.
};

[[nodiscard]] bool admits(const Callee& callee, const Caller& caller);
// Returns whether an unknown caller must have been added while this server was away. `watermark` is what it knows this
// server to have stored, and a removed server's ends at its removal. `no_member_since` is an index since which the
// caller has certainly not been a member in this server's history. That also covers a watermark that is a little
// behind, because this server crashed before it could acknowledge its newest configuration.
[[nodiscard]] bool was_added_meanwhile(const DurableWatermark& watermark, Position configured_at,
                                       std::optional<LogIndex> no_member_since);
// Returns whether a server that has this configuration and incarnation has caught up with its own addition.
[[nodiscard]] bool knows_members(const Membership& membership, NodeId self, Incarnation incarnation);
// The first member at an address gets an id that derives from it, and each later one the next that was never used.
[[nodiscard]] bool is_id_for_address(NodeId id, NodeId first_id);

}  // namespace conclave::server
