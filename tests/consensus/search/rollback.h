// Follows the one rollback that a run may have, and holds it against what docs/internals/raft.md says. A rollback must
// be noticed if a peer that knows of it answers in time. Otherwise it may fall under one of the stated limits, and the
// run then ends, because nothing is promised afterwards:
//   - A peer has not answered, although the server has waited, or has heard all other voters on its old disk.
//   - A peer may have forgotten, because it has restarted or has removed the server since the first lost write.
//   - The server has lost entries that it wrote as the leader, and had not yet told anybody that it had stored them.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <vector>

#include "raft/testing/cluster.h"

namespace conclave::search {

class Rollback {
 public:
  // Call this when the server is down, just before its saved disk, which lacks `lost_writes` writes, is put back.
  void begin(raft::Cluster& cluster, uint64_t id, size_t lost_writes);
  void on_crash(uint64_t id);
  // Call these around each step of any server.
  void before_step(raft::Cluster& cluster, const raft::Raft& raft, const raft::Input& input);
  void after_step(raft::Cluster& cluster, const raft::Raft& raft);

  enum class Stage : uint8_t {
    kNone,
    kUndecided,
    kDecided,     // It was noticed, or must be harmless.
    kExcused,     // It falls under a limit.
    kOverlooked,  // It should have been noticed.
  };
  [[nodiscard]] Stage stage() const { return stage_; }
  [[nodiscard]] uint64_t server() const { return server_; }
  [[nodiscard]] bool is_known_to_a_peer() const { return !informed_.empty(); }
  [[nodiscard]] bool has_lost_vote() const { return has_lost_vote_; }
  [[nodiscard]] int starts() const { return starts_; }
  [[nodiscard]] size_t answers() const { return answered_.size(); }

 private:
  // For each peer, how often it may have forgotten its watermarks of one server.
  using Lapses = std::array<uint64_t, 8>;
  struct InformedPeer {
    uint64_t lapses = 0;
    DurableWatermark watermark;
  };

  [[nodiscard]] Stage judge_unnoticed(raft::Cluster& cluster);

  std::map<uint64_t, Lapses> lapses_;                         // by the server that is forgotten
  std::map<uint64_t, std::vector<Lapses>> lapses_at_writes_;  // by the server that finished the write
  std::vector<NodeId> peers_before_step_;

  Stage stage_ = Stage::kNone;
  uint64_t server_ = 0;
  Lapses lapses_at_first_lost_write_{};
  bool has_lost_vote_ = false;
  bool has_lost_own_entries_ = false;
  std::map<uint64_t, InformedPeer> informed_;  // the peers whose watermarks exceed the old disk
  std::set<uint64_t> answered_;                // in the server's present boot
  Instant started_at_;
  int starts_ = 0;  // since the rollback
};

}  // namespace conclave::search
