// The Raft consensus algorithm (Ongaro's dissertation, 2014) for one replica, written as a step function. It uses no
// clock, socket, thread or disk, and its only randomness comes from a seed. It never blocks and never fails: events
// arrive as inputs, and actions leave as outputs (step.h).
//
// Raft is one class, because elections, replication, reads and membership changes all act on each other. Its private
// functions and its state are grouped by topic below, and each topic has its own source file. docs/internals/raft.md
// describes the design, and docs/internals/divergence.md lists the differences from the dissertation.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "base/ring.h"
#include "raft/frame_timeout.h"
#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/status.h"
#include "raft/step_context.h"

namespace conclave::raft {

// The state of the fetch in progress.
struct LogFetch {
  enum class Kind : uint8_t { kNone, kRepair, kCatchUp, kAwaitDurable };
  Kind kind = Kind::kNone;
  uint64_t id = 0;
  NodeId peer;
  Position target;  // for kCatchUp: the last log position that the peer reported
  Position prev;
  Position hole;  // for kRepair: the first hole
  Instant retry_at = kNever;
  Instant asked_at;                            // when the present request was first sent
  Duration last_answer_time{};                 // how long the one before took
  bool receives_snapshot = false;              // `peer` is sending one, so no other may
  std::optional<SnapshotReply> chunk_request;  // the latest, until it is overdue
  uint32_t attempts = 0;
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
  [[nodiscard]] Role role() const { return role_; }
  [[nodiscard]] StateCertainty certainty() const { return certainty_; }
  [[nodiscard]] Term term() const { return state_.vote().term; }
  [[nodiscard]] NodeId leader() const { return leader_; }
  [[nodiscard]] LogIndex commit() const { return state_.commit(); }
  [[nodiscard]] const Membership& membership() const { return state_.membership(); }
  // Returns the position of the newest configuration's entry, or of the snapshot that covers it.
  [[nodiscard]] Position configured_at() const { return log_.position_at(state_.configurations().back().index); }
  // Returns the configuration in effect after the entry at `index`, which must not precede the snapshot.
  [[nodiscard]] const Membership& membership_at(LogIndex index) const { return state_.membership_at(index); }
  [[nodiscard]] bool was_member_since_snapshot(NodeId id) const {
    return std::ranges::any_of(state_.configurations(),
                               [id](const auto& each) { return each.membership.contains(id); });
  }
  [[nodiscard]] const Log& log() const { return state_.log(); }
  [[nodiscard]] const Entry& entry(LogIndex index) const { return state_.log().entry(index); }
  [[nodiscard]] const Vote& vote() const { return state_.vote(); }
  [[nodiscard]] const SnapshotMetadata& snapshot() const { return state_.snapshot(); }
  [[nodiscard]] const std::vector<Peer>& peers() const { return peers_.all(); }
  [[nodiscard]] const Options& options() const { return context_.options; }
  // Returns null for this server and for a stranger.
  [[nodiscard]] const Peer* peer(NodeId id) const { return peers_.find_peer(id); }
  [[nodiscard]] bool is_willing_to_lead() const { return willing_to_lead_; }
  // Returns how long a silent leader is waited for.
  [[nodiscard]] Duration leader_timeout() const { return leader_timeout_; }
  // Returns how long this leader has recently needed to commit an entry, up to a few election timeouts. Whoever waits
  // for a disk adds a multiple of it, so that a member is not taken for stuck while all are slow.
  [[nodiscard]] Duration commit_time() const { return commit_time_; }
  // The successor must store the last entries, and then its vote.
  [[nodiscard]] Duration transfer_timeout() const { return options_.election_timeout + 2 * commit_time_; }
  // Returns the durable watermarks of all other members. The driver persists them along with the commit index.
  [[nodiscard]] std::vector<DurableWatermark> durable_watermarks() const { return peers_.durable_watermarks(); }
  // Returns a member's highest watermark, if there is any.
  [[nodiscard]] std::optional<DurableWatermark> watermark_of(NodeId member) const;
  // Returns true if this server alone is a quorum of its newest configuration.
  [[nodiscard]] bool is_sole_voter() const;
  // Returns true if the watermark proves that this server started from a disk older than what it had acknowledged, and
  // the server still has that identity.
  [[nodiscard]] bool is_rolled_back(const DurableWatermark& watermark) const;
  // Returns zero, or a number that the next boot must exceed, because a peer knows a higher one than the present. This
  // replica then takes no further part, and the driver must start a new one.
  [[nodiscard]] BootNumber boot_to_exceed() const { return state_.is_vote_durable() ? boot_to_exceed_ : BootNumber(); }
  // Returns true if this server is the leader and a peer is able to take over.
  [[nodiscard]] bool can_transfer() const { return role_ == Role::kLeader && best_transferee() != nullptr; }
  // Returns the time until which the leader may serve reads on its clock lease (dissertation 6.4.1), or Instant::min()
  // without a lease. A quorum has promised not to vote for promise_duration(). The lease counts from the start of the
  // heartbeat round, which precedes the promises, and is shortened to allow for both clocks drifting in opposite
  // directions.
  [[nodiscard]] Instant clock_lease_expiry() const;

