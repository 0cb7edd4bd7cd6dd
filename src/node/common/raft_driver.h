// Owns the Raft state machine and carries out its output: it turns writes into disk jobs, and sends messages once the
// writes that they depend on are durable. It also decides whether the leader can accept more proposals.
#pragma once

#include <cstddef>
#include <deque>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "node/common/backlog.h"
#include "node/common/member_status.h"
#include "node/common/replica_context.h"
#include "wal/batch.h"

namespace conclave::node {

class RaftDriver {
 public:
  // Receives the parts of Raft's output that concern other components. Callbacks must not call step().
  class Listener {
   public:
    virtual ~Listener() = default;
    // `output` has a chunk to store or a complete snapshot to install.
    virtual void on_snapshot_received(const raft::Output& output) = 0;
    // `message` is a SnapshotChunk whose bytes must be read from disk before it is sent.
    virtual void on_chunk_needed(const raft::Message& message) = 0;
    virtual void on_read_result(Instant now, const raft::ReadResult& result) = 0;
    virtual void on_role_changed(Instant now) = 0;
  };

  RaftDriver(ReplicaContext& context, RecoveredState&& recovered, Listener& listener);

  [[nodiscard]] const raft::Raft& raft() const { return raft_; }
  // Returns the output of the latest step.
  [[nodiscard]] const raft::Output& output() const { return output_; }
  [[nodiscard]] bool is_leader() const { return raft_.role() == raft::Role::kLeader; }
  // `member` may be this server.
  [[nodiscard]] MemberStatus status_of(Instant now, NodeId member) const {
    return member_status(now, raft_, member, condition_of(member));
  }
  // Returns what the member has last announced. Until then it is taken to be healthy.
  [[nodiscard]] MemberCondition condition_of(NodeId member) const;
  [[nodiscard]] bool has_announced(NodeId member) const { return conditions_.contains(member); }
  // Returns whether this log is full, or so many others that no majority has space. Other writes would then use up the
  // room that releases and deletions need.
  [[nodiscard]] bool takes_only_releases() const;
  // Returns since when writes have been waiting for the disk without any of them ending, or kNever.
  [[nodiscard]] Instant disk_silent_since() const { return disk_silent_since_; }
  [[nodiscard]] Instant next_deadline() const;

  void step(Instant now, const raft::Input& input);
  void on_message(Instant now, NodeId from, ByteView frame);
  void on(Instant now, const WritePersisted& result);
  raft::Refusal transfer(Instant now, NodeId to);
  // Writes the commit index by itself if no other write has carried it for a while.
  void persist_commit_index(Instant now);
  void broadcast(env::Lane lane, const std::string& frame);
  // Records a member's announcement, or forgets it.
  void set_condition(Instant now, NodeId member, std::optional<MemberCondition> condition);

  // Returns the reason why the leader cannot accept `bytes` more in this lane, if any. Unapplied proposals may use
  // three quarters of raft.uncommitted_bytes_max and may be up to half a request timeout old, since requests queued
  // behind them would time out anyway. WriteLane::kRelease may use the whole of both limits. Large writes are also
  // refused while this server's own disk is far behind, since a quorum of faster followers would leave it ever further.
  [[nodiscard]] std::optional<RequestRefusal> check_admission(Instant now, WriteLane lane, size_t bytes) const;
  // Proposes commands and, if Raft accepts them, counts them in the backlog until record_applied().
  raft::Refusal propose_commands(Instant now, std::span<const SharedBytes> commands);
  [[nodiscard]] bool propose_command(Instant now, const SharedBytes& command) {
    return propose_commands(now, {&command, 1}) == raft::Refusal::kNone;
  }
  void record_applied(const Entry& entry) { backlog_.record_applied(entry.term, entry.index, entry.payload.size()); }

 private:
  // A message that must not be sent until a write is durable.
  struct DeferredMessage {
    WriteSequence after;
    NodeId to;
    env::Lane lane;
    std::string frame;
  };

  [[nodiscard]] bool is_log_full() const { return condition_of(options_.raft.self).storage == StorageState::kLogFull; }
  void process_output(Instant now);
  wal::Batch make_batch(const raft::Write& write, Instant now);

  ReplicaContext& context_;
  const ReplicaOptions& options_;
  ReplicaHost& host_;

  Listener& listener_;
  raft::Raft raft_;
  raft::Output output_;
  Instant latest_time_ = Instant::min();  // Raft's time must not go back
  std::deque<DeferredMessage> deferred_messages_;
  WriteSequence last_write_;
  std::deque<std::pair<WriteSequence, size_t>> unsynced_writes_;  // with the bytes of their entries
  size_t unsynced_bytes_ = 0;
  Instant disk_silent_since_ = kNever;
  Backlog backlog_;
  std::map<NodeId, MemberCondition> conditions_;  // of this server and of the connected peers

  LogIndex last_written_commit_index_;
  Instant commit_written_at_{};
  Instant commit_unwritten_since_ = kNever;  // since when the commit index has been ahead of the one on disk
};

}  // namespace conclave::node
