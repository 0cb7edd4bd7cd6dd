// Decides whether a member could come back from a stop, and when its permit has ended. MembershipController writes the
// decisions.
//
// No timer ends a permit, because the script that has it may stop the server at any later time. It takes evidence that
// the server has started since.
#pragma once

#include <map>

#include "node/membership/member_health.h"
#include "node/membership/quorum_rule.h"
#include "node/membership/restart_exchange.h"
#include "node/membership/upkeep_record.h"

namespace conclave::node {

// A server that crashes soon after its start must not let the next one go. So it is back only when it has kept up for
// this many election timeouts.
inline constexpr int kRestartedTimeouts = 2;

class Permits {
 public:
  Permits(const raft::Raft& raft, const MemberHealth& health, const QuorumRule& rule, RestartExchange& restarts)
      : raft_(raft), health_(health), rule_(rule), restarts_(restarts) {}

  // Every server calls this in every turn, so that the next leader knows the permits' ages too.
  void note_new_permits(Instant now, const UpkeepRecord& record);

  // ---- On the leader ----
  // The probe must have been written.
  [[nodiscard]] QuorumVerdict check_restartable(Instant now, NodeId member, const QuorumProbe& probe);
  // Returns the permit that the next entry grants.
  [[nodiscard]] StopPermit grant(const MemberChange& request, const QuorumProbe& probe);
  // Returns false if the permit has ended. It may fill in the permit's boot.
  [[nodiscard]] bool follow(Instant now, StopPermit& permit);

 private:
  struct FirstSeen {
    LogIndex granted_at;
    Instant at{};     // when this server first saw the permit
    BootNumber boot;  // the member's newest boot that it knew then
  };
  [[nodiscard]] BootNumber boot_of(NodeId member) const;
  [[nodiscard]] TlsCheck tls_check_since(NodeId member, const QuorumProbe& probe) const;

  const raft::Raft& raft_;
  const MemberHealth& health_;
  const QuorumRule& rule_;
  RestartExchange& restarts_;
  std::map<NodeId, FirstSeen> first_seen_;
};

}  // namespace conclave::node