 private:
  friend class Invariants;
  friend class MessageChecker;

  struct PendingRead {
    NodeId peer;           // the requesting follower, or zero for a local read
    uint64_t context = 0;  // the driver's context, or the follower's ReadId
    BootNumber boot;       // the follower's boot
    ReadId round;          // zero until a heartbeat round has started for this read
    LogIndex index;
  };
  struct ForwardedRead {
    uint64_t context = 0;
    ReadId id;
  };

  // ---- Inputs that concern several topics, and sending (raft.cc) ----

  void dispatch(const Input& input);
  void on(const Start&);
  void on(const Tick&);
  void on(const Receive& input);
  void on(const WriteDone& input);
  void on(const LinkBroken& input);
  void on(const LinkUp& input);
  void on(const FrameArriving& input);
  // Returns the reason for rejecting a message, or kNone. Defined in check.cc.
  [[nodiscard]] Refusal check(const Message& message) const;
  // Adds a message to the output. The driver holds it back until write `after` is durable.
  void send(NodeId to, const Body& body, WriteSequence after = WriteSequence());

  // ---- Voter identity (identity_verifier.cc) ----

  // Takes a new identity if recovery found the stored state missing or damaged.
  void replace_identity_if_uncertain();
  void tick_hellos();
  void send_hellos();
  void answer_hello(NodeId to, BootNumber boot);
  void handle(const Header& header, const Hello& hello);
  void on(const WatermarkReported& input);
  // Returns false if the message shows that an earlier boot of this server had a higher number.
  [[nodiscard]] bool check_own_boot(const Message& message);
  void give_up_boot(BootNumber higher, bool has_lost_state);
  // Takes what a message shows about this unproven server. Returns false if the message must not be acted on yet.
  [[nodiscard]] bool admit_while_unproven(const Message& message);
  // Marks the identity as proven if it is new, or if the other voters have replied to Hello or have had time to.
  void check_identity_proven();
  // A watermark records no vote, so a rollback to between a new term and its vote cannot be detected.
  [[nodiscard]] bool may_have_forgotten_vote() const {
    return vote_.term == recovered_term_ && !vote_.candidate.is_set();
  }
  // Continues under a new incarnation, because this server may have forgotten votes or entries. The new incarnation is
  // the boot number, which the driver must never reuse, even after losing the disk. It counts toward no quorum until it
  // has caught up and the leader has swapped it for the old incarnation by a membership change.
  void take_new_identity(StateCertainty certainty);

  // ---- Elections (election.cc) ----

  // Returns true if this server leads, or heard from the leader within an election timeout on a link that is still up.
  [[nodiscard]] bool has_live_leader() const;
  [[nodiscard]] bool can_campaign() const;
  void start_election_timer();
  void tick_election();
  [[nodiscard]] bool is_storing_vote() const {
    return !leader_.is_set() && vote_.candidate.is_set() && voted_at_ != kNever && !state_.is_vote_durable();
  }
  [[nodiscard]] bool awaits_late_votes() const;
  void vote_for(Term term, NodeId candidate);
  // Gives the election more time, in proportion to what this server's own disk has needed.
  void on_vote_stored();
  void on(const WillingToLead& input);
  void on(const ElectionTimeoutSetting& input);
  void on_leader_link_broken(const LinkBroken& input);
  void on_peer_restarted(const Header& header);
  void on_identity_proven();
  // Accepts the sender as the leader and restarts the election timer.
  void on_leader_message(const Header& header);
  void handle(const Header& header, const VoteRequest& request);
  void handle(const Header& header, const VoteReply& reply);
  void handle(const Header& header, const TimeoutNow&);
  // `term` must not be lower than the current term. `leader` is zero if unknown.
  void become_follower(Term term, NodeId leader);
  void start_pre_vote();
  void count_votes();
  void abandon_campaign();
  void promise_not_to_vote(Duration duration);
  void wait_for_leader();
  void reset_election_deadline();
  // Schedules the next attempt after a failed election. A quarter of the timeout is enough to separate two candidates
  // that just collided.
  void retry_election_soon();
  void campaign(bool transfer);
  // Asks the peers that have not answered yet.
  void request_votes();
  void become_leader();
  void stop_leading();
  // Returns true if this server and the peers accepted by counts(peer) form a quorum.
  template <class Counts>
  [[nodiscard]] bool has_campaign_quorum(Counts&& counts) const;
  // Returns true if the pre-vote lacks a quorum only because this server's log is not up to date.
  [[nodiscard]] bool is_blocked_by_stale_log() const;
  // Returns the extra delay that makes a server unwilling to lead campaign last. The others wait at most `longest`.
  [[nodiscard]] Duration extra_campaign_delay(Duration longest) const {
    return willing_to_lead_ ? Duration::zero() : longest;
  }

