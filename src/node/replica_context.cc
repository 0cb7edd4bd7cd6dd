#include "node/replica_context.h"

#include "keyspace/interface.h"

namespace conclave::node {

std::string_view to_string(RequestRefusal refusal) {
  switch (refusal) {
    case RequestRefusal::kNoLeader:
      return "no leader";
    case RequestRefusal::kOverloaded:
      return "overloaded";
    case RequestRefusal::kTooLarge:
      return "too large";
    case RequestRefusal::kNoSpace:
      return "no space";
    case RequestRefusal::kTimedOut:
      return "timed out";
  }
  return "unknown";
}

WriteLane write_lane_of(keyspace::CommandKind kind, ByteView body) {
  switch (kind) {
    case keyspace::CommandKind::kInternal:
      return keyspace::has_no_puts_or_grants(body) ? WriteLane::kRelease : WriteLane::kWrite;
    case keyspace::CommandKind::kDeleteRange:
    case keyspace::CommandKind::kCompact:
    case keyspace::CommandKind::kLeaseRevoke:
    case keyspace::CommandKind::kLeaseExpire:
      return WriteLane::kRelease;
    default:
      return WriteLane::kWrite;
  }
}

}  // namespace conclave::node
