// Copies what is below the prefix of a closed namespace: its keys, and the facts about its pools, queues and tasks.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "cli/import/import_writer.h"
#include "conclave/v1/move.pb.h"

namespace conclave::cli {

struct Copied {
  size_t keys = 0;
  size_t pools = 0;
  size_t queues = 0;
  int64_t source_revision = 0;  // all later revisions of the destination are higher
  Duration longest_pool_delay{};
};

// Both namespaces must be closed, the source's without holders and the destination's empty. It reads both again
// afterwards, and fails unless they are equal.
[[nodiscard]] Outcome<Copied> copy_namespace(ImportConnection& source, ImportConnection& destination,
                                             ImportWriter& writer, const std::string& name, const std::string& prefix);
// Returns whether a key was written or deleted after the copy. Only root can have done that.
[[nodiscard]] Outcome<bool> has_changed_since(ImportConnection& source, const std::string& prefix,
                                              const Copied& copied);
[[nodiscard]] Outcome<bool> is_prefix_empty(ImportConnection& cluster, const std::string& prefix);
// Call it before deleting the keys, or the names of unique tasks would be remembered as done. It takes effect only
// while the namespace's marker has that mod revision.
[[nodiscard]] Outcome<> clear_facts(ImportConnection& cluster, const std::string& name, const std::string& prefix,
                                    int64_t marker_revision);

}  // namespace conclave::cli
