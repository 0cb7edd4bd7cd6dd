// A presence frame tells a peer how the sender stands to it and to the cluster. Servers send it when a link comes up
// and whenever it changes. A member also sends it right behind the hello of a link, so that it reaches even a server
// that refuses the link (docs/internals/formats/peer.md).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/entry.h"
#include "base/types.h"

namespace conclave::server {

inline constexpr char kPresenceFrame = 0x46;

// What the receiver is to the sender.
enum class Relation : uint8_t {
  kStranger = 0,          // The sender has no data, or its configuration does not list the receiver.
  kMember = 1,            // The sender's configuration lists the receiver.
  kMemberWithLeader = 2,  // The same, and the sender knows a leader.
};

// A proposal for the generation that prepared directories begin together (restore_agreement.h).
struct Offer {
  uint64_t generation = 0;
  int64_t revision = 0;            // The new cluster's revisions continue above this one.
  std::vector<uint64_t> founders;  // the nonces of the processes that may begin it
  friend bool operator==(const Offer&, const Offer&) = default;
};

// What a server on a prepared directory says about itself.
struct Prepared {
  uint64_t nonce = 0;    // drawn by each process
  int64_t revision = 0;  // where this server would continue: its clock, or its directory's revision if that is higher
  std::optional<Offer> offer;
  friend bool operator==(const Prepared&, const Prepared&) = default;
};

struct Presence {
  Relation relation = Relation::kStranger;
  uint64_t generation = 0;  // zero if the sender has none
  std::optional<Prepared> prepared;
  // node_id_of() the name under which the sender knows the receiver as a member. Zero if unknown.
  NodeId receiver_name;
  // What the sender knows the receiver to have stored. Only a greeting has it, and only since 0.7. Its `node` is unset.
  std::optional<DurableWatermark> watermark;
  friend bool operator==(const Presence&, const Presence&) = default;
};

[[nodiscard]] std::string encode_presence(const Presence& presence);
// Returns nothing for a malformed frame. Bytes behind the known fields are left to later releases.
[[nodiscard]] std::optional<Presence> decode_presence(ByteView frame);

}  // namespace conclave::server
