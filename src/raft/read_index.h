// Linearizable reads without log entries (dissertation 6.4). The leader records its commit index and then confirms
// its leadership with a heartbeat round that starts after the read arrived. Followers forward reads to the leader.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "base/ring.h"
#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/step_context.h"

namespace conclave::raft {

class Election;
class Replicator;

class ReadIndex {
 public:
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
    Instant deadline;
  };

  ReadIndex(const StepContext& context, const PersistentState& state, PeerSet& peers, const Election& election,
            Replicator& replicator);

  [[nodiscard]] const Ring<PendingRead>& pending_reads() const { return pending_reads_; }
  [[nodiscard]] const std::vector<ForwardedRead>& forwarded_reads() const { return forwarded_reads_; }
  [[nodiscard]] Instant next_deadline() const {
    Instant deadline = kNever;
    for (const ForwardedRead& read : forwarded_reads_) deadline = std::min(deadline, read.deadline);
    return deadline;
  }

  void on(const Read& input);
  void handle(const Header& header, const ReadRequest& request);
  void handle(const Header& header, const ReadReply& reply);
  void on_commit();
  // Completes the reads whose heartbeat round a quorum has acknowledged.
  void finish_reads();
  void fail_reads(Refusal refusal);
  void fail_forwarded_reads();
  void expire_forwarded_reads();

  void on(const ClockLeaseSetting& input);
  void start_term() { clock_lease_forfeited_ = false; }
  // Gives up the clock lease for the rest of the term.
  void forfeit_clock_lease() { clock_lease_forfeited_ = true; }
  [[nodiscard]] bool uses_clock_lease() const { return clock_lease_enabled_ && !clock_lease_forfeited_; }
  // Returns the end of the clock lease (dissertation 6.4.1), or Instant::min() if there is none. A quorum has promised
  // not to vote for one election timeout. The lease counts from the start of the heartbeat round, which precedes the
  // promises, and is shortened to allow for both clocks drifting in opposite directions.
  [[nodiscard]] Instant clock_lease_expiry() const;

 private:
  void add_read(PendingRead read);
  // Starts one heartbeat round for all waiting reads.
  void start_read_round();

  const StepContext& context_;
  const PersistentState& state_;
  PeerSet& peers_;
  const Election& election_;
  Replicator& replicator_;
  const Options& options_;
  const Vote& vote_;

  Ring<PendingRead> pending_reads_;  // empty unless this server is the leader
  std::vector<ForwardedRead> forwarded_reads_;
  ReadId last_read_id_;
  bool clock_lease_enabled_ = false;
  bool clock_lease_forfeited_ = false;
};

}  // namespace conclave::raft
