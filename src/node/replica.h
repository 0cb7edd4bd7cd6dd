// One replica of one group. It connects Raft, the write-ahead log and the keyspace: it accepts requests, proposes or
// forwards them, applies committed entries and responds. It owns no thread, clock, socket or disk. The host, which is
// the server or the simulator, provides those and may run any number of replicas in one process.
//
// In each turn of its event loop, the host delivers all pending input and then calls flush() once. Requests from one
// turn are batched, so no timer trades latency for batching.
//
// Every write gets exactly one outcome: applied, refused (certainly not applied) or unknown (docs/internals/safety.md,
// rule 4).
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/entry.h"
#include "env/network.h"
#include "keyspace/history_budget.h"
#include "keyspace/keyspace.h"
#include "keyspace/snapshot.h"
#include "node/backlog.h"
#include "node/digest_comparison.h"
#include "node/features.h"
#include "node/follower_lag.h"
#include "node/frame.h"
#include "node/lease_checkpoints.h"
#include "node/lease_clock.h"
#include "node/numbered.h"
#include "node/settings.h"
#include "node/storage.h"
#include "raft/raft.h"
#include "wal/batch.h"

namespace conclave::node {

// Identifies a request. The host chooses it, and it must be unique among pending requests.
using Ticket = uint64_t;

enum class RequestRefusal : uint8_t {
  kNoLeader,    // no leader was found before the deadline; not applied
  kOverloaded,  // a queue on this server or on the leader is full; not applied
  kTooLarge,    // the command exceeds the entry size limit
  kNoSpace,     // the leader's disk is full; not applied
  kTimedOut,    // a read or keep-alive was not confirmed before the deadline
};
[[nodiscard]] std::string_view to_string(RequestRefusal refusal);

// The priority class of a write. Writes that free resources go first and are still accepted when others are refused, so
// that a full queue or disk does not block its own remedy.
enum class WriteLane : uint8_t {
  kRelease = 0,  // lease revocations, deletions and compactions
  kWrite = 1,
};
inline constexpr size_t kWriteLanes = 2;
[[nodiscard]] WriteLane lane_of(keyspace::CommandKind kind, ByteView body);

// The services that the host provides to a replica. Implementations must not call back into the replica.
class ReplicaWorld {
 public:
  virtual ~ReplicaWorld() = default;
  // Queues a disk job (storage.h). The host passes the results to Replica::on_storage() in order.
  virtual void store(StorageJob job) = 0;
  virtual void send(NodeId to, env::Lane lane, std::string frame) = 0;
  // Called if the state after entry `index` differs from the majority's, due to a memory fault or a bug. The host must
  // report this and exit, because its responses may be wrong.
  virtual void on_diverged(LogIndex index) = 0;
  // Called if the cluster's feature level (features.h) is too high for this build; `level` is zero if its record is
  // unreadable. The host must report this and exit, because it might misinterpret later entries.
  virtual void on_outdated(uint64_t level) = 0;
};

// The callbacks through which a replica responds, mostly during flush(). A callback may call only these functions of
// the replica: write(), read(), read_local(), read_at_least(), keep_alive() and change_members().
class ReplicaClients {
 public:
  virtual ~ReplicaClients() = default;
  virtual void on_write_applied(Ticket ticket, const keyspace::Reply& reply) = 0;
  virtual void on_write_refused(Ticket ticket, RequestRefusal refusal) = 0;  // certainly not applied
  virtual void on_write_unknown(Ticket ticket) = 0;
  // The keyspace now includes every write acknowledged before the read arrived, or the requested revision.
  virtual void on_read_ready(Ticket ticket) = 0;
  virtual void on_read_refused(Ticket ticket, RequestRefusal refusal) = 0;
  // `ttl_ms` has one value per requested lease: the full TTL for keep_alive(), the remaining time for lease_time(), or
  // zero if the lease does not exist.
  virtual void on_kept_alive(Ticket ticket, std::span<const int64_t> ttl_ms) = 0;
  virtual void on_keep_alive_refused(Ticket ticket, RequestRefusal refusal) = 0;
  // The leader has applied the final, non-joint configuration of the change.
  virtual void on_change_done(Ticket ticket) = 0;
  virtual void on_change_refused(Ticket ticket, ChangeRefusal refusal) = 0;  // certainly not applied
  virtual void on_change_unknown(Ticket ticket) = 0;
  // Called after each command, once the reply and the watch events have been delivered.
  virtual void on_applied(const keyspace::Effects& effects) = 0;
  // Called before the keyspace is destroyed and replaced by a snapshot. Everything that refers to the keyspace, such as
  // watch streams and running reads, must end during this call.
  virtual void on_state_replaced() = 0;
  // Called once the new keyspace is in place. State derived from the old keyspace must be rebuilt.
  virtual void on_state_loaded() = 0;
  virtual void on_role_changed(const raft::Status& status) = 0;
};

struct ReplicaOptions {
  raft::Options raft;
  LeaseClock::Options leases;
  // Limits on pending requests, beyond which new requests are refused. WriteLane::kRelease may exceed the write limits
  // by a quarter. The leader also limits its backlog; see RaftDriver::check_admission().
  size_t writes_pending_max = 65'536;
  size_t write_bytes_pending_max = size_t{64} << 20;
  size_t reads_pending_max = 65'536;
  size_t keep_alives_pending_max = 65'536;
  // Membership changes run one at a time, so a short queue is enough.
  size_t changes_pending_max = 16;
  // The same as in etcd: 5 s plus two election timeouts.
  Duration request_timeout = std::chrono::seconds(7);
  // A forwarded command that has not been applied after this time is resent with the same sequence number.
  Duration forward_retry = std::chrono::milliseconds(500);
  // The limit on entries applied, and on commands proposed, per turn. Small entries take about 2 ms in total.
  uint32_t entries_per_turn = 2048;
  // The limit on command bytes per log write, unless a single command is larger. A write must fit into a segment, and a
  // large write delays the following ones.
  size_t batch_bytes_max = size_t{1} << 20;
  // The limit on reads served per turn.
  uint32_t reads_per_turn = 2048;
  // The highest feature level that this build supports. Simulations override it.
  uint64_t feature_level_max = kFeatureLevelMax;
  // Controls the leader's automatic compaction of history, which is on by default.
  keyspace::HistoryBudget::Options history;
  // A snapshot is taken when the log since the last snapshot exceeds both this size and a quarter of the state's size.
  // This keeps the log proportional to the state, and the cost of snapshots proportional to the writes.
  uint64_t snapshot_log_bytes = uint64_t{64} << 20;
  // The limit on snapshot bytes that are queued for the disk.
  size_t snapshot_bytes_pending_max = size_t{1} << 20;
  // Replicas compare digests of their states at this interval.
  uint64_t entries_per_digest = 1024;
};

// Counters for metrics and diagnostics.
struct ReplicaCounters {
  uint64_t frames_refused = 0;                         // malformed or invalid frames
  std::map<raft::Refusal, uint64_t> messages_refused;  // rejected Raft messages, by reason
  uint64_t writes_proposed = 0;
  uint64_t writes_forwarded = 0;
  uint64_t entries_applied = 0;
  uint64_t snapshots_taken = 0;
  uint64_t snapshots_installed = 0;
  uint64_t leases_expired = 0;
  uint64_t compactions_proposed = 0;
  uint64_t digests_different = 0;  // mismatches with any peer; see DigestComparison
};

// Returns true for frames that only a leader sends.
[[nodiscard]] bool is_from_leader(ByteView frame);

class Replica {
 public:
  // `keyspace` holds the state of recovered.snapshot (empty if there is none).
  Replica(const ReplicaOptions& options, Recovered&& recovered, std::unique_ptr<keyspace::Keyspace> keyspace,
          ReplicaWorld& world);
  // Must be called before any input. `clients` must outlive the replica.
  void set_clients(ReplicaClients& clients) { clients_ = &clients; }
  Replica(const Replica&) = delete;
  Replica& operator=(const Replica&) = delete;

