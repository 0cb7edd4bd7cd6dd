// The unversioned replicated state: leases, sessions and system records. Tables also maintains their digest, and the
// copy-on-write views through which a snapshot reads an earlier state. Not thread-safe.
//
// A command marks leases as starting or ending, and commit() makes these changes visible atomically. Ended leases are
// removed incrementally afterwards.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/key_strings.h"
#include "base/types.h"
#include "keyspace/common/limits.h"
#include "keyspace/common/version.h"
#include "keyspace/tables/closed_queues.h"
#include "keyspace/tables/namespaces.h"

namespace conclave::keyspace {

// The keys attached to one lease, in key order. Most leases have a single key, which is stored without allocating.
class LeaseKeys {
 public:
  void insert(Key* key);
  void erase(Key* key);
  [[nodiscard]] size_t size() const { return key_set_ ? key_set_->size() : (single_key_ != nullptr ? 1 : 0); }
  // Calls visit(key) for each key >= `from`, in order. Stops and returns false as soon as `visit` returns false.
  template <class Visit>
  bool for_each_from(ByteView from, Visit visit) const {
    if (!key_set_) return single_key_ == nullptr || single_key_->bytes() < from || visit(single_key_);
    for (auto at = key_set_->lower_bound(from); at != key_set_->end(); ++at) {
      if (!visit(*at)) return false;
    }
    return true;
  }
  // Drops up to `count` keys, so that a large set can be freed in slices. Returns true when none are left.
  bool drop_up_to(size_t count);

 private:
  struct ByKeyBytes {
    using is_transparent = void;
    bool operator()(const Key* a, const Key* b) const { return KeyLess()(a->bytes(), b->bytes()); }
    bool operator()(const Key* a, ByteView b) const { return a->bytes() < b; }
    bool operator()(ByteView a, const Key* b) const { return a < b->bytes(); }
  };
  Key* single_key_ = nullptr;
  std::unique_ptr<std::set<Key*, ByKeyBytes>> key_set_;
};

struct Lease {
  LeaseId id;
  int64_t ttl_ms = 0;             // the granted TTL, not the remaining time
  SessionId session;              // the session that ends with this lease, if any
  bool is_being_granted = false;  // granted by the command being applied
  bool is_being_revoked = false;  // revoked by the command being applied
  LeaseKeys keys;                 // while a command is applied, may still include keys that it has detached
  std::set<std::string, std::less<>> records;
};

struct Session {
  SessionId id;
  LeaseId lease;
  std::array<char, kSecretHashBytes> secret_hash{};
  uint64_t incarnation = 0;
  uint64_t highest_sequence = 0;  // the highest sequence number applied
  uint64_t window = 0;            // bit i is set if `highest_sequence - i` was applied
  std::string description;
  uint64_t hash = 0;  // its share of the digest; Tables sets it
  [[nodiscard]] bool was_applied(uint64_t sequence) const;
  void mark_applied(uint64_t sequence);
};

struct Record {
  std::string value;
  LeaseId lease;              // if set, the record is deleted when this lease ends
  LogIndex last_write_index;  // the log index of the last write, which serves as the record's version
};

// A write or deletion of one system record, reported to observers.
struct RecordChange {
  std::string key;
  bool deleted = false;
};

enum class TableKind : uint8_t { kLease = 1, kSession = 2, kRecord = 3 };

// The read position of one snapshot, plus the original content of unread entries that have changed since it began.
class TablesSnapshot {
 public:
  using EntryKey = std::pair<uint8_t, std::string>;  // table, and its key in an order-preserving form

 private:
  friend class Tables;
  std::map<EntryKey, std::optional<std::string>> original_entries_;  // original content; nullopt if the entry is new
  EntryKey last_read_entry_;                                         // the last entry that the snapshot has read
  bool finished_ = false;
};

class Tables {
 public:
  Tables() = default;
  Tables(const Tables&) = delete;
  Tables& operator=(const Tables&) = delete;

