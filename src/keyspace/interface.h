// The read-only interface of the keyspace for the coordination layers: they read state through View and learn of
// applied entries through Observer. KeyspaceView implements View, and tests may fake it.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "keyspace/commands/command.h"
#include "keyspace/commands/execution.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/common/requests.h"
#include "keyspace/keyspace.h"
#include "keyspace/tables/feature_record.h"
#include "keyspace/tables/tables.h"

namespace conclave::keyspace {

// A live key. The views are valid until the next command.
struct KeyValue {
  ByteView key;
  ByteView value;
  Revision create;
  Revision mod;
  int64_t version = 0;
  LeaseId lease;
  bool is_moved_claim = false;  // see tables/moved_claim_record.h

  // Returns whether the key has a place in the line of the lock or election directly above it.
  [[nodiscard]] bool is_in_line() const { return lease.is_set() || is_moved_claim; }
};

[[nodiscard]] KeyValue key_value_of(const Version& version);
// Returns the same as View::get(), for the key of an event, which needs no search.
[[nodiscard]] std::optional<KeyValue> live_value_of(const Key& key);

// The state after applying entry `index()`. Call it only between commands, on the replica's thread.
class View {
 public:
  virtual ~View() = default;
  [[nodiscard]] virtual LogIndex index() const = 0;
  [[nodiscard]] virtual Revision revision() const = 0;
  [[nodiscard]] virtual std::optional<KeyValue> get(ByteView key) const = 0;
  // Returns the revision of the key's last put or deletion, or zero if the history has neither.
  [[nodiscard]] virtual Revision last_change(ByteView key) const = 0;
  // Returns the number of live keys in the range, without scanning it.
  [[nodiscard]] virtual int64_t count(const KeyRange& range) const = 0;
  // Returns the key in the range with the lowest create revision, without scanning. Ties are broken by key.
  [[nodiscard]] virtual std::optional<KeyValue> oldest(const KeyRange& range) const = 0;
  // Returns up to `count` keys in order of create revision. For the claims on a lock, this is fencing token order.
  [[nodiscard]] virtual std::vector<KeyValue> oldest_keys(const KeyRange& range, size_t count) const = 0;
  // These four are about the leased keys directly below `prefix`, which must end with a slash. Other keys cost them no
  // time. The last one returns keys in key order, from `from` on. A moved claim counts as leased.
  [[nodiscard]] virtual int64_t count_leased_children(ByteView prefix) const = 0;
  [[nodiscard]] virtual std::optional<KeyValue> oldest_leased_child(ByteView prefix) const = 0;
  [[nodiscard]] virtual std::vector<KeyValue> oldest_leased_children(ByteView prefix, size_t count) const = 0;
  [[nodiscard]] virtual std::vector<KeyValue> leased_children(ByteView prefix, ByteView from, size_t count) const = 0;
  // Visits live keys in order until `visit` returns false or `keys_max` keys have been examined, of which only the
  // first can be a deleted one. Returns the key to resume from, or nullopt at the end of the range.
  virtual std::optional<std::string> scan(const KeyRange& range, size_t keys_max,
                                          const std::function<bool(const KeyValue&)>& visit) const = 0;
  // system_record() looks up one record. scan_records() visits up to `count` records under `prefix` in order, starting
  // at `from`.
  [[nodiscard]] virtual const Record* system_record(ByteView key) const = 0;
  virtual void scan_records(ByteView prefix, ByteView from, size_t count,
                            const std::function<bool(ByteView key, const Record&)>& visit) const = 0;
  // As Tables::may_have_records(). It saves building the key of a record that cannot exist.
  [[nodiscard]] virtual bool may_have_records(ByteView kind) const = 0;
  [[nodiscard]] virtual std::optional<LeaseInfo> lease(LeaseId id) const = 0;
  // Returns up to `count` keys attached to the lease, in order, starting at `from`.
  [[nodiscard]] virtual std::vector<std::string> lease_keys(LeaseId id, ByteView from, size_t count) const = 0;
  // Visits up to `count` system records attached to the lease, in order, starting at `from`.
  virtual void scan_lease_records(LeaseId id, ByteView from, size_t count,
                                  const std::function<bool(ByteView key, const Record&)>& visit) const = 0;
  [[nodiscard]] virtual const Session* session(SessionId id) const = 0;
  [[nodiscard]] virtual const Namespaces& namespaces() const = 0;
  [[nodiscard]] virtual const ClosedQueues& closed_queues() const = 0;
  [[nodiscard]] virtual const TaskOutputs& task_outputs() const = 0;
};

[[nodiscard]] inline uint64_t feature_level_of(const View& view) {
  return feature_level_in(view.system_record(kFeatureLevelRecordKey)).value_or(kFeatureLevelMax);
}

// The changes made by one log entry. Valid only during Observer::on_applied().
struct Applied {
  const Reply& reply;
  const Effects& effects;
  // The entry's key events, in order. A layer that cannot handle a large entry at once should instead pin the revision
  // and read the events from the store incrementally.
  std::span<const Version* const> events;
};

// An Observer is notified of each applied entry, in log order.
class Observer {
 public:
  virtual ~Observer() = default;
  virtual void on_applied(const View& view, const Applied& applied) = 0;
};

class KeyspaceView final : public View {
 public:
  explicit KeyspaceView(const Keyspace& keyspace) : keyspace_(keyspace) {}
  [[nodiscard]] LogIndex index() const override { return keyspace_.applied(); }
  [[nodiscard]] Revision revision() const override { return keyspace_.revision(); }
  [[nodiscard]] std::optional<KeyValue> get(ByteView key) const override;
  [[nodiscard]] Revision last_change(ByteView key) const override;
  [[nodiscard]] int64_t count(const KeyRange& range) const override;
  [[nodiscard]] std::optional<KeyValue> oldest(const KeyRange& range) const override;
  [[nodiscard]] std::vector<KeyValue> oldest_keys(const KeyRange& range, size_t count) const override;
  [[nodiscard]] int64_t count_leased_children(ByteView prefix) const override;
  [[nodiscard]] std::optional<KeyValue> oldest_leased_child(ByteView prefix) const override;
  [[nodiscard]] std::vector<KeyValue> oldest_leased_children(ByteView prefix, size_t count) const override;
  [[nodiscard]] std::vector<KeyValue> leased_children(ByteView prefix, ByteView from, size_t count) const override;
  std::optional<std::string> scan(const KeyRange& range, size_t keys_max,
                                  const std::function<bool(const KeyValue&)>& visit) const override;
  [[nodiscard]] const Record* system_record(ByteView key) const override { return keyspace_.system_record(key); }
  void scan_records(ByteView prefix, ByteView from, size_t count,
                    const std::function<bool(ByteView key, const Record&)>& visit) const override;
  [[nodiscard]] bool may_have_records(ByteView kind) const override {
    return keyspace_.tables().may_have_records(kind);
  }
  [[nodiscard]] std::optional<LeaseInfo> lease(LeaseId id) const override { return keyspace_.lease(id); }
  [[nodiscard]] std::vector<std::string> lease_keys(LeaseId id, ByteView from, size_t count) const override {
    return keyspace_.lease_keys(id, from, count);
  }
  void scan_lease_records(LeaseId id, ByteView from, size_t count,
                          const std::function<bool(ByteView key, const Record&)>& visit) const override;
  [[nodiscard]] const Session* session(SessionId id) const override { return keyspace_.session(id); }
  [[nodiscard]] const Namespaces& namespaces() const override { return keyspace_.namespaces(); }
  [[nodiscard]] const ClosedQueues& closed_queues() const override { return keyspace_.tables().closed_queues(); }
  [[nodiscard]] const TaskOutputs& task_outputs() const override { return keyspace_.tables().task_outputs(); }

 private:
  const Keyspace& keyspace_;
};

// Returns the changes made by the last command, which must have finished.
[[nodiscard]] Applied last_applied_changes(Keyspace& keyspace);

}  // namespace conclave::keyspace
