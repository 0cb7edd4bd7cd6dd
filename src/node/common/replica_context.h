// The interfaces, options and counters between a Replica and its host.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <string_view>

#include "env/network.h"
#include "keyspace/history_budget.h"
#include "keyspace/keyspace.h"
#include "node/common/features.h"
#include "node/common/frame.h"
#include "node/common/lease_clock.h"
#include "node/common/replica_types.h"
#include "node/common/write_window.h"
#include "node/storage/storage_jobs.h"
#include "raft/raft.h"

namespace conclave::node {

// The priority class of a write. Writes that free resources go first and are still accepted when others are refused, so
// that a full queue or disk does not block its own remedy.
enum class WriteLane : uint8_t {
  kRelease = 0,  // releases and completions (keyspace/commands/purpose.h)
  kWrite = 1,
  kBulk = 2,  // large writes, which small ones may overtake
};
inline constexpr size_t kWriteLaneCount = 3;

// The services that the host provides to a replica. Implementations must not call back into the replica.
class ReplicaHost {
 public:
  virtual ~ReplicaHost() = default;
  // Queues a disk job (storage.h). The host passes the results to Replica::on_storage() in order.
  virtual void store(StorageJob job) = 0;
  virtual void send(NodeId to, env::Lane lane, std::string frame) = 0;
  // Called if the state after entry `index` differs from the majority's, due to a memory fault or a bug. The host must
  // report this and exit, because its responses may be wrong.
  virtual void on_diverged(LogIndex index) = 0;
  // Called if the cluster's feature level (features.h) is too high for this build; `level` is zero if its record is
  // unreadable. The host must report this and exit, because it might misinterpret later entries.
  virtual void on_unsupported_feature_level(uint64_t level) = 0;
  // Reads the TLS files as a start would, and later calls Replica::on_tls_checked(). Returns false if there are none.
  [[nodiscard]] virtual bool begin_tls_check() { return false; }
  // Reads the clock again in the turn that began at `now`. The default suits a host whose turns take no time.
  [[nodiscard]] virtual Instant refresh_time(Instant now) { return now; }
};

// The callbacks through which a replica responds, mostly during flush(). A callback may call only these functions of
// the replica: write(), read(), read_local(), read_at_least(), keep_alive() and change_members().
class ReplicaClients {
 public:
  virtual ~ReplicaClients() = default;
  virtual void on_write_applied(RequestId request_id, const keyspace::Reply& reply) = 0;
  virtual void on_write_refused(RequestId request_id, RequestRefusal refusal) = 0;  // certainly not applied
  virtual void on_write_unknown(RequestId request_id) = 0;
  // Returns false once the write's caller has gone, for example after its own deadline. It still gets one result.
  [[nodiscard]] virtual bool is_awaited(RequestId /*request_id*/) { return true; }
  // The keyspace now includes every write acknowledged before the read arrived, or the requested revision.
  virtual void on_read_ready(RequestId request_id) = 0;
  virtual void on_read_refused(RequestId request_id, RequestRefusal refusal) = 0;
  // `ttl_ms` has one value per requested lease: the full TTL for keep_alive(), the remaining time for
  // lease_time_to_live(), or zero if the lease does not exist.
  virtual void on_keep_alive_done(RequestId request_id, std::span<const int64_t> ttl_ms) = 0;
  virtual void on_keep_alive_refused(RequestId request_id, RequestRefusal refusal) = 0;
  // The leader has applied the final, non-joint configuration of the change.
  virtual void on_change_done(RequestId request_id) = 0;
  virtual void on_change_refused(RequestId request_id, ChangeRefusal refusal) = 0;  // certainly not applied
  virtual void on_change_unknown(RequestId request_id) = 0;
  // Called after each command, once the reply and the watch events have been delivered.
  virtual void on_applied(const keyspace::Effects& effects) = 0;
  // Called before the keyspace is destroyed and replaced by a snapshot. Everything that refers to the keyspace, such as
  // watch streams and running reads, must end during this call.
  virtual void before_state_replaced() = 0;
  // Called once the new keyspace is in place. State derived from the old keyspace must be rebuilt.
  virtual void on_state_loaded() = 0;
  virtual void on_role_changed(const raft::Status& status) = 0;
};

struct ReplicaOptions {
  raft::Options raft;
  LeaseClock::Options leases;
  // Limits on pending requests, beyond which new requests are refused. WriteLane::kRelease may exceed the write limits
  // by a quarter, and WriteLane::kBulk leaves a quarter free. The leader also limits its backlog; see
  // RaftDriver::check_admission().
  size_t writes_pending_max = 65'536;
  size_t write_bytes_pending_max = size_t{64} << 20;
  // Limits the bytes in flight of WriteLane::kWrite, and separately of WriteLane::kBulk. Further writes wait.
  WriteWindow::Options write_window;
  // A client's command of at least this size is a bulk write.
  size_t bulk_write_bytes_min = size_t{16} << 10;
  size_t reads_pending_max = 65'536;
  size_t keep_alives_pending_max = 65'536;
  // Membership changes run one at a time, so a short queue is enough.
  size_t changes_pending_max = 16;
  // The default is the same as in etcd: 5 s plus two election timeouts.
  Duration request_timeout = std::chrono::seconds(7);
  // The leader is asked again about a forwarded request that has had no answer for this time.
  Duration forward_retry_interval = std::chrono::milliseconds(500);
  // The limit on changes applied, and on commands proposed, at a time. This many small puts take about 2 ms.
  uint32_t entries_per_turn = 2048;
  // The work that one command may do in a turn.
  uint32_t work_units_per_slice = keyspace::kWorkUnitsPerSlice;
  // The limit on command bytes per log write, unless a single command is larger. A write must fit into a segment, and a
  // large write delays the following ones.
  size_t batch_bytes_max = size_t{1} << 20;
  // The limit on reads served per turn.
  uint32_t reads_per_turn = 2048;
  // The highest feature level that this build supports. Simulations lower it, and the floor with it, to play an old
  // one.
  uint64_t feature_level_max = kFeatureLevelMax;
  // Simulations whose machines leave and return under one id switch this off on all servers (membership/removals.h).
  bool records_removals = true;
  // Controls the leader's automatic compaction of history, which is on by default.
  keyspace::HistoryBudget::Options history;
  // A snapshot is taken when the log since the last snapshot exceeds both this size and a quarter of the state's size.
  // This keeps the log proportional to the state, and the cost of snapshots proportional to the writes. With ample
  // memory and disk, it may wait for four times this size.
  uint64_t snapshot_threshold_bytes = uint64_t{64} << 20;
  // A snapshot is late once the next one is due and this much has been applied since it began. Bulk writes then wait
  // for it; see Snapshotter::bulk_bytes_allowed().
  uint64_t late_snapshot_log_bytes_min = uint64_t{64} << 20;
  // The limit on snapshot bytes that are queued for the disk.
  size_t snapshot_bytes_pending_max = size_t{1} << 20;
  // A voter that a spare has replaced is removed after this much further silence.
  Duration replaced_voter_silence_max = std::chrono::hours(24);
  // How long the process had been running when Replica::start() was called.
  Duration startup_time{};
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
  uint64_t digest_mismatches = 0;  // mismatches with any peer; see DigestComparison
};

// The connection to the host, which all components of a replica share.
struct ReplicaContext {
  const ReplicaOptions options;
  ReplicaHost& host;
  ReplicaClients* clients = nullptr;
  ReplicaCounters counters{};
  bool needs_flush = false;  // requests arrived since the last flush(), or did not fit into it
};

}  // namespace conclave::node
