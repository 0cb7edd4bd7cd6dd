// A rolling restart stops the next server as soon as the last one is healthy. So every kind of health check fails on
// a restarted voter until it counts towards the quorum, although it already serves other requests.
#pragma once

#include <string_view>

#include "api/call/context.h"
#include "node/replica.h"

namespace conclave::api {

inline constexpr std::string_view kStartingVoterReason =
    "this server has just started, and waits to hear from the other voters";

[[nodiscard]] inline bool is_starting_voter(Context& context) {
  const raft::Status status = context.replica().raft().status();
  return status.voter && !status.identity_proven;
}

}  // namespace conclave::api
