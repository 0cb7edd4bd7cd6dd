// The Raft consensus algorithm (Ongaro's dissertation, 2014) for one replica, written as a step function. It uses no
// clock, socket, thread or disk, and its only randomness comes from a seed. It never blocks and never fails: events
// arrive as inputs, and actions leave as outputs (step.h).
//
// The class Raft routes each input to the component that handles it. docs/internals/raft.md describes the components,
// and docs/internals/divergence.md lists the differences from the dissertation.
#pragma once

#include <vector>

#include "raft/election.h"
#include "raft/follower.h"
#include "raft/identity_verifier.h"
#include "raft/leadership_transfer.h"
#include "raft/log_fetcher.h"
#include "raft/membership_changer.h"
#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/read_index.h"
#include "raft/replicator.h"
#include "raft/snapshot_transfer.h"

namespace conclave::raft {

struct Status {
  Role role = Role::kFollower;
  Term term;
  NodeId leader;  // zero if no leader is known in this term
  Position last;
  LogIndex commit;
  LogIndex durable;
  Incarnation incarnation;
  bool voter = false;  // whether the newest configuration lists this incarnation as a voter
  // The reason why this server took a new identity at startup, or kCertain if it kept the old identity.
  StateCertainty certainty = StateCertainty::kCertain;
  bool identity_proven = false;  // a quorum confirmed that this server has lost no acknowledged data
  bool has_gap = false;
  bool transferring = false;
  // True if so many voters have lost their data that the rest cannot form a quorum. Only `conclave recover` helps.
  bool quorum_lost = false;
};

class Raft {
 public:
  // `recovered` is the state read from the write-ahead log. The first input must be Start.
  Raft(const Options& options, RecoveredState&& recovered);
  Raft(const Raft&) = delete;
  Raft& operator=(const Raft&) = delete;

  // Processes one input. `now` must never decrease. `output` is cleared first and stays valid until the next step.
  void step(Instant now, const Input& input, Output& output);
  // Returns the time at which the driver must deliver the next Tick.
  [[nodiscard]] Instant next_deadline() const;

  // Takes time proportional to the number of members. Hot paths should use the accessors below.
  [[nodiscard]] Status status() const;
  [[nodiscard]] Role role() const { return election_.role(); }
  [[nodiscard]] Term term() const { return state_.vote().term; }
  [[nodiscard]] NodeId leader() const { return election_.leader(); }
  [[nodiscard]] LogIndex commit() const { return state_.commit(); }
  [[nodiscard]] const Membership& membership() const { return state_.membership(); }
  // Returns the configuration in effect after the entry at `index`, which must not precede the snapshot.
  [[nodiscard]] const Membership& membership_at(LogIndex index) const { return state_.membership_at(index); }
  [[nodiscard]] const Log& log() const { return state_.log(); }
  [[nodiscard]] const Entry& entry(LogIndex index) const { return state_.log().entry(index); }
  [[nodiscard]] const Vote& vote() const { return state_.vote(); }
  [[nodiscard]] const SnapshotMetadata& snapshot() const { return state_.snapshot(); }
  [[nodiscard]] const std::vector<Peer>& peers() const { return peers_.all(); }
  [[nodiscard]] const Options& options() const { return context_.options; }
  // Returns the durable watermarks of all other members. The driver persists them along with the commit index.
  [[nodiscard]] std::vector<DurableWatermark> durable_watermarks() const { return peers_.durable_watermarks(); }
  // Returns true if this server is the leader and a peer is able to take over.
  [[nodiscard]] bool can_transfer() const {
    return election_.role() == Role::kLeader && transfer_.best_transferee() != nullptr;
  }
  // Returns the time until which the leader may serve reads on its clock lease, or Instant::min() without a lease.
  [[nodiscard]] Instant clock_lease_expiry() const { return read_index_.clock_lease_expiry(); }

 private:
  friend class Invariants;
  friend class MessageChecker;

  void dispatch(const Input& input);
  void on(const Start&);
  void on(const Tick&);
  void on(const Receive& input);
  void on(const WriteDone& input);
  void on(const LinkBroken& input);
  void on(const LinkUp& input);
  void on(const HoleFound& input);
  // Returns the reason for rejecting a message, or kNone. Defined in check.cc.
  [[nodiscard]] Refusal check(const Message& message) const;

  bool started_ = false;
  StepContext context_;
  // The components refer to each other, so their constructors must not call a component that is declared later.
  PersistentState state_;
  PeerSet peers_;
  IdentityVerifier identity_;
  Election election_;
  Replicator replicator_;
  Follower follower_;
  ReadIndex read_index_;
  LeadershipTransfer transfer_;
  MembershipChanger membership_changer_;
  LogFetcher fetcher_;
  SnapshotTransfer snapshots_;
};

}  // namespace conclave::raft
