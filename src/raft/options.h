// The configuration of a Raft replica. Durations are measured on the server's own monotonic clock.
#pragma once

#include <cstdint>

#include "base/limits.h"
#include "base/time.h"
#include "base/types.h"

namespace conclave::raft {

struct Options {
  GroupId group;
  NodeId self;
  // Must never repeat, and should increase with every start, because peers ignore messages with a lower number than the
  // highest that they know. If it has not, Raft::boot_to_exceed() says so.
  BootNumber boot;
  // Seeds the randomized timeouts. It must differ between servers to avoid split votes.
  uint64_t seed = 0;

  // A tenth of the election timeout, so that several heartbeats can be lost without causing an election.
  Duration heartbeat_interval = std::chrono::milliseconds(100);
  // Each actual timeout is drawn at random from this on (dissertation 3.4, 9.3). An ElectionTimeoutSetting can raise
  // it. A lower setting only shortens Raft::leader_timeout(). It must be the same on all servers and across restarts,
  // because it bounds their promises not to vote.
  Duration election_timeout = std::chrono::milliseconds(1000);
  // A starting server that knows no leader campaigns within this time. That cannot disrupt an existing leader, whose
  // followers reject the pre-vote.
  Duration startup_campaign_delay_max = std::chrono::milliseconds(100);
  // A starting server that is the only voter waits this long before it leads. It must cover the time in which any other
  // member would call, because a disk from before the cluster grew looks just the same.
  Duration sole_voter_wait{};
  // A follower campaigns within this time after its link to the leader breaks. The value is large enough that two
  // followers rarely collide (an election takes a few milliseconds) and small enough for a failover within 150 ms.
  Duration link_broken_campaign_delay_max = std::chrono::milliseconds(40);
  // The largest tolerated error of a clock's rate, in parts per million.
  uint32_t clock_drift_ppm_max = 10000;

  // Limits on the entries in one message. A single entry is sent even if it exceeds the byte limit.
  size_t entries_per_message_max = kEntriesPerMessageMax;
  size_t bytes_per_message_max = size_t{256} << 10;
  // The limit on unacknowledged appends per peer. The default allows 8 MiB, which saturates a fast disk on a long link.
  size_t inflight_messages_max = 32;
  // Proposals are rejected while this many bytes are uncommitted.
  size_t uncommitted_bytes_max = size_t{64} << 20;
  // The limit on pending read-index requests. Each request represents a whole batch of client reads.
  size_t reads_pending_max = 1024;

  // A leader transfers leadership if its own write takes this long while a quorum of peers has stored the entries.
  Duration disk_stall_threshold = std::chrono::milliseconds(500);
  // The minimum time between leadership transfers caused by a stalled disk. The new leader also waits this long, so
  // leadership does not rotate among replicas that share one slow disk.
  Duration disk_stall_transfer_interval = std::chrono::seconds(10);
};

}  // namespace conclave::raft
