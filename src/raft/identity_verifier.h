// Decides whether this server may keep voting under its stored identity. At startup it exchanges Hello messages with
// a quorum to prove that its disk was not rolled back. A server that has lost data takes a new identity instead.
// docs/internals/raft.md gives the safety argument.
#pragma once

#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/step_context.h"

namespace conclave::raft {

class Election;
class Replicator;

class IdentityVerifier {
 public:
  IdentityVerifier(const StepContext& context, PersistentState& state, PeerSet& peers, Election& election,
                   Replicator& replicator, const RecoveredState& recovered);

  [[nodiscard]] bool identity_proven() const { return identity_proven_; }
  [[nodiscard]] StateCertainty certainty() const { return certainty_; }
  [[nodiscard]] Instant hello_deadline() const { return hello_deadline_; }

  // Takes a new identity if recovery found the stored state missing or damaged.
  void replace_identity_if_uncertain();
  void send_hellos();
  void handle(const Header& header, const Hello& hello);
  // Marks the identity as proven if it is new or if a quorum has replied to Hello.
  void check_identity_proven();
  void on_peers_changed();

 private:
  // Continues under a new incarnation, because this server may have forgotten votes or entries. The new incarnation is
  // the boot number, which the driver must never reuse, even after losing the disk. It counts toward no quorum until it
  // has caught up and the leader has swapped it for the old incarnation by a membership change.
  void take_new_identity(StateCertainty certainty);

  const StepContext& context_;
  PersistentState& state_;
  PeerSet& peers_;
  Election& election_;
  Replicator& replicator_;
  const Options& options_;
  const Log& log_;
  const Vote& vote_;

  StateCertainty certainty_;
  // The state found on disk at startup, which is compared with the watermarks that peers report.
  Incarnation recovered_incarnation_;
  Term recovered_term_;
  Position recovered_last_position_;
  bool identity_proven_ = false;
  Instant hello_deadline_ = kNever;
};

}  // namespace conclave::raft
