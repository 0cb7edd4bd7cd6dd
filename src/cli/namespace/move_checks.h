// What `conclave namespace move` checks before it closes the source, so that a move that cannot succeed costs the team
// no outage. Safety rests on the servers' own checks, and not on these.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "cli/import/import_connection.h"
#include "conclave/v1/namespaces.pb.h"

namespace conclave::cli {

// The command line of version 0.2 kept the state of a namespace's move in a key below this prefix, the marker.
inline constexpr std::string_view kMoveMarkerPrefix = "/conclave-move/";

[[nodiscard]] Outcome<std::optional<v1::NamespaceDescription>> find_namespace(ImportConnection& cluster,
                                                                              const std::string& name);
// Fails if a holder could keep the namespace closed for longer than `wait_max` after the grace.
[[nodiscard]] Outcome<> check_holders(ImportConnection& source, const std::string& name, Duration wait_max);
// Creates the namespace at the destination, closed, unless it is there. Fails if it is open, is not empty or lacks
// room.
[[nodiscard]] Outcome<> prepare_destination(ImportConnection& source, ImportConnection& destination,
                                            const std::string& name);
// Fails if the destination has none of the namespace's users, and names those that it lacks.
[[nodiscard]] Outcome<> check_users(ImportConnection& source, ImportConnection& destination, const std::string& name);

}  // namespace conclave::cli
