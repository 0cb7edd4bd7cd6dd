// Sends and receives snapshots in chunks (dissertation 5.1). The driver reads and stores the bytes.
#pragma once

#include <cstdint>

#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/step_context.h"

namespace conclave::raft {

class Election;
class Follower;
class LogFetcher;
class Replicator;

class SnapshotTransfer {
 public:
  SnapshotTransfer(const StepContext& context, PersistentState& state, PeerSet& peers, Election& election,
                   Replicator& replicator, Follower& follower, LogFetcher& fetcher);

  // Sends the next chunk. Only one chunk is in flight, so that bulk data does not delay commits. A transfer keeps its
  // snapshot while that file is retained, because restarting with every newer snapshot might never finish.
  void send_chunk(Peer& peer);
  // Sends a chunk to a peer that is fetching compacted entries.
  void send_requested_chunk(const Header& header, uint64_t fetch_id, const SnapshotMetadata& metadata, uint64_t offset);
  void handle(const Header& header, const SnapshotReply& reply);
  // If the previous snapshot is unreadable, switches its receivers to the newest snapshot. If the newest snapshot is
  // unreadable, the driver takes another.
  void on(const SnapshotUnreadable& input);

  void handle(const Header& header, const SnapshotChunk& chunk);
  void on(const ChunkStored& input);

 private:
  const StepContext& context_;
  PersistentState& state_;
  PeerSet& peers_;
  Election& election_;
  Replicator& replicator_;
  Follower& follower_;
  LogFetcher& fetcher_;
  const Log& log_;
  const Vote& vote_;
};

}  // namespace conclave::raft
