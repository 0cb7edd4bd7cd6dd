// Ends what clients still hold in a namespace that is leaving. Closing it stops only its own users from renewing.
#pragma once

#include <string>

#include "cli/import/import_connection.h"
#include "cli/namespace/move_marker.h"
#include "conclave/v1/move.pb.h"

namespace conclave::cli {

[[nodiscard]] Outcome<v1::HolderList> list_holders(ImportConnection& source, const std::string& prefix);
// Fails if waiting out a holder would take longer than `wait_max`.
[[nodiscard]] Outcome<> check_holders(ImportConnection& source, const std::string& prefix, Duration wait_max);
// Gives the holders `grace` to finish, revokes the leases of the rest, and returns once none is left. Before each
// revocation it stores in the source's marker how long that holder must be waited out, for a move that is run again.
[[nodiscard]] Outcome<> end_holders(ImportConnection& source, const std::string& name, const std::string& prefix,
                                    Duration grace, MoveMarker& marker);
// Waits until no holder that ended at `ended_at` can believe that it still holds, however it is cut off.
[[nodiscard]] Outcome<> wait_out_holders(ImportConsole& console, Instant ended_at, Duration wait);

}  // namespace conclave::cli
