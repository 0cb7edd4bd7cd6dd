// The leader's side of log replication: proposals, heartbeats, flow control and commitment (dissertation 3.5, 3.6,
// 10.2). The leader writes to its own disk in parallel with replicating (10.2.1).
#pragma once

#include <array>
#include <cstddef>

#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/step_context.h"

namespace conclave::raft {

class Election;
class LeadershipTransfer;
class MembershipChanger;
class ReadIndex;
class SnapshotTransfer;

class Replicator {
 public:
  Replicator(const StepContext& context, PersistentState& state, PeerSet& peers, Election& election,
             ReadIndex& read_index, LeadershipTransfer& transfer, MembershipChanger& changer,
             SnapshotTransfer& snapshots);

  [[nodiscard]] LogIndex first_index_of_term() const { return first_index_of_term_; }
  [[nodiscard]] Instant heartbeat_deadline() const { return heartbeat_deadline_; }
  [[nodiscard]] ReadId round() const { return heartbeat_round_; }
  [[nodiscard]] size_t uncommitted_bytes() const { return uncommitted_bytes_; }

  void start_term();
  void stop() { heartbeat_deadline_ = kNever; }
  void tick();
  void on(const Propose& input);
  void on_link_broken(const LinkBroken& input);
  void handle(const Header& header, const AppendReply& reply);

  LogIndex append_as_leader(EntryType type, SharedBytes payload);
  // Sends one message with `count` entries starting at peer.next.
  void send_append(Peer& peer, size_t count);
  // Sends as much as the peer's window allows.
  void send_appends(Peer& peer);
  void broadcast_appends();
  // Starts a heartbeat round by sending a message to every peer. Each round has a new id, because a reply to an earlier
  // round does not prove current leadership (docs/internals/faults.md, N1).
  void broadcast_heartbeat();
  void advance_commit();

 private:
  [[nodiscard]] size_t window_size(const Peer& peer) const;
  // Grows the peer's window by one message for each full window that it acknowledged.
  void grow_window(Peer& peer) const;

  const StepContext& context_;
  PersistentState& state_;
  PeerSet& peers_;
  Election& election_;
  ReadIndex& read_index_;
  LeadershipTransfer& transfer_;
  MembershipChanger& membership_changer_;
  SnapshotTransfer& snapshots_;
  const Options& options_;
  const Log& log_;
  const Vote& vote_;

  LogIndex first_index_of_term_;
  Instant heartbeat_deadline_ = kNever;
  ReadId heartbeat_round_;                       // the newest heartbeat round
  std::array<Instant, 64> round_start_times_{};  // indexed by round modulo 64
  size_t uncommitted_bytes_ = 0;
};

}  // namespace conclave::raft
