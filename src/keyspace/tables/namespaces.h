// The namespaces, who owns what, and what each has stored (docs/internals/namespaces.md). This is the one place that
// decides ownership: quotas, permissions, turns, lists and moves all ask here.
//
// A namespace is defined by a system record. Its usage is derived from the state, so it is in no snapshot and no
// digest, and never decides what a command does.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/key_layout.h"
#include "base/types.h"
#include "keyspace/tables/move_record.h"
#include "keyspace/tables/task_outputs.h"

namespace conclave::keyspace {

struct Lease;

// Zero is the namespace "default". An id is never used twice.
using NamespaceId = StrongId<struct NamespaceIdTag>;

inline constexpr std::string_view kDefaultNamespaceName = "default";
inline constexpr std::string_view kNamespaceRecordPrefix = "namespace/";
// A lease or session of a namespace has such a record. Clients choose the ids of leases, so those cannot tell.
inline constexpr std::string_view kOwnerRecordPrefix = "owner/";
inline constexpr std::string_view kOwnerRecordValue = "\1";

// The memory overhead of a system record and of a lease or session, as etcd estimates it for a key and a lease.
inline constexpr size_t kRecordOverheadBytes = 256;
inline constexpr size_t kLeaseOverheadBytes = 64;

// The servers keep keys and records about a user's key or about a name. A kind is what their keys begin with. A new
// kind needs only a row here to be counted and to be in ranges_of().
inline constexpr std::string_view kScheduleProgressKind = "schedule/";
inline constexpr std::string_view kItemErrorKind = "timer/error/";
struct OwnedKind {
  std::string_view start;
  // If not, a name follows, and perhaps a zero byte and the name of a task, an item, a worker or a session.
  bool is_followed_by_key = false;
};
inline constexpr auto kOwnedKeyKinds =
    std::to_array<OwnedKind>({{.start = kOwnershipKeyPrefix, .is_followed_by_key = true},
                              {.start = kPoolKeyPrefix},
                              {.start = kQueueKeyPrefix},
                              {.start = kScheduleKeyPrefix}});
inline constexpr auto kOwnedRecordKinds =
    std::to_array<OwnedKind>({{.start = "after/"},
                              {.start = "balance/"},
                              {.start = "candidate/"},
                              {.start = "claim/", .is_followed_by_key = true},
                              {.start = "closed/"},
                              {.start = "decided/"},
                              {.start = "declared/"},
                              {.start = "drain/"},
                              {.start = "failing/"},
                              {.start = "headers/"},
                              {.start = "later/"},
                              {.start = "moved-claim/", .is_followed_by_key = true},
                              {.start = "offer/"},
                              {.start = "on-dead/"},
                              {.start = "request/", .is_followed_by_key = true},
                              {.start = kScheduleProgressKind},
                              {.start = "task/"},
                              {.start = "timer/done/"},
                              {.start = "timer/drain/"},
                              {.start = kItemErrorKind},
                              {.start = "timer/item/"},
                              {.start = kResultKind},
                              {.start = "timer/task/"},
                              {.start = kStackTraceKind},
                              {.start = "unique/"},
                              {.start = "weight/"},
                              {.start = "worker/"}});

// For the name "team", the keys beside NAME/ lie outside the prefix "team/", so its namespace also owns the *side
// prefixes* "team.dead/" and so on.
inline constexpr auto kSides = std::to_array({kDeadSide, kOnceSide, kWorkersSide});
// Returns none for a prefix that does not end with a slash, because all its names have their sides within it.
[[nodiscard]] std::vector<std::string> side_prefixes_of(ByteView prefix);

// The order is that of the record, and of the fields of conclave.v1.NamespaceLimits.
enum class Limit : uint8_t {
  kStoredBytes,
  kWriteRate,
  kSessions,
  kLeases,
  kWatches,
  kWaiters,
  kPools,
  kQueues,
  kReadRate,
  kSchedules
};
inline constexpr size_t kLimitCount = 10;

struct NamespaceRecord {
  NamespaceId id;
  std::string prefix;
  bool is_closed = false;
  std::array<uint64_t, kLimitCount> limits{};  // zero means none
  MoveRecord move;
  [[nodiscard]] uint64_t limit(Limit which) const { return limits.at(static_cast<size_t>(which)); }
  friend bool operator==(const NamespaceRecord&, const NamespaceRecord&) = default;
};

[[nodiscard]] std::string namespace_record_key(std::string_view name);
[[nodiscard]] std::string encode(const NamespaceRecord& record);
[[nodiscard]] bool decode(ByteView bytes, NamespaceRecord& out);
[[nodiscard]] std::string owner_record_prefix(NamespaceId owner);
[[nodiscard]] std::string owner_record_key(NamespaceId owner, LeaseId lease, bool is_session);

struct Usage {
  int64_t stored_bytes = 0;
  int64_t keys = 0;
  int64_t sessions = 0;
  int64_t leases = 0;  // without those of sessions
  int64_t pools = 0;
  int64_t queues = 0;
  int64_t schedules = 0;
  OutputBytes outputs{};  // a part of `stored_bytes`

