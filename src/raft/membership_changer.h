// Changes the membership by joint consensus (dissertation 4.3). Changes run one at a time, and only after the leader
// has committed an entry in its term (the 2015 correction to chapter 4). A voter is a pair of server and incarnation,
// so readmitting a server that lost its data works like promoting a learner.
#pragma once

#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/step_context.h"

namespace conclave::raft {

class Election;
class IdentityVerifier;
class LeadershipTransfer;
class ReadIndex;
class Replicator;

class MembershipChanger {
 public:
  MembershipChanger(const StepContext& context, PersistentState& state, PeerSet& peers, IdentityVerifier& identity,
                    Election& election, Replicator& replicator, ReadIndex& read_index,
                    const LeadershipTransfer& transfer);

  void propose_change(const Membership& wanted);
  // Promotes one caught-up promotable learner, or readmits one caught-up voter that has a new incarnation.
  void admit_caught_up_member();
  // Puts a configuration entry into effect as soon as it is in the log, even if uncommitted (dissertation 4.1).
  void adopt_configuration(const Entry& entry);
  void on_configuration_committed();
  // Must be called whenever the newest configuration may have changed.
  void sync_peers();

 private:
  [[nodiscard]] bool may_change_membership() const;
  [[nodiscard]] bool is_caught_up(const Peer& peer) const;

  const StepContext& context_;
  PersistentState& state_;
  PeerSet& peers_;
  IdentityVerifier& identity_;
  Election& election_;
  Replicator& replicator_;
  ReadIndex& read_index_;
  const LeadershipTransfer& transfer_;
  const Options& options_;
  const Log& log_;
  const Vote& vote_;
};

}  // namespace conclave::raft
