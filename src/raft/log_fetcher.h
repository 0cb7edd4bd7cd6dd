// Fetches entries from peers that need not be the leader, either to repair a hole in the log or to catch up before an
// election. It also serves such requests. docs/internals/raft.md gives the safety arguments.
#pragma once

#include <cstddef>
#include <cstdint>

#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/step_context.h"

namespace conclave::raft {

class Election;
class Follower;
class SnapshotTransfer;

// The state of the fetch in progress.
struct LogFetch {
  enum class Kind : uint8_t { kNone, kRepair, kCatchUp, kAwaitDurable };
  Kind kind = Kind::kNone;
  uint64_t id = 0;
  NodeId peer;
  Position target;  // for kCatchUp: the last log position that the peer reported
  Position prev;
  Position position_after_gap;  // for kRepair: the first known position after the hole
  Instant retry_at = kNever;
  uint32_t attempts = 0;
};

class LogFetcher {
 public:
  LogFetcher(const StepContext& context, const PersistentState& state, PeerSet& peers, Election& election,
             Follower& follower, SnapshotTransfer& snapshots);

  [[nodiscard]] const LogFetch& fetch() const { return fetch_; }
  [[nodiscard]] bool is_catching_up() const {
    return fetch_.kind == LogFetch::Kind::kCatchUp || fetch_.kind == LogFetch::Kind::kAwaitDurable;
  }

  void tick();
  void on_write_done();
  void handle(const Header& header, const FetchRequest& request);
  void handle(const Header& header, const FetchReply& reply);

  // Requests the entries of the first gap from the next peer in turn. Any peer that has the position after the gap can
  // serve them, because its log has the same prefix (Log Matching).
  void start_repair();
  void postpone_repair();

  // Records that a peer rejected a vote because its log, which ends at `last`, is ahead.
  void consider_catch_up_source(NodeId peer, Position last);
  void clear_catch_up_source();
  // Fetches the log of a peer that is ahead, after a pre-vote failed only because this log is behind.
  //
  // Overwriting local entries with the peer's is safe. The term of the peer's last entry is not above this server's
  // term, and a quorum has moved to that term. A conflicting local entry therefore was not committed, and its leader
  // can no longer find a quorum to commit it.
  void start_catch_up();
  // Requests more entries, or campaigns if the target has been reached.
  void continue_catch_up();

  // Gives the peer more time while it is sending a snapshot.
  void extend_deadline();
  void stop();

 private:
  void send_request();

  const StepContext& context_;
  const PersistentState& state_;
  PeerSet& peers_;
  Election& election_;
  Follower& follower_;
  SnapshotTransfer& snapshots_;
  const Options& options_;
  const Log& log_;
  const Vote& vote_;

  LogFetch fetch_;
  uint64_t last_request_id_ = 0;
  size_t next_repair_peer_ = 0;
};

}  // namespace conclave::raft
