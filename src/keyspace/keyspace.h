// The replicated state machine: etcd's keys, revisions, transactions and leases, plus sessions and system records. It
// is deterministic: the same commands give the same state, replies and digests on every replica. It uses no clock or
// I/O and is not thread-safe.
//
// A keyspace starts empty or is filled by SnapshotLoader. Then apply() is called once per log entry, in order. A large
// command is applied in slices of bounded work; until it is published, readers and snapshots see the previous state.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "keyspace/commands/execution.h"
#include "keyspace/common/errors.h"
#include "keyspace/common/limits.h"
#include "keyspace/common/requests.h"
#include "keyspace/store/store.h"
#include "keyspace/tables/tables.h"
#include "keyspace/watch/watch_hub.h"

namespace conclave::keyspace {

struct LeaseInfo {
  LeaseId id;
  int64_t ttl_ms = 0;
  SessionId session;
};

class Keyspace {
 public:
  Keyspace();
  Keyspace(const Keyspace&) = delete;
  Keyspace& operator=(const Keyspace&) = delete;

  // Restricts which commands get a response body; by default all do. Must not be called while is_busy().
  void set_response_options(const ResponseOptions& options);
  // Applies the command of log entry `index`, which must be greater than the last. Returns true if the command
  // finished; reply() and effects() are then valid until the next command. Otherwise call run_slice() until it returns
  // true.
  [[nodiscard]] bool apply(LogIndex index, Term term, const SharedBytes& command, uint32_t units = kWorkUnitsPerSlice);
  [[nodiscard]] bool run_slice(uint32_t units = kWorkUnitsPerSlice);
  [[nodiscard]] bool is_busy() const { return !execution_.is_done(); }
  // Advances past a log entry that carries no command.
  void skip(LogIndex index);
  // prefetch() loads into the CPU cache the keys that the next commands will put. It takes at most this many commands.
  static constexpr size_t kPrefetchCommandsMax = KeyTree::kPrefetchKeysMax;
  void prefetch(std::span<const ByteView> commands) const;
  [[nodiscard]] Reply& reply() { return execution_.reply(); }
  [[nodiscard]] const Effects& effects() const { return execution_.effects(); }

  // Returns the index of the last log entry that has been completely applied.
  [[nodiscard]] LogIndex applied() const { return applied_index_; }
  [[nodiscard]] Revision revision() const { return Revision(store_.visible_revision()); }
  // Returns the compaction revision, below which reads fail, or -1 before the first compaction.
  [[nodiscard]] int64_t compacted_revision() const { return store_.compaction_revision(); }

  // Reads a whole range at once. Use this for small requests and in tests, and RangeRead otherwise.
  [[nodiscard]] ErrorId range(const RangeRequest& request, std::string& body);
  [[nodiscard]] Store& store() { return store_; }
  [[nodiscard]] const Store& store() const { return store_; }

  // Looks up a lease in the published state.
  [[nodiscard]] std::optional<LeaseInfo> lease(LeaseId id) const;
  // Returns up to `count` leases with ids above `after`, in order. Pass LeaseId(INT64_MIN) to start at the first.
  [[nodiscard]] std::vector<LeaseInfo> leases(LeaseId after, size_t count) const;
  // Returns up to `count` keys attached to the lease, in order, starting at `from`.
  [[nodiscard]] std::vector<std::string> lease_keys(LeaseId id, ByteView from, size_t count) const;
  [[nodiscard]] const Session* session(SessionId id) const { return tables_.visible_session(id); }
  [[nodiscard]] const Record* system_record(ByteView key) const { return tables_.visible_record(key); }
  [[nodiscard]] const Namespaces& namespaces() const { return tables_.namespaces(); }
  [[nodiscard]] Tables& tables() { return tables_; }
  [[nodiscard]] const Tables& tables() const { return tables_; }
  // Returns the memory of the records, leases and sessions, as the quota counts it.
  [[nodiscard]] uint64_t table_bytes() const {
    return tables_.record_bytes() + tables_.records().size() * kRecordOverheadBytes +
           (tables_.leases().size() + tables_.sessions().size()) * kLeaseOverheadBytes;
  }

  [[nodiscard]] WatchHub& watch_hub() { return watch_hub_; }

  // Advances the revision by `by` and compacts all history. A cluster restored from this state then cannot reuse a
  // revision or fencing token that the old cluster may have issued later. Must not be called while is_busy().
  void bump_revision(int64_t by);

  // Frees compacted versions and revoked leases, and lets lagging watchers catch up. Returns false if there was no
  // work.
  bool run_background_slice(uint32_t units = kWorkUnitsPerSlice);

  // Returns a hash that is equal on all replicas at the same applied index. Must not be called while is_busy().
  [[nodiscard]] uint64_t digest() const;

 private:
  friend class SnapshotLoader;
  Store store_;
  Tables tables_;
  WatchHub watch_hub_;
  Execution execution_;
  LogIndex applied_index_;
  LogIndex applying_index_;
};

}  // namespace conclave::keyspace