  // ---- The leader's side of replication (replicator.cc) ----

  void start_replication();
  void tick_heartbeat();
  // Updates Peer::keeping_up_since.
  void check_pace();
  void on(const Propose& input);
  void on_peer_link_broken(const LinkBroken& input);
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
  void measure_commit_time();
  [[nodiscard]] size_t window_size(const Peer& peer) const;
  // Grows the peer's window by one message for each full window that it acknowledged.
  void grow_window(Peer& peer) const;

  // ---- The receiving side of replication (follower.cc) ----

  // Forgets the progress made with the previous leader.
  void forget_progress_with_leader();
  void handle(const Header& header, const AppendRequest& request);
  // Merges entries that follow a matching position. MessageChecker has ruled out conflicts with committed entries.
  void merge_entries(const EntrySlices& entries);
  void install_snapshot(const SnapshotMetadata& metadata);

  // ---- Reads and the clock lease (read_index.cc) ----

  void on(const Read& input);
  void handle(const Header& header, const ReadRequest& request);
  void handle(const Header& header, const ReadReply& reply);
  void start_reads_awaiting_commit();
  // Completes the reads whose heartbeat round a quorum has acknowledged.
  void finish_reads();
  void fail_reads(Refusal refusal);
  void fail_forwarded_reads();
  void tick_forwarded_reads();
  void on(const ClockLeaseSetting& input);
  // Gives up the clock lease for the rest of the term.
  void forfeit_clock_lease() { clock_lease_forfeited_ = true; }
  [[nodiscard]] bool uses_clock_lease() const { return clock_lease_enabled_ && !clock_lease_forfeited_; }
  [[nodiscard]] Duration promise_duration() const { return std::min(leader_timeout_, default_election_timeout_); }
  // Gives up the promises that were asked for so far, because their duration may have been another.
  void forget_promises();
  void add_read(PendingRead read);
  // Starts one heartbeat round for all waiting reads.
  void start_read_round();
  // Lets the waiting reads use the heartbeat round that has started in this step.
  void add_reads_to_round();

  // ---- Leadership transfer (leadership_transfer.cc) ----

  [[nodiscard]] bool is_transferring() const { return transfer_target_.is_set(); }
  // Returns the reachable, willing voter with the longest matching log, or null.
  [[nodiscard]] const Peer* best_transferee() const;
  void reset_transfer(bool elected_by_transfer);
  void tick_transfer();
  void on(const Transfer& input);
  // Transfers leadership if the local disk is stalled while a quorum of peers keeps up (docs/internals/faults.md, D11).
  void transfer_if_disk_stalled();
  void finish_transfer_if_caught_up();
  void cancel_transfer();
  void start_transfer(NodeId target);

  // ---- Membership changes (membership_changer.cc) ----

  void propose_membership(const Membership& wanted);
  // Promotes one caught-up promotable learner, or readmits one caught-up voter that has a new incarnation.
  void admit_caught_up_member();
  // Puts a configuration entry into effect as soon as it is in the log, even if uncommitted (dissertation 4.1).
  void adopt_configuration(const Entry& entry);
  void on_configuration_committed();
  // Must be called whenever the newest configuration may have changed.
  void sync_peers();
  [[nodiscard]] bool may_change_membership() const;
  [[nodiscard]] bool is_caught_up(const Peer& peer) const;

  // ---- Repairing holes and catching up before an election (log_fetcher.cc) ----

  [[nodiscard]] bool is_catching_up() const {
    return fetch_.kind == LogFetch::Kind::kCatchUp || fetch_.kind == LogFetch::Kind::kAwaitDurable;
  }
  void tick_fetch();
  void finish_catch_up_if_durable();
  void handle(const Header& header, const FetchRequest& request);
  void handle(const Header& header, const FetchReply& reply);
  // Requests the entry of the first hole from the next peer in turn. Any peer that has an entry at that position can
  // serve it (Log Matching).
  void start_repair();
  void ask_next_peer();
  void postpone_repair();
  // Records that a peer rejected a vote because its log, which ends at `last`, is ahead.
  void consider_catch_up_source(const Peer& peer, Position last);
  void clear_catch_up_source();
  // Fetches the log of a peer that is ahead, after a pre-vote failed only because this log is behind.
  //
  // Overwriting local entries with the peer's is safe. The term of the peer's last entry is not above this server's
  // term, and a quorum has moved to that term. A conflicting local entry therefore was not committed, and its leader
  // can no longer find a quorum to commit it. Before it overwrites, this server enters the next term, so that it
  // never takes back an acknowledgement within a term.
  void start_catch_up();
  // Requests more entries, or campaigns if the target has been reached.
  void continue_catch_up();
  void request_chunk(const ChunkStored& stored);
  void stop_fetch();
  // Sends a request with a new id, which voids the answers to earlier ones.
  void send_fetch_request();
  void repeat_fetch_request();

