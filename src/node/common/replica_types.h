// The types that a replica's callers need in their own headers. node/replica.h would bring in Raft and the log.
#pragma once

#include <cstdint>
#include <string_view>

#include "raft/status.h"

namespace conclave::node {

class Replica;
struct MemberChange;
enum class ChangeRefusal : uint8_t;

// Identifies a request. The host chooses it, and it must be unique among pending requests.
using RequestId = uint64_t;

enum class RequestRefusal : uint8_t {
  kNoLeader,    // no leader was found before the deadline; not applied
  kOverloaded,  // a queue on this server or on the leader is full; not applied
  kTooLarge,    // the command exceeds the entry size limit
  kNoSpace,     // the leader's disk is full; not applied
  kTimedOut,    // a read or keep-alive was not confirmed before the deadline
};
[[nodiscard]] std::string_view to_string(RequestRefusal refusal);

}  // namespace conclave::node
