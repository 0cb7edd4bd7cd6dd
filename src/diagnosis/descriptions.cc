#include "diagnosis/descriptions.h"

#include <fmt/format.h>

#include "text/plural.h"

namespace conclave::diagnosis {

std::string describe_claim_client(const v1::LockClaim& claim) {
  if (claim.is_delayed()) return "an expired session, until its lock delay has passed";
  if (!claim.description().empty()) return claim.description();
  return fmt::format("{} {:x}", claim.is_session() ? "session" : "an etcd client with lease",
                     static_cast<uint64_t>(claim.lease()));
}

std::string describe_workers_without_permission(const std::string& queue, int64_t workers) {
  return fmt::format("the queue '{}' has {} without the permission to work on it", queue,
                     format_count(workers, "worker"));
}

std::string describe_unserved(v1::Unserved why) {
  switch (why) {
    case v1::NO_WORKERS:
      return "no worker serves the pool";
    case v1::NO_ROOM:
      return "all workers are full";
    case v1::DELAYED:
      return "waiting for the pool's delay";
    case v1::KEPT:
      return "reserved for a worker that may return";
    case v1::HELD_BACK:
      return "held back after three workers were lost";
    case v1::NOT_SERVABLE:
      return "invalid name, or too many items";
    default:
      return "being assigned";
  }
}

}  // namespace conclave::diagnosis