  // ---- Sending and receiving snapshots (snapshot_transfer.cc) ----

  // Sends the next chunk. Only one chunk is in flight, so that bulk data does not delay commits. A transfer keeps its
  // snapshot while that file is retained, because restarting with every newer snapshot might never finish.
  void send_chunk(Peer& peer);
  void ask_for_offset_if_due(Peer& peer);
  // Sends a chunk to a peer that is fetching compacted entries.
  void send_requested_chunk(const Header& header, uint64_t fetch_id, const SnapshotMetadata& metadata, uint64_t offset);
  void handle(const Header& header, const SnapshotReply& reply);
  // If the previous snapshot is unreadable, switches its receivers to the newest snapshot. If the newest snapshot is
  // unreadable, the driver takes another.
  void on(const SnapshotUnreadable& input);
  void handle(const Header& header, const SnapshotChunk& chunk);
  void on(const ChunkStored& input);

  // ---- State ----

  bool started_ = false;
  StepContext context_;
  PersistentState state_;
  PeerSet peers_;
  // Short names for what every topic reads. They are const so that changes go through state_, which persists them.
  const Options& options_ = context_.options;
  const Log& log_ = state_.log();
  const Vote& vote_ = state_.vote();

  // Voter identity.
  StateCertainty certainty_;
  // The state found on disk at startup, which is compared with the watermarks that peers report.
  Incarnation recovered_incarnation_;
  Term recovered_term_;
  Position recovered_last_position_;
  bool identity_proven_ = false;
  Instant hello_deadline_ = kNever;
  Instant late_hellos_due_at_ = kNever;  // set once a voter has been heard, or at once if there is no other
  BootNumber boot_to_exceed_;
  NodeId ignored_leader_;  // its term was newer, and this server was not yet proven

  // Elections.
  Role role_ = Role::kFollower;
  NodeId leader_;
  bool willing_to_lead_ = true;
  const Duration default_election_timeout_ = options_.election_timeout;
  const Duration default_heartbeat_interval_ = options_.heartbeat_interval;
  Duration leader_timeout_ = default_election_timeout_;
  Instant election_deadline_ = kNever;
  Instant last_leader_contact_{};
  FrameTimeout frame_timeout_;
  bool leader_link_broken_ = false;
  Instant no_vote_after_restart_until_ = Instant::min();  // covers promises made before a restart
  Instant promised_not_to_vote_until_ = Instant::min();
  Term promised_term_;
  Instant voted_at_ = kNever;
  Instant vote_stored_at_;
  Term campaign_term_;
  bool campaign_is_transfer_ = false;

  // The leader's side of replication.
  LogIndex first_index_of_term_;
  Instant heartbeat_deadline_ = kNever;
  Instant quorum_due_at_;  // a new leader does not step down before this time
  LogIndex timed_index_;   // the entry whose commit is being timed, or zero
  Instant timed_since_;
  Duration commit_time_{};
  Instant pace_checked_at_{};
  LogIndex commit_at_pace_check_;
  ReadId heartbeat_round_;                       // the newest heartbeat round
  std::array<Instant, 64> round_start_times_{};  // indexed by round modulo 64
  size_t uncommitted_bytes_ = 0;

  // The receiving side of replication.
  LogIndex leader_match_index_;  // the log matches the current leader's up to this index
  ReadId last_acknowledged_round_;

  // Reads and the clock lease.
  Ring<PendingRead> pending_reads_;             // empty unless this server is the leader
  std::vector<ForwardedRead> forwarded_reads_;  // oldest first
  Instant read_retry_at_;
  ReadId last_read_id_;
  bool clock_lease_enabled_ = false;
  bool clock_lease_forfeited_ = false;
  ReadId first_promise_round_;  // promises of earlier rounds do not count

  // Leadership transfer.
  NodeId transfer_target_;
  Instant transfer_deadline_ = kNever;
  bool timeout_now_sent_ = false;
  Instant stall_transfer_not_before_{};

  // Repairing holes and catching up.
  LogFetch fetch_;
  uint64_t last_fetch_id_ = 0;
  size_t next_repair_peer_ = 0;
};

}  // namespace conclave::raft
