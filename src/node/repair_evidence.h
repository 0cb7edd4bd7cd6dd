// Tells a server without usable data whether its cluster works without it. Only then may it give up what it cannot
// read, or take a new incarnation and so disown a volume that may just not be mounted (docs/internals/safety.md, rule
// 15). The server has no replica, so it acknowledges nothing.
//
// A leader's append names the entry `prev`, which is never below what the receiver has acknowledged. So if the commit
// index rises between two appends of one term, and is above `prev`, a quorum without the receiver has just stored an
// entry, and has all earlier ones. Heartbeats alone prove nothing, because a server whose disk hangs answers them too.
// An idle cluster commits nothing, so the server forwards an empty command, which every release accepts.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <string>

#include "base/bytes.h"
#include "base/time.h"
#include "base/types.h"

namespace conclave::node {

// A repair costs the cluster a vote for a while, so a failed read gets this long to pass by itself.
inline constexpr Duration kRepairDelay = std::chrono::seconds(5);

class RepairEvidence {
 public:
  // No replica may run under `boot` from now on, because it would take the empty commands for its own. Frames before
  // `begins_at` are ignored. The replica will have a higher number.
  RepairEvidence(Instant begins_at, NodeId self, BootNumber boot) : self_(self), boot_(boot), begins_at_(begins_at) {}

  struct Reaction {
    bool is_proven = false;
    std::string reply;  // a frame for the sender, on Lane::kForward, or nothing
    // If this is set, an earlier boot had this number, which is above `boot`. The server must start again above it.
    BootNumber boot_to_exceed;
  };
  // A proof holds for the cluster and generation of `from`.
  [[nodiscard]] Reaction on_frame(Instant now, NodeId from, ByteView frame);

 private:
  struct Leader {
    Term term;
    BootNumber boot;
    LogIndex commit;
    uint64_t next_sequence = 1;
    Instant next_command_at{};
  };

  [[nodiscard]] std::string next_empty_command(Leader& leader);

  NodeId self_;
  BootNumber boot_;
  Instant begins_at_;
  std::map<NodeId, Leader> leaders_;
  uint64_t last_request_ = 0;
};

}  // namespace conclave::node
