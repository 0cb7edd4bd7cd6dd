// Decides which server `conclave snapshot save` asks.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "cli/calls/endpoints.h"

namespace conclave::cli {

struct SnapshotSource {
  size_t endpoint = 0;
  // Set if a quorum has confirmed this server's state. A snapshot that has this revision is current.
  std::optional<int64_t> confirmed_revision;
};

// Returns the first server whose state a quorum confirms. If none does within the timeout, returns all that answer,
// beginning with the one that has applied the most. The list is never empty.
[[nodiscard]] Outcome<std::vector<SnapshotSource>> find_snapshot_sources(Endpoints& endpoints);

// Returns how long ago the server last had all that a leader had, unless it does not know.
[[nodiscard]] std::optional<int64_t> state_age_ms(Endpoints& endpoints, size_t endpoint);

}  // namespace conclave::cli
