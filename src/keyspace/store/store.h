// The multi-version key store. It holds every version since the compaction revision (the "floor"), ordered both by key
// and by revision, and frees older versions. It knows nothing about leases, sessions or watches.
//
// A command writes versions above the visible revision and then publishes them; until then readers see none of them.
// Not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "base/types.h"
#include "keyspace/common/requests.h"
#include "keyspace/common/version.h"
#include "keyspace/store/key_tree.h"
#include "keyspace/store/pool.h"

namespace conclave::keyspace {

class Store {
 public:
  Store();
  ~Store();
  Store(const Store&) = delete;
  Store& operator=(const Store&) = delete;

  // The newest published revision. An empty keyspace is at 1, so the first write is 2, as in etcd.
  [[nodiscard]] int64_t visible_revision() const { return visible_revision_; }
  // The compaction revision, below which reads fail. It starts at -1, so that compacting at 0 succeeds once, as in
  // etcd.
  [[nodiscard]] int64_t compaction_revision() const { return compaction_revision_; }
  // Returns false while a command has unpublished writes, which readers must not see.
  [[nodiscard]] bool is_published() const { return written_revision_ == visible_revision_; }

  // The newest revision written, published or not.
  [[nodiscard]] int64_t written_revision() const { return written_revision_; }

  // Writes a key and returns the new version, whose `previous` is null if the key is new. `revision` must be above
  // visible_revision() and at least written_revision().
  Version* put(ByteView key, ByteView value, int64_t lease, int64_t revision);
  // Like put(), for a key that has just been looked up with KeyTree::find().
  Version* append(KeyTree::Path& path, ByteView key_bytes, ByteView value, int64_t lease, int64_t revision);
  // Like put(), but keeps the key's current value (etcd's ignore_value).
  Version* put_keeping_value(ByteView key, int64_t lease, int64_t revision);
  // Keeps the key, which must be live, in its line until it is deleted.
  void mark_moved_claim(ByteView key);
  // Writes a tombstone for the key at `path`, which must be live.
  Version* delete_key(const KeyTree::Path& path, int64_t revision, uint8_t note = 0);
  // Makes all writes visible. Revisions without events are allowed.
  void publish(int64_t revision);

  // The newest live version, published or not; nullptr if there is none.
  [[nodiscard]] const Version* live_version(ByteView key) const;
  // Returns the version of `key` at `revision`, or null if the key did not exist then. The cost is linear in the number
  // of newer versions.
  [[nodiscard]] static const Version* version_at_revision(const Key* key, int64_t revision);
  [[nodiscard]] const KeyTree& tree() const { return tree_; }
  [[nodiscard]] KeyTree& tree() { return tree_; }

  // Returns whether a reader at this revision sees the newest version of every key, as the tree's totals do.
  [[nodiscard]] bool is_newest(int64_t revision) const { return revision >= written_revision_; }

  // Events are numbered consecutively, oldest first. The retained ones are [events_begin(), events_end()).
  [[nodiscard]] uint64_t events_begin() const { return first_event_ordinal_; }
  [[nodiscard]] uint64_t events_end() const { return first_event_ordinal_ + events_.size(); }
  [[nodiscard]] const Version* event(uint64_t ordinal) const { return events_[ordinal - first_event_ordinal_]; }
  // The first event at or after `revision`; events_end() if none.
  [[nodiscard]] uint64_t first_event_at_or_after(int64_t revision) const;
  // Returns the key's version before the revision of `event`, or null if the key did not exist or that revision is
  // compacted.
  [[nodiscard]] const Version* version_before(const Version* event) const;

  // Compacts at `revision`. The memory is released later by free_garbage_slice(), which respects pins.
  void set_compaction_revision(int64_t revision) { compaction_revision_ = revision; }
  // Frees the memory of at most `units` compacted events. Returns false if there was nothing to free.
  bool free_garbage_slice(uint32_t units);
  [[nodiscard]] bool has_garbage() const;
  // Returns the bytes used for history only: replaced versions, deleted keys and the event log.
  [[nodiscard]] uint64_t history_bytes() const { return history_bytes_ + events_.size() * sizeof(Version*); }
  // Returns the memory that the live keys would use without any history. It is equal on all replicas.
  [[nodiscard]] uint64_t live_bytes() const { return live_bytes_; }
  // Returns what one key adds to live_bytes().
  [[nodiscard]] static uint64_t live_bytes_of(size_t key_bytes, size_t value_bytes);
  // Returns the revision at which a compaction would free about half of the retained events.
  [[nodiscard]] int64_t median_event_revision() const;
  [[nodiscard]] size_t used_bytes() const { return pool_.used_bytes() + events_.size() * sizeof(Version*); }

  // Keeps all versions visible at `revision` or later in memory until unpin().
  void pin(int64_t revision);
  void unpin(int64_t revision);

  // live_digest() hashes the live keys regardless of order. event_digest() hashes all events ever written, in order.
  [[nodiscard]] uint64_t live_digest() const { return live_digest_; }
  [[nodiscard]] uint64_t event_digest() const { return event_digest_; }

  // To load an empty store, pass the keys in order, each followed by its versions newest first, then call
  // finish_load().
  struct LoadedVersion {
    int64_t mod = 0;
    int64_t create = 0;
    int64_t version = 0;
    int64_t lease = 0;
    uint32_t sub_revision = 0;
    bool tombstone = false;
    ByteView value;
  };
  // Returns null if the key is empty or does not sort after the previous key.
  [[nodiscard]] Key* load_key(ByteView key);
  // Adds the next older version of `key`. Returns false if it is inconsistent with the versions loaded so far.
  [[nodiscard]] bool load_version(Key* key, const LoadedVersion& loaded);
  // Rebuilds the event log and live_digest(). Returns false if the loaded events have no consistent order.
  [[nodiscard]] bool finish_load(int64_t visible_revision, int64_t compaction_revision, uint64_t event_digest);

 private:
  struct NewVersion {
    int64_t mod;
    int64_t create;
    int64_t version;
    int64_t lease;
    uint32_t sub_revision;
    bool tombstone;
    ByteView value;
  };
  Version* make_version(Key* key, const NewVersion& fields);
  Key* make_key(ByteView bytes);
  void free_version(Version* version);
  void append_to_event_log(Version* version);
  void free_event(Version* event);
  [[nodiscard]] int64_t freeable_revision_limit() const;
  uint32_t next_sub_revision(int64_t revision);

  Pool pool_;
  KeyTree tree_;
  std::deque<Version*> events_;
  uint64_t first_event_ordinal_ = 0;
  int64_t visible_revision_ = 1;
  int64_t written_revision_ = 1;
  int64_t compaction_revision_ = -1;
  uint32_t sub_revision_ = 0;
  uint64_t history_bytes_ = 0;
  uint64_t live_bytes_ = 0;
  uint64_t live_digest_ = 0;
  uint64_t event_digest_ = 0;
  // Pinned revisions with their reference counts, sorted. There are few, and a vector avoids an allocation per read.
  std::vector<std::pair<int64_t, uint32_t>> pinned_revisions_;
  // Used only while loading a snapshot.
  std::vector<Version*> loaded_events_;
  std::string last_loaded_key_;
  Key* key_without_version_ = nullptr;  // it is not in the tree yet
  Version* last_loaded_version_ = nullptr;
  KeyTree::Path scratch_path_;
};

// Appends an mvccpb.KeyValue as field `field`. For a tombstone, only the key and mod revision are written.
void append_key_value(std::string& out, uint32_t field, const Version* version, bool keys_only);

}  // namespace conclave::keyspace
