// Offline disaster recovery after the permanent loss of a quorum. Reads the surviving data directories, reports which
// is the most advanced and what it may lack, and creates the directories of a new cluster from it (rebuild_cluster.h).
// The old directories are not modified.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "base/entry.h"
#include "base/error.h"
#include "base/membership.h"
#include "server/data/identity.h"
#include "server/recovery/rebuild_cluster.h"
#include "wal/segment_size.h"

namespace conclave::server {

// Describes the data directory of a stopped server.
struct Survivor {
  std::string directory;
  Identity identity;
  uint64_t generation = 0;  // zero if unknown
  StateCertainty certainty = StateCertainty::kEmpty;
  Incarnation incarnation;
  Term term;               // the highest term that the server has seen
  Position last;           // the last entry of the log
  LogIndex last_readable;  // the end of the readable prefix; below last.index if entries are damaged
  Term last_readable_term;
  LogIndex commit;            // a lower bound on the commit index
  Membership membership;      // the latest configuration in the log
  int64_t revision = 0;       // that a recovery would begin from
  bool has_caught_up = true;  // since it got the directory (data/catch_up_mark.h)
  std::string log_problem;    // if set, the state is that of a snapshot alone
  std::string start_problem;  // if set, no server starts on the directory by itself
  // A diverged state may be wrong, so it is used only as a last resort.
  [[nodiscard]] bool has_diverged() const { return identity.diverged_at.value() != 0; }
};
// Fails with kLocked if the server is running, kNotFound if this is no data directory, or kMalformed, kUnreadable or
// kIo.
[[nodiscard]] Result<Survivor> inspect_survivor(const std::string& directory);
// Returns whether this is the data directory of a server that has no replica, as after the loss of its disk.
[[nodiscard]] bool holds_nothing(const std::string& directory);

// Returns what the operator should know before a cluster is made from this directory, as sentences.
[[nodiscard]] std::vector<std::string> warnings_about(const Survivor& survivor);

struct RecoveryPlan {
  std::vector<Survivor> survivors;  // the most advanced first
  size_t members = 0;               // the number of voters in the latest known configuration
  size_t surviving_voters = 0;      // how many of those voters have an intact directory
  // True if a quorum survived, so the most advanced directory has every acknowledged write. Otherwise, entries after
  // `survivors.front().last_readable` may be lost.
  bool complete = false;
};
// Fails with kInvalidArgument if the list is empty or mixes clusters.
[[nodiscard]] Result<RecoveryPlan> plan_recovery(std::vector<Survivor> survivors);

struct RecoverOptions {
  std::string from;   // a survivor's directory
  std::string data;   // the new directory, which must be missing or empty
  std::string name;   // the name of the server that will use the new directory
  std::string join;   // the new cluster's --join list, identical on all servers
  int64_t above = 0;  // for a clock that cannot be used (formation/first_revision.h), identical on all servers
  std::function<void(const std::string&)> warn;  // gets the warnings_about() the source; may be null
  uint64_t segment_bytes = wal::kSegmentBytesDefault;
};
// Creates the data directory of one server of the new cluster. Use the same survivor for every server, so that all get
// the same state and cluster id.
[[nodiscard]] Result<RebuiltCluster> recover(const RecoverOptions& options);

}  // namespace conclave::server