  [[nodiscard]] static Usage of_key(ByteView key, size_t value_bytes);
  [[nodiscard]] static Usage of_record(ByteView key, size_t value_bytes);
  // `times` is 1 to add and -1 to subtract.
  void add(const Usage& other, int64_t times = 1);
  friend bool operator==(const Usage&, const Usage&) = default;
};

struct Namespace : NamespaceRecord {
  std::string name;
  Usage usage;
  bool is_counted = false;  // false only while a command that has changed what it owns is applied
  // Those of side_prefixes_of() that it owns. Older releases let the prefix of another namespace overlap one. That
  // namespace keeps its keys, and this one does without the whole side prefix.
  std::vector<std::string> side_prefixes;
};

// The keys or the system records in [begin, end).
struct OwnedRange {
  std::string begin;
  std::string end;
  bool has_records = false;
  std::string_view kind;  // empty for the users' own keys, and kOwnerRecordPrefix for those of leases and sessions
};
// Returns exactly the keys and records for which of_key() and of_record() return the namespace. The ranges are
// disjoint.
[[nodiscard]] std::vector<OwnedRange> ranges_of(const Namespace& space);
// Returns the range of the prefix itself, without the side prefixes.
[[nodiscard]] OwnedRange main_range_of(const NamespaceRecord& space);

// The functions that look up a namespace return null for "default".
class Namespaces {
 public:
  Namespaces() = default;
  Namespaces(const Namespaces&) = delete;
  Namespaces& operator=(const Namespaces&) = delete;

  [[nodiscard]] bool empty() const { return by_name_.empty(); }
  [[nodiscard]] const std::map<std::string, Namespace, std::less<>>& all() const { return by_name_; }
  [[nodiscard]] const Namespace* named(std::string_view name) const;
  [[nodiscard]] const Namespace* with_id(NamespaceId id) const;
  [[nodiscard]] const Namespace* of_key(ByteView key) const;
  // A lock, election, group, pool or queue belongs where the keys below NAME/ do.
  [[nodiscard]] const Namespace* of_name(ByteView name) const;
  [[nodiscard]] const Namespace* of_record(ByteView key) const;
  // A lease belongs to the namespace of the user who created it, and a session belongs where its lease does.
  [[nodiscard]] const Namespace* of_lease(const Lease& lease) const;
  // Returns whether all keys below QUEUE.dead/ have the queue's owner. If not, the queue has no dead letters.
  [[nodiscard]] bool owns_dead_letters(ByteView queue) const;
  // Returns a namespace that would have keys in common with a new one of this prefix, side prefixes included.
  [[nodiscard]] const Namespace* overlapping(ByteView prefix) const;
  // Returns the usage of all namespaces but "default".
  [[nodiscard]] const Usage& total() const { return total_; }
  [[nodiscard]] bool has_closed() const { return closed_count_ > 0; }
  // Returns those whose MoveRecord::blocks_writes().
  [[nodiscard]] const std::map<NamespaceId, const Namespace*>& blocked_by_moves() const { return blocked_by_moves_; }
  // Returns whether the lease has a key in a namespace whose move has ended the grace.
  [[nodiscard]] bool is_left_to_expire(const Lease& lease) const;

  // ---- For the keyspace. `times` is 1 for what has been written, and -1 for what it replaced or was deleted. ----
  // An empty value deletes the namespace.
  void define(std::string_view name, ByteView value);
  void add_key(ByteView key, size_t value_bytes, int64_t times);
  void add_record(ByteView key, size_t value_bytes, int64_t times);
  // Returns a namespace whose usage is not known yet (namespace_count.h), or null.
  [[nodiscard]] const Namespace* uncounted() const;
  void set_usage(NamespaceId id, const Usage& usage);

 private:
  [[nodiscard]] const Namespace* containing(ByteView key) const;
  [[nodiscard]] const Namespace* of_kind(const OwnedKind& kind, ByteView key) const;
  // Like overlapping(), but without any side prefixes.
  [[nodiscard]] const Namespace* with_prefix_overlapping(ByteView prefix) const;
  [[nodiscard]] std::vector<Namespace*> with_sides_near(ByteView prefix) const;
  void assign_side_prefixes(Namespace& space);
  void add(const Namespace* owner, const Usage& usage, int64_t times);
  void erase(std::string_view name);
  void list_expiring_ranges();

  std::map<std::string, Namespace, std::less<>> by_name_;
  std::map<ByteView, Namespace*> by_prefix_;
  std::map<std::string, Namespace*, std::less<>> by_side_prefix_;
  std::map<NamespaceId, Namespace*> by_id_;
  std::map<NamespaceId, Namespace*> uncounted_;
  mutable const Namespace* last_found_ = nullptr;  // A write looks up its key several times.
  Usage total_;
  size_t closed_count_ = 0;
  std::map<NamespaceId, const Namespace*> blocked_by_moves_;
  std::vector<OwnedRange> expiring_ranges_;  // the keys of the namespaces that are kExpiring
};

[[nodiscard]] inline NamespaceId id_of(const Namespace* space) {
  return space == nullptr ? NamespaceId() : space->id;
}

}  // namespace conclave::keyspace
