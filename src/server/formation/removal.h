// Decides whether this server has been removed from its cluster (docs/internals/safety.md, rule 15). One member of its
// configuration that has a record of the removal is enough, because that is committed and never withdrawn. Any other
// server's record may be from a cluster that removed servers have formed among themselves.
//
// A removal from before feature level 13 has no record. The server's own log cannot tell, because a member that was
// added again replays its old removal. Nor can an empty server, which knows nobody outside its --join. So most of the
// other voters must refuse it as unknown while they have the cluster's state and a leader, and no leader may be calling
// it. If its own log has removed it and no voter accepts its link, one such voter is enough.
#pragma once

#include <map>
#include <set>

#include "base/membership.h"
#include "base/time.h"
#include "base/types.h"

namespace conclave::server {

class RemovalVerdict {
 public:
  // What a server that refuses a link says about itself.
  enum class Refuser : uint8_t {
    kWithRecord,  // of this server's removal
    kMemberWithLeader,
    kWithoutLeader,  // It may be empty.
  };
  void on_refused_as_unknown(Instant now, NodeId peer, Refuser refuser) { refusals_[peer] = {now, refuser}; }
  void on_accepted(NodeId peer) {
    refusals_.erase(peer);
    linked_.insert(peer);
  }
  void on_link_broken(NodeId peer) { linked_.erase(peer); }
  // An earlier run has stopped as removed, so a log without this server is not from before its addition.
  void note_earlier_removal() { was_member_ = true; }
  void on_frame(Instant now, NodeId from) {
    if (from == leader_) leader_heard_at_ = now;
  }
  // Call this regularly, with the replica's leader and its newest configuration.
  [[nodiscard]] bool is_removed(Instant now, NodeId self, NodeId leader, const Membership& membership);

 private:
  struct Refusal {
    Instant at;
    Refuser by = Refuser::kWithoutLeader;
  };

  std::map<NodeId, Refusal> refusals_;
  std::set<NodeId> linked_;
  bool was_member_ = false;
  NodeId leader_;  // the last one that the replica has known
  Instant leader_heard_at_ = kNever;
};

}  // namespace conclave::server
