// The pending reads and keep-alives. Both need a read-index round, which proves that the response is not stale. All
// requests from one turn share one round.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "node/common/applied_state.h"
#include "node/common/raft_driver.h"
#include "node/common/replica_context.h"
#include "node/leases/lease_manager.h"
#include "node/settings/cluster_settings.h"

namespace conclave::node {

class ReadQueue {
 public:
  ReadQueue(ReplicaContext& context, RaftDriver& driver, const AppliedState& state, const ClusterSettings& settings,
            LeaseManager& leases);

  [[nodiscard]] bool empty() const { return pending_read_count_ + pending_keep_alive_count_ == 0; }
  [[nodiscard]] bool has_caught_up() const { return has_caught_up_; }
  [[nodiscard]] Instant next_deadline() const { return retry_at_; }

  // See the corresponding functions of Replica.
  void start(Instant now);
  void read(Instant now, RequestId request_id);
  void read_local(Instant now, RequestId request_id);
  void read_at_least(Instant now, RequestId request_id, Revision revision);
  void add_lease_request(Instant now, RequestId request_id, std::vector<LeaseId> leases, bool is_renewal);

  void on(Instant now, NodeId from, const KeepAlive& frame);
  void on(Instant now, NodeId from, const KeepAliveReply& frame);
  void on_read_result(Instant now, const raft::ReadResult& result);
  void on_role_changed(Instant now);
  // Retries the failed requests at `time` or earlier.
  void schedule_retry(Instant time) { retry_at_ = std::min(retry_at_, time); }

  // Starts one read-index round for all reads and keep-alives of this turn. A keep-alive extends its lease now, but is
  // acknowledged only after the round has confirmed this server's leadership.
  void flush(Instant now);
  // Looks again for the leases that keep-alives did not find. Another server may have acknowledged a grant before this
  // server applied it. Once the read index is applied, every grant that preceded the keep-alive is visible.
  void recheck_unknown_leases(Instant now);
  void serve_ready_reads();
  // For a server that gets no further entries. Local reads go on, and fall back on what it has.
  void refuse_reads_that_need_entries();
  void expire(Instant now);

 private:
  struct WaitingRead {
    RequestId request_id = 0;
    Instant deadline;
    bool is_local = false;  // from read_local(): falls back to the local state at the deadline
  };
  // A batch of leases to renew or query, which gets one response.
  struct LeaseRequest {
    // A local request has `request_id` and a deadline. A request from a peer has `from`, `boot` and `id`.
    RequestId request_id = 0;
    Instant deadline = kNever;
    NodeId from;
    BootNumber boot;
    uint64_t id = 0;

    bool is_renewal = true;  // false to only query the remaining time
    std::vector<LeaseId> leases;
    std::vector<int64_t> ttl_ms;  // the result for each lease, filled in by the leader
    bool has_timed_out = false;   // a forwarded request then only keeps its place in the frame
  };
  // The requests that one read-index round confirms.
  struct ReadIndexRound {
    std::vector<WaitingRead> reads;
    std::vector<LeaseRequest> keep_alives;
  };
  // Keep-alives for leases that were not found, perhaps because this server had not yet applied the grant. They are
  // checked again, in the same term, once the round's read index is applied.
  struct UnknownLeaseRequest {
    Term term;
    std::vector<LeaseRequest> keep_alives;
  };
  struct ForwardedKeepAlives {
    std::vector<LeaseRequest> keep_alives;
    Term term;
    std::string frame;
    Duration pause{};  // before the next repeat
    Instant sent_at;
  };

  bool admit_read(RequestId request_id);
  template <class Key>
  void serve_up_to(std::multimap<Key, WaitingRead>& waiting, Key reached, uint32_t& count);
  void time_out_reads(Instant now, const std::vector<WaitingRead>& late);
  void requeue_failed(Instant now);
  [[nodiscard]] bool holds_back_keep_alives(Instant now) const;
  // Forwards the new keep-alives to the leader in as few frames as possible.
  void forward_keep_alives(Instant now);
  void send_to_leader(Instant now, ForwardedKeepAlives& forwarded);
  // Repeats the frames that have had no reply, and returns their requests that have just timed out.
  std::vector<LeaseRequest> follow_up_forwarded(Instant now);
  // Renews or queries each lease and stores the results. Returns false if a renewal cannot be acknowledged yet.
  bool renew_or_query_leases(Instant now, LeaseRequest& request);
  void respond(const LeaseRequest& request, std::span<const int64_t> ttl_ms);
  // Queues a local request for a retry. A peer's request is rejected, and the peer retries it.
  void retry_later(Instant now, LeaseRequest request);
  static size_t lease_count(const std::vector<LeaseRequest>& request);

  ReplicaContext& context_;
  RaftDriver& driver_;
  const AppliedState& state_;
  const ClusterSettings& settings_;
  LeaseManager& lease_manager_;
  const ReplicaOptions& options_;
  ReplicaHost& host_;
  const raft::Raft& raft_;

  LogIndex recovered_commit_;
  Instant catch_up_deadline_{};
  bool has_caught_up_ = false;

  size_t pending_read_count_ = 0;
  size_t pending_keep_alive_count_ = 0;
  std::vector<WaitingRead> new_reads_;
  std::vector<LeaseRequest> new_keep_alives_;
  // Requests that failed for lack of a leader. They are kept apart so that they do not delay new requests.
  std::vector<WaitingRead> failed_reads_;
  std::vector<LeaseRequest> failed_keep_alives_;
  Instant retry_at_ = kNever;

  std::map<uint64_t, ReadIndexRound> rounds_;  // keyed by raft::Read::context
  uint64_t last_round_id_ = 0;
  std::multimap<LogIndex, WaitingRead> confirmed_reads_;          // waiting for an index to be applied
  std::multimap<Revision, WaitingRead> reads_awaiting_revision_;  // waiting for a revision to be applied
  std::multimap<LogIndex, UnknownLeaseRequest> unknown_lease_requests_;
  std::map<uint64_t, ForwardedKeepAlives> forwarded_keep_alives_;
  uint64_t last_frame_id_ = 0;
  Instant keep_alives_forwarded_at_ = Instant::min();
};

}  // namespace conclave::node