  // Lookups for the command being applied. They reflect its own grants and revocations.
  [[nodiscard]] Lease* lease(LeaseId id);
  [[nodiscard]] Session* session(SessionId id);
  // Lookups for readers. They reflect committed commands only.
  [[nodiscard]] const Lease* visible_lease(LeaseId id) const;
  [[nodiscard]] const Session* visible_session(SessionId id) const;
  // Returns null if the record does not exist or its lease has ended.
  [[nodiscard]] const Record* visible_record(ByteView key) const;
  // Returns false only if no record's key begins with `kind`, which must have at least four bytes. Most clusters lack
  // most kinds, and each task would otherwise search for a dozen records.
  [[nodiscard]] bool may_have_records(ByteView kind) const { return record_counts_[bucket_of(kind)] > 0; }
  [[nodiscard]] const std::map<LeaseId, Lease>& leases() const { return leases_; }
  [[nodiscard]] const std::map<SessionId, Session>& sessions() const { return sessions_; }
  [[nodiscard]] const std::map<std::string, Record, KeyLess>& records() const { return records_; }
  // Returns the total size of the keys and values of all records.
  [[nodiscard]] uint64_t record_bytes() const { return record_bytes_; }
  [[nodiscard]] const TaskOutputs& task_outputs() const { return task_outputs_; }
  // Returns the version of the access rules (clearance.h). It is cached because every command is checked against it.
  [[nodiscard]] uint64_t rules_version() const { return access_rules_version_; }
  [[nodiscard]] const Namespaces& namespaces() const { return namespaces_; }
  [[nodiscard]] Namespaces& namespaces() { return namespaces_; }
  [[nodiscard]] const ClosedQueues& closed_queues() const { return closed_queues_; }
  [[nodiscard]] bool is_visible(const Lease& lease) const {
    return command_committed_ ? !lease.is_being_revoked : !lease.is_being_granted;
  }

  // The following mutators are for the command being applied.
  void begin_command() { command_committed_ = false; }
  void commit() { command_committed_ = true; }
  [[nodiscard]] bool is_committed() const { return command_committed_; }
  Lease& grant(LeaseId id, int64_t ttl_ms);
  void end(Lease& lease) { lease.is_being_revoked = true; }
  void finish_grant(LeaseId id);
  // Removes an ended lease with its records and its session. Returns false if `units` ran out first.
  bool remove_ended_lease(LeaseId id, uint32_t& units, std::vector<RecordChange>& changes);
  void open_session(Session session);
  // Raises the session's incarnation and, if `applied` is set, marks that sequence number as applied.
  void update_session(Session& session, uint64_t incarnation, std::optional<uint64_t> applied);
  void put_record(ByteView key, ByteView value, LeaseId lease, LogIndex index);
  void erase_record(ByteView key);

  // Frees part of the key sets of ended leases. Returns false if there was nothing to free.
  bool free_garbage_slice(uint32_t units);

  // Returns the sum of the hashes of all entries, which is independent of their order.
  [[nodiscard]] uint64_t digest() const { return digest_; }

  // Starts copy-on-write for the snapshot. Detach the snapshot before destroying it.
  void attach(TablesSnapshot* tables_snapshot) { open_snapshots_.push_back(tables_snapshot); }
  void detach(TablesSnapshot* tables_snapshot) { std::erase(open_snapshots_, tables_snapshot); }
  // Encodes the next entry as it was when the snapshot was attached. Returns false at the end.
  bool next_entry(TablesSnapshot& tables_snapshot, TableKind& kind, std::string& encoded);
  // Loads an entry produced by next_entry(). Returns false if it is malformed or out of order; leases must come first.
  [[nodiscard]] bool load_entry(TableKind kind, ByteView encoded);

 private:
  [[nodiscard]] static size_t bucket_of(ByteView key) {
    return key.size() < 4 ? 0 : (load_le<uint32_t>(key.begin()) * 0x9e3779b1U) >> 24;
  }
  [[nodiscard]] bool encode_entry(const TablesSnapshot::EntryKey& name, std::string& out) const;
  [[nodiscard]] std::optional<TablesSnapshot::EntryKey> entry_after(const TablesSnapshot::EntryKey& name) const;
  void preserve_for_open_snapshots(TableKind kind, const std::string& key);
  // Call these two around every change to a persistent entry. They maintain the digest and the open snapshots.
  void before_change(TableKind kind, const std::string& key);
  void after_change(TableKind kind, const std::string& key);
  [[nodiscard]] uint64_t entry_hash(TableKind kind, const std::string& key);

  std::map<LeaseId, Lease> leases_;
  std::map<SessionId, Session> sessions_;
  std::map<std::string, Record, KeyLess> records_;
  std::array<size_t, 256> record_counts_{};  // by a hash of the first four bytes of their keys
  uint64_t record_bytes_ = 0;
  TaskOutputs task_outputs_;
  uint64_t access_rules_version_ = 0;
  Namespaces namespaces_;
  ClosedQueues closed_queues_;
  bool command_committed_ = true;
  uint64_t digest_ = 0;
  std::vector<TablesSnapshot*> open_snapshots_;
  std::vector<LeaseKeys> lease_keys_to_free_;
  std::string scratch_;
};

}  // namespace conclave::keyspace
