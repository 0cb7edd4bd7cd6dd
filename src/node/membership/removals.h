// The ids of removed members, which are never used again. They keep out a server that is started from an old image of
// its disk (server/formation/admission.h).
//
// Each server writes the record `member-removed/ID` when it applies the configuration that ends the removal. So no
// change of leader can come between the two, and the record is never withdrawn. Only a restore erases it, with all
// other records of members.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/entry.h"
#include "base/membership.h"
#include "keyspace/keyspace.h"

namespace conclave::node {

inline constexpr uint64_t kRemovalsFeatureLevel = 13;

// Returns the members that leave when one configuration follows the other. A joint one still has them.
[[nodiscard]] std::vector<NodeId> leaving_members(const Membership& before, const Membership& after);
// Applies the entry that leads from one configuration to the other.
void apply_configuration(keyspace::Keyspace& keyspace, const Entry& entry, const Membership& before,
                         const Membership& after);
[[nodiscard]] bool is_recorded_as_removed(const keyspace::Keyspace& keyspace, NodeId id);
// Returns an index after which every removal that has been applied has a record, if there is one.
[[nodiscard]] std::optional<LogIndex> removals_recorded_since(const keyspace::Keyspace& keyspace);

}  // namespace conclave::node