  // ---- Events from the host ----
  void start(Instant now);
  void on_frame(Instant now, NodeId from, ByteView frame);
  void on_link_up(Instant now, NodeId peer);
  void on_link_broken(Instant now, NodeId peer);
  void on_storage(Instant now, StorageResult result);
  // Must be called when next_deadline() is reached.
  void tick(Instant now);
  // Processes the input of this turn. Must be called at the end of every turn.
  void flush(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  // Returns true if the host should run another turn immediately.
  [[nodiscard]] bool has_work() const;

  // ---- Client requests. Each gets one callback, which for a refusal may run before the call returns. ----
  // The caller sets the kind, session and lease in `header`, and the replica sets the origin. The body must be
  // canonical (keyspace/validate.h).
  void write(Instant now, Ticket ticket, keyspace::CommandHeader header, ByteView body);
  void read(Instant now, Ticket ticket);
  // Starts a local read after a restart. The read waits until the state includes everything that this server served
  // before the restart. If no leader confirms that within two seconds, the read uses the commit index on disk, which
  // lags by at most 100 ms. Once has_caught_up() is true, callers read the keyspace directly.
  void read_here(Instant now, Ticket ticket);
  [[nodiscard]] bool has_caught_up() const { return has_caught_up_; }
  // Waits until the local state includes `revision`. The read is not linearizable.
  void read_at_least(Instant now, Ticket ticket, Revision revision);
  // Renews the leases as one batch with one response.
  void keep_alive(Instant now, Ticket ticket, std::vector<LeaseId> leases) {
    ask_of_leases(now, ticket, std::move(leases), true);
  }
  // Requests the lease's remaining time from the leader. It shares its callbacks and limits with keep_alive().
  void lease_time(Instant now, Ticket ticket, LeaseId lease) { ask_of_leases(now, ticket, {lease}, false); }

  // ---- Operators ----
  // Starts a leadership transfer. Returns kNone on success.
  [[nodiscard]] raft::Refusal transfer(Instant now, NodeId to);
  // Prepares for shutdown: transfers leadership and announces that this server no longer wants to lead.
  void retire(Instant now);
  // Returns true if this server is the leader and a peer is able to take over.
  [[nodiscard]] bool can_hand_over() const { return raft_.can_transfer(); }
  // Requests a membership change, on any server. The result arrives through ReplicaClients.
  void administer(Instant now, Ticket ticket, const MemberChange& change);

  [[nodiscard]] const raft::Raft& raft() const { return raft_; }
  // The reference is valid until ReplicaClients::on_state_replaced().
  [[nodiscard]] keyspace::Keyspace& keyspace() { return *keyspace_; }
  [[nodiscard]] const keyspace::Keyspace& keyspace() const { return *keyspace_; }
  [[nodiscard]] LogIndex applied() const { return applied_; }
  [[nodiscard]] Term applied_term() const { return applied_term_; }
  [[nodiscard]] const LeaseClock& lease_clock() const { return lease_clock_; }
  [[nodiscard]] const ReplicaCounters& counters() const { return counters_; }
  [[nodiscard]] uint64_t feature_level() const { return feature_level_; }
  [[nodiscard]] size_t writes_pending() const { return writes_.size(); }
  // Returns true if this follower is behind the index that the leader had applied a second ago.
  [[nodiscard]] bool is_lagging(Instant now) const;
  // Returns true if this server was removed from the cluster while running. It then refuses all requests.
  [[nodiscard]] bool is_removed() const { return removed_; }
  // Returns true while a snapshot from a peer is being loaded.
  [[nodiscard]] bool is_installing() const { return install_.has_value(); }

 private:
  struct PendingWrite {
    Ticket ticket = 0;
    SharedBytes command;
    Instant deadline;
    WriteLane lane = WriteLane::kWrite;
    Term term;            // the term in which the write was proposed or forwarded; zero while it is queued
    uint64_t number = 0;  // the forwarding sequence number, or zero
  };
  struct WaitingRead {
    Ticket ticket = 0;
    Instant deadline;
    bool is_here = false;  // from read_local(): falls back to the local state at the deadline
  };
  // A batch of leases to renew or query, which gets one response.
  struct KeepAlives {
    // A local request has a ticket and a deadline. A request from a peer has `from`, `boot` and `id`.
    Ticket ticket = 0;
    Instant deadline = kNever;
    NodeId from;
    Boot boot;
    uint64_t id = 0;

    bool renews = true;  // false to only query the remaining time
    std::vector<LeaseId> leases;
    std::vector<int64_t> ttl_ms;  // the result for each lease, filled in by the leader
  };
  // The requests that one read-index round confirms.
  struct Round {
    std::vector<WaitingRead> reads;
    std::vector<KeepAlives> keep_alives;
  };
  // Keep-alives for leases that were not found, perhaps because this server had not yet applied the grant. They are
  // checked again, in the same term, once the round's read index is applied.
  struct UnknownLeases {
    Term term;
    std::vector<KeepAlives> keep_alives;
  };
  struct ForwardedKeepAlives {
    std::vector<KeepAlives> keep_alives;
    Term term;
    Instant deadline;
  };
  // The next sequence number that the leader expects from a follower.
  struct ForwardSource {
    Boot boot;
    uint64_t next = 1;
  };

  void on(Instant now, const Persisted& result);
  void on(Instant now, const SnapshotContentTaken& result);
  void on(Instant now, const SnapshotStored& result);
  void on(Instant now, const SnapshotNotStored& result);
  void on(Instant now, ChunkRead& result);
  void on(Instant now, const ChunkStored& result);
  void on(Instant now, StateLoaded& result);
  void on(Instant now, const SpaceChanged& result);

  void step(Instant now, const raft::Input& input);
  void take_output(Instant now);
  [[nodiscard]] wal::Batch batch_of(const raft::Write& write, Instant now);
  void apply_committed(Instant now);
  void expect_committed(LogIndex commit) const;
  void finish_entry(Instant now, const Entry& entry);
  // Whether this server is still a member, by what is applied.
  void look_at_membership();
  void resolve(const keyspace::Reply& reply);
  void on_term_passed(Term term);
  void take_settings(Instant now);
  void lead_leases(Instant now);
  void walk_leases(Instant now);
  void follow_leases();
  // It leads, and every lease there is has its deadline: keep-alives may be acknowledged and leases ended.
  [[nodiscard]] bool keeps_leases() const { return lease_clock_.is_leading() && !lease_walk_; }

  void store_chunk(const raft::ChunkToStore& chunk);
  void send_chunk(const raft::Message& message);
  [[nodiscard]] uint64_t snapshot_due_bytes() const;
  void begin_snapshot(Instant now);
  void read_snapshot();

  void mark_commit(Instant now);
  void flush_writes(Instant now);
  void propose(Instant now, WriteLane lane);
  [[nodiscard]] std::optional<size_t> propose_batch(Instant now, WriteLane lane, size_t count);
  void forward(Instant now, WriteLane lane);
  // Why the leader takes no more of this lane now.
  [[nodiscard]] std::optional<RequestRefusal> refusal_of(Instant now, WriteLane lane, size_t bytes) const;
  void refuse_waiting(WriteLane lane, size_t count, RequestRefusal refusal);
  void note_proposed(Instant now, size_t bytes);
  void resend(Instant now, uint64_t from);
  void send_forwarded(Instant now, uint64_t from);
  void await_forwarded(Instant now);
  void send_forward(uint64_t first, const std::vector<ByteView>& commands);
  void forget(uint64_t request);
  void flush_round(Instant now);
  void forward_keep_alives(Instant now);
  void expire_leases(Instant now);
  [[nodiscard]] bool propose_end(Instant now, const keyspace::CommandHeader& header, ByteView body);
  void end_lingering(Instant now, std::vector<LeaseId>& due);
  void checkpoint_leases(Instant now);
  // Nothing: erases it.
  [[nodiscard]] bool propose_remaining(Instant now, LeaseId lease, std::optional<int64_t> remaining_ms);
  void on_round(Instant now, const raft::ReadResult& result);
  void retry_rounds(Instant now);
  void look_again(Instant now);
  // Sets what each has; false: of one it may not be said yet.
  [[nodiscard]] bool look_up(Instant now, KeepAlives& asked);
  void tell(const KeepAlives& asked, std::span<const int64_t> ttl_ms);
  [[nodiscard]] static size_t lease_count(const std::vector<KeepAlives>& asked);
  // Another server asks again by itself.
  void put_off(Instant now, KeepAlives asked);
  [[nodiscard]] bool admit_read(Ticket ticket);
  void release_reads();
  void give_up_reads(Instant now, const std::vector<WaitingRead>& late);
  // Those whose place is reached.
  template <class Place>
  void release_from(std::multimap<Place, WaitingRead>& waiting, Place reached, uint32_t& count);
  void compact_history(Instant now);
  void expire_requests(Instant now);
  void expire_writes(Instant now);
  void expire_rounds(Instant now);
  void ask_of_leases(Instant now, Ticket ticket, std::vector<LeaseId> leases, bool renews);
  int64_t time_of(Instant now, LeaseId lease, bool renews);

  void on(Instant now, NodeId from, const Forward& frame);
  void on(Instant now, NodeId from, const ForwardReply& frame);
  void on(Instant now, NodeId from, const KeepAlive& frame);
  void on(Instant now, NodeId from, const KeepAliveReply& frame);
  void on(Instant now, NodeId from, const StateDigest& frame);
  void on(Instant now, NodeId from, const FeatureQuery& frame);
  void on(Instant now, NodeId from, const Features& frame);
  void on(Instant now, NodeId from, const AppliedUpTo& frame);
  void on(Instant now, NodeId from, const Standing& frame);

  // administration.cc
  struct PendingChange {
    enum class State : uint8_t {
      kWaiting,    // waiting for a leader or for the previous change
      kForwarded,  // sent to the leader of `term` under `id`
      kProposed,   // appended to the log at `index` in `term`
      kCarried,    // the joint configuration is applied; the next configuration completes the change
    };
    MemberChange change;
    Instant deadline;
    State state = State::kWaiting;
    // A local request has a ticket. A request from a peer has `from`, `boot` and `id` instead.
    Ticket ticket = 0;
    NodeId from;
    Boot boot;
    uint64_t id = 0;
    Term term;
    LogIndex index;
    Instant retry_at = kNever;
  };
  // The latest change that a follower forwarded to this leader, and the reply to it.
  struct ChangeSource {
    Boot boot;
    uint64_t id = 0;
    std::string reply;
  };
  void on(Instant now, NodeId from, const ChangeRequest& frame);
  void on(Instant now, NodeId from, const ChangeReply& frame);
  void flush_changes(Instant now);
  void send_change(Instant now, PendingChange& change);
  [[nodiscard]] ChangeRefusal target_of(Instant now, const MemberChange& change, Membership& target) const;
  [[nodiscard]] bool is_safe_without(Instant now, const Membership& target) const;
  [[nodiscard]] ChangeRefusal propose_change(Instant now, PendingChange& change);
  void follow_changes(const Entry& entry);
  void abandon_changes();
  void end_change(const PendingChange& change, ChangeRefusal refusal);
  void lose_change(const PendingChange& change);
  [[nodiscard]] Instant next_change_deadline() const;

  // features.cc
  void raise_feature_level(Instant now);
  [[nodiscard]] Instant next_features_deadline() const;

  void send_to_others(env::Lane lane, const std::string& frame);
  void tell_digest();
  void tell_applied(Instant now);
  // standing.cc: who should lead, and who not while another can.
  void set_standing(Instant now, const Standing& standing);
  void tell_standing(Instant now);
  [[nodiscard]] Instant next_standing_deadline() const;
  [[nodiscard]] bool knows_willing() const;
  void hand_over(Instant now);
  void plan_hand_over(Instant now);
  [[nodiscard]] bool tells_applied() const { return leads() && applied_term_ == raft_.term(); }
  void take_verdict(DigestComparison::Verdict verdict, LogIndex index);

  [[nodiscard]] bool leads() const { return raft_.role() == raft::Role::kLeader; }

  ReplicaOptions options_;
  ReplicaWorld& world_;
  ReplicaClients* clients_ = nullptr;
  std::unique_ptr<keyspace::Keyspace> keyspace_;
  raft::Raft raft_;
  raft::Output output_;
  LeaseClock lease_clock_;
  LeaseCheckpoints lease_checkpoints_;
  ReplicaCounters counters_;

  // A message that must not be sent until a write is durable.
  struct Held {
    WriteSequence after;
    NodeId to;
    env::Lane lane;
    std::string frame;
  };
  std::deque<Held> held_;

  // Applying.
  LogIndex applied_;
  Term applied_term_;      // of the newest entry applied
  bool applying_ = false;  // the keyspace is in the middle of entry applied_ + 1
  LogIndex commit_written_;
  Instant commit_written_at_{};
  Instant commit_unwritten_since_ = kNever;  // something is committed that no mark on the disk says
  WriteSequence last_write_;

  // After a start: read_here().
  LogIndex commit_found_;  // by the mark on the disk
  Instant catch_up_until_{};
  bool has_caught_up_ = false;

  // A snapshot of the local state that is being written.
  struct Taking {
    SnapshotMark mark;
    std::unique_ptr<keyspace::SnapshotReader> reader;  // null once everything has been read
    size_t pending = 0;                                // bytes queued for the disk
  };
  std::optional<Taking> taking_;
  uint64_t applied_bytes_ = 0;     // of commands since the last snapshot was begun
  Instant snapshot_not_before_{};  // after one that found no space
  bool retake_snapshot_ = false;   // the last one's file is no good any more
  Instant retaken_at_{};           // when that was last the reason
  // A snapshot from a peer, which is loaded once write `after` is durable.
  struct Install {
    SnapshotMark mark;
    WriteSequence after;
    bool loading = false;
  };
  std::optional<Install> install_;
  // Chunks whose bytes are being read.
  std::map<uint64_t, raft::Message> chunks_;
  uint64_t last_chunk_ = 0;

  // Writes by request number, which is their order.
  Numbered<PendingWrite> writes_;
  uint64_t last_request_ = 0;
  size_t write_bytes_ = 0;
  std::array<std::deque<uint64_t>, kWriteLanes> waiting_;  // requests that wait for a leader, ascending
  Backlog backlog_;                                        // as leader
  // Forwarding in the term it was begun in.
  Term forward_term_;
  uint64_t forward_next_ = 1;
  Numbered<uint64_t> forwarded_;  // number -> request, not met yet
  uint64_t resent_before_ = 0;    // forward_next_ when something was sent again
  Instant forward_retry_at_ = kNever;
  uint64_t forward_retry_before_ = 0;        // numbers below it were sent when that time was set
  std::map<NodeId, ForwardSource> sources_;  // as leader, in this term
  Term sources_term_;

  bool dirty_ = false;       // requests came since the last flush(), or were left over by it
  bool was_member_ = false;  // in this life, by what is applied
  bool removed_ = false;
  bool disk_full_ = false;  // the log finds no space for another segment
  Standing standing_;       // of this server, as the others are told
  Instant standing_told_at_{};
  std::map<NodeId, bool> willing_;  // to lead, as others said on links that stand
  Instant hand_over_at_ = kNever;   // of a leader that is not willing
  int hand_overs_ = 0;              // tries, and terms begun unwilling, since it was willing
  NodeId handed_to_;                // the newest it was offered to, or itself
  bool clock_lease_reads_ = false;  // the cluster's setting, as applied

  // Reads and keep-alives.
  std::vector<WaitingRead> new_reads_;
  std::vector<KeepAlives> new_keep_alives_;
  // Those that found no leader, or lost it: asked again at retry_rounds_at_. New ones do not wait for them.
  std::vector<WaitingRead> failed_reads_;
  std::vector<KeepAlives> failed_keep_alives_;
  std::map<uint64_t, Round> rounds_;  // by raft's context
  uint64_t last_round_ = 0;
  std::multimap<LogIndex, WaitingRead> confirmed_reads_;  // wait for the state to reach the index
  std::multimap<Revision, WaitingRead> revision_reads_;   // wait for the state to reach the revision
  std::multimap<LogIndex, UnknownLeases> unknown_leases_;
  std::map<uint64_t, ForwardedKeepAlives> forwarded_keep_alives_;
  uint64_t last_keep_alive_frame_ = 0;
  size_t reads_pending_ = 0;
  size_t keep_alives_pending_ = 0;
  Instant retry_rounds_at_ = kNever;
  Instant requests_checked_at_{};

  // Changes of membership, in the order they came. Few.
  std::list<PendingChange> changes_;
  uint64_t last_change_ = 0;
  std::map<NodeId, ChangeSource> change_sources_;  // as leader, in this term
  Term change_sources_term_;

  DigestComparison digests_;

  FollowerLag lag_;
  Instant applied_told_at_{};  // as leader

  uint64_t feature_level_ = 1;  // the cluster's, as applied
  // As leader, in this term: the levels of those who told theirs.
  std::map<NodeId, uint64_t> features_;
  Term features_term_;
  Instant features_asked_at_ = Instant::min();

  keyspace::HistoryBudget history_;
  Instant history_checked_at_{};

  // A new leader gives every lease its deadline in slices; the last one that has it.
  std::optional<LeaseId> lease_walk_;
  // Leases that are due and wait for one more turn of input (rule 2).
  bool expiry_armed_ = false;
  Instant expiry_not_before_{};  // after a proposal of ends that was not taken
  std::vector<LeaseId> due_;
};

}  // namespace conclave::node
