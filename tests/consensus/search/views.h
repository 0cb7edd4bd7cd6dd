// Abstractions of a cluster's state. The whole state differs in nearly every run, so it could not tell the search which
// runs have done something new. Each view keeps one aspect, and treats the servers as interchangeable.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "tests/consensus/search/run.h"

namespace conclave::search {

enum View : uint8_t {
  kLogsView,          // the terms and holes on each disk, and the commit index
  kReplicationView,   // the logs, with who leads and what it takes for acknowledged
  kRolesView,         // roles, identities, configurations and pending writes
  kLateMessagesView,  // the messages that are on their way from earlier terms
  kViews,
};

// Returns a hash of each view.
[[nodiscard]] std::array<uint64_t, kViews> views_of(Run& run);

}  // namespace conclave::search
