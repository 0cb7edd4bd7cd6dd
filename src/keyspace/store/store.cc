#include "keyspace/store/store.h"

#include <algorithm>

#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/common/digest.h"
#include "keyspace/common/wire.h"

namespace conclave::keyspace {
namespace {

uint64_t hash_version(const Version* version) {
  uint64_t hash = hash_bytes(version->key->bytes(), static_cast<uint64_t>(version->mod));
  if (version->is_tombstone()) return mix(hash, version->sub_revision());
  hash = hash_bytes(version->value(), hash);
  hash = mix(hash, static_cast<uint64_t>(version->create));
  hash = mix(hash, static_cast<uint64_t>(version->version));
  return mix(hash, static_cast<uint64_t>(version->lease()) ^ 0x6c65617365ULL);
}

// A key's share of the tree, whose nodes are about two thirds full.
constexpr size_t kTreeBytesPerKey = 40;

uint64_t size_without_versions(const Key* key) {
  return key->allocated_bytes() + kTreeBytesPerKey;
}

uint64_t live_size(const Version* version) {
  return Store::live_bytes_of(version->key->bytes().size(), version->value().size());
}

}  // namespace

Store::Store() : tree_(pool_) {}

Store::~Store() {
  for (KeyTree::Position at = tree_.lower_bound({}); !at.is_end(); KeyTree::advance(at)) {
    Key* key = KeyTree::key_at(at);
    while (key->head != nullptr) free_version(std::exchange(key->head, key->head->previous));
    pool_.free(key, key->allocated_bytes());
  }
  if (key_without_version_ != nullptr) pool_.free(key_without_version_, key_without_version_->allocated_bytes());
}

uint64_t Store::live_bytes_of(size_t key_bytes, size_t value_bytes) {
  return sizeof(Key) + key_bytes + sizeof(Version) + value_bytes + kTreeBytesPerKey;
}

Version* Store::make_version(Key* key, const NewVersion& fields) {
  size_t lease_bytes = fields.lease != 0 ? sizeof(int64_t) : 0;
  Version* version = static_cast<Version*>(pool_.allocate(sizeof(Version) + lease_bytes + fields.value.size()));
  version->mod = fields.mod;
  version->create = fields.create;
  version->version = fields.version;
  version->previous = nullptr;
  version->key = key;
  version->value_size = static_cast<uint32_t>(fields.value.size());
  version->sub_revision_and_flags = fields.sub_revision | (fields.tombstone ? Version::kTombstoneFlag : 0) |
                                    (fields.lease != 0 ? Version::kHasLeaseFlag : 0);
  if (lease_bytes != 0) std::memcpy(version->trailing_bytes(), &fields.lease, lease_bytes);
  if (!fields.value.empty())
    std::memcpy(version->trailing_bytes() + lease_bytes, fields.value.data(), fields.value.size());
  return version;
}

Key* Store::make_key(ByteView bytes) {
  Key* key = static_cast<Key*>(pool_.allocate(sizeof(Key) + bytes.size()));
  key->head = nullptr;
  key->size = static_cast<uint32_t>(bytes.size());
  key->deletion_note = 0;
  std::memcpy(key + 1, bytes.data(), bytes.size());
  return key;
}

void Store::free_version(Version* version) {
  history_bytes_ -= version->allocated_bytes();
  pool_.free(version, version->allocated_bytes());
}

uint32_t Store::next_sub_revision(int64_t revision) {
  ASSERT_CMP(revision, >, visible_revision_);
  ASSERT_CMP(revision, >=, written_revision_);
  if (revision != written_revision_) {
    written_revision_ = revision;
    sub_revision_ = 0;
  }
  ASSERT_CMP(sub_revision_, <, Version::kSubRevisionMax);
  return sub_revision_++;
}

void Store::append_to_event_log(Version* version) {
  events_.push_back(version);
  event_digest_ = mix(event_digest_, hash_version(version));
}

Version* Store::put(ByteView key, ByteView value, int64_t lease, int64_t revision) {
  tree_.find(key, scratch_path_);
  return append(scratch_path_, key, value, lease, revision);
}

Version* Store::put_keeping_value(ByteView key, int64_t lease, int64_t revision) {
  tree_.find(key, scratch_path_);
  Key* record = scratch_path_.key();
  ByteView value = record != nullptr && !record->head->is_tombstone() ? record->head->value() : ByteView();
  return append(scratch_path_, key, value, lease, revision);
}

Version* Store::append(KeyTree::Path& path, ByteView key_bytes, ByteView value, int64_t lease, int64_t revision) {
  uint32_t sub_revision = next_sub_revision(revision);
  Key* key = path.key();
  Version* before = key != nullptr ? key->head : nullptr;
  bool live_keys = before != nullptr && !before->is_tombstone();
  bool is_new = key == nullptr;
  if (is_new) key = make_key(key_bytes);
  Version* version = make_version(key, {.mod = revision,
                                        .create = live_keys ? before->create : revision,
                                        .version = live_keys ? before->version + 1 : 1,
                                        .lease = lease,
                                        .sub_revision = sub_revision,
                                        .tombstone = false,
                                        .value = value});
  version->previous = before;
  key->head = version;
  if (is_new) {
    tree_.insert(path, key, revision);
  } else if (!live_keys) {
    tree_.set_create_revision(path, revision);
    history_bytes_ -= size_without_versions(key);
  }
  if (live_keys && before->is_moved_claim()) version->sub_revision_and_flags |= Version::kMovedClaimFlag;
  if (lease != 0 || (live_keys && before->lease() != 0)) KeyTree::set_leased(path, version->is_in_line());
  if (live_keys) {
    live_digest_ -= hash_version(before);
    history_bytes_ += before->allocated_bytes();
    live_bytes_ -= live_size(before);
  }
  live_bytes_ += live_size(version);
  uint64_t hash = hash_version(version);
  live_digest_ += hash;
  events_.push_back(version);
  event_digest_ = mix(event_digest_, hash);
  return version;
}

void Store::mark_moved_claim(ByteView key) {
  tree_.find(key, scratch_path_);
  scratch_path_.key()->head->sub_revision_and_flags |= Version::kMovedClaimFlag;
  KeyTree::set_leased(scratch_path_, true);
}

Version* Store::delete_key(const KeyTree::Path& path, int64_t revision, uint8_t note) {
  Key* key = path.key();
  ASSERT(key != nullptr);
  key->deletion_note = note;
  Version* before = key->head;
  ASSERT(!before->is_tombstone());
  Version* version = make_version(key, {.mod = revision,
                                        .create = 0,
                                        .version = 0,
                                        .lease = 0,
                                        .sub_revision = next_sub_revision(revision),
                                        .tombstone = true,
                                        .value = {}});
  version->previous = before;
  key->head = version;
  live_digest_ -= hash_version(before);
  history_bytes_ += before->allocated_bytes() + version->allocated_bytes() + size_without_versions(key);
  live_bytes_ -= live_size(before);
  if (before->is_in_line()) KeyTree::set_leased(path, false);
  tree_.set_create_revision(path, 0);
  append_to_event_log(version);
  return version;
}

void Store::publish(int64_t revision) {
  ASSERT_CMP(revision, >=, written_revision_);
  visible_revision_ = revision;
  written_revision_ = revision;
  sub_revision_ = 0;
}

const Version* Store::live_version(ByteView key) const {
  const Key* record = tree_.find(key);
  return record != nullptr && !record->head->is_tombstone() ? record->head : nullptr;
}

const Version* Store::version_at_revision(const Key* key, int64_t revision) {
  const Version* version = key->head;
  while (version != nullptr && version->mod > revision) version = version->previous;
  return version != nullptr && !version->is_tombstone() ? version : nullptr;
}

uint64_t Store::first_event_at_or_after(int64_t revision) const {
  // Most lookups are for recent revisions, so search backwards in doubling steps to avoid touching old history.
  size_t end = events_.size();
  size_t begin = end;
  for (size_t step = 1; begin > 0; step *= 2) {
    begin = end - std::min(end, step);
    if (events_[begin]->mod < revision) break;
    end = begin;
  }
  const auto at =
      std::lower_bound(events_.begin() + static_cast<ptrdiff_t>(begin), events_.begin() + static_cast<ptrdiff_t>(end),
                       revision, [](const Version* event, int64_t wanted) { return event->mod < wanted; });
  return first_event_ordinal_ + static_cast<uint64_t>(at - events_.begin());
}

const Version* Store::version_before(const Version* event) const {
  // If the previous revision is compacted, return null, whether or not its versions have been freed yet.
  if (event->mod <= compaction_revision_) return nullptr;
  const Version* version = event->previous;
  while (version != nullptr && version->mod == event->mod) version = version->previous;
  return version != nullptr && !version->is_tombstone() ? version : nullptr;
}

int64_t Store::freeable_revision_limit() const {
  if (pinned_revisions_.empty()) return compaction_revision_;
  return std::min(compaction_revision_, pinned_revisions_.front().first);
}

bool Store::has_garbage() const {
  return !events_.empty() && events_.front()->mod < freeable_revision_limit();
}

bool Store::free_garbage_slice(uint32_t units) {
  int64_t limit = freeable_revision_limit();
  bool worked = false;
  while (units > 0 && !events_.empty() && events_.front()->mod < limit) {
    Version* event = events_.front();
    events_.pop_front();
    ++first_event_ordinal_;
    free_event(event);
    --units;
    worked = true;
  }
  return worked;
}

// Drops a compacted event and frees the version that it replaced. The event's own version stays, because readers may
// still see it. If it is a tombstone and the key's newest version, it is freed together with the key; an overwritten
// tombstone is freed with the event that overwrote it.
void Store::free_event(Version* event) {
  if (event->previous != nullptr) {
    ASSERT(event->previous->previous == nullptr);
    free_version(event->previous);
    event->previous = nullptr;
  }
  if (!event->is_tombstone() || event->key->head != event) return;
  Key* key = event->key;
  tree_.find(key->bytes(), scratch_path_);
  ASSERT(scratch_path_.key() == key);
  tree_.erase(scratch_path_);
  free_version(event);
  history_bytes_ -= size_without_versions(key);
  pool_.free(key, key->allocated_bytes());
}

int64_t Store::median_event_revision() const {
  if (events_.empty()) return compaction_revision_;
  return events_[events_.size() / 2]->mod;
}

void Store::pin(int64_t revision) {
  auto at = std::lower_bound(pinned_revisions_.begin(), pinned_revisions_.end(), std::pair(revision, uint32_t{0}));
  if (at == pinned_revisions_.end() || at->first != revision) at = pinned_revisions_.insert(at, {revision, 0});
  ++at->second;
}

void Store::unpin(int64_t revision) {
  auto at = std::lower_bound(pinned_revisions_.begin(), pinned_revisions_.end(), std::pair(revision, uint32_t{0}));
  ASSERT(at != pinned_revisions_.end() && at->first == revision);
  if (--at->second == 0) pinned_revisions_.erase(at);
}

Key* Store::load_key(ByteView bytes) {
  if (bytes.empty() || (tree_.size() > 0 && bytes <= last_loaded_key_)) return nullptr;
  last_loaded_key_.assign(bytes);
  last_loaded_version_ = nullptr;
  key_without_version_ = make_key(bytes);
  return key_without_version_;
}

bool Store::load_version(Key* key, const LoadedVersion& loaded) {
  bool fits =
      last_loaded_version_ == nullptr || std::pair(loaded.mod, loaded.sub_revision) <
                                             std::pair(last_loaded_version_->mod, last_loaded_version_->sub_revision());
  if (!fits || loaded.mod < 2 || loaded.sub_revision >= Version::kSubRevisionMax ||
      (loaded.tombstone ? loaded.create != 0 || loaded.version != 0 || loaded.lease != 0 || !loaded.value.empty()
                        : loaded.create < 2 || loaded.create > loaded.mod || loaded.version < 1)) {
    return false;
  }
  Version* version = make_version(key, {.mod = loaded.mod,
                                        .create = loaded.create,
                                        .version = loaded.version,
                                        .lease = loaded.lease,
                                        .sub_revision = loaded.sub_revision,
                                        .tombstone = loaded.tombstone,
                                        .value = loaded.value});
  if (last_loaded_version_ == nullptr) {
    key->head = version;
    tree_.find(key->bytes(), scratch_path_);
    tree_.insert(scratch_path_, key, loaded.create);
    KeyTree::set_leased(scratch_path_, loaded.lease != 0);
    key_without_version_ = nullptr;
    if (loaded.tombstone) {
      history_bytes_ += size_without_versions(key);
    } else {
      live_digest_ += hash_version(version);
      live_bytes_ += live_size(version);
    }
  } else {
    last_loaded_version_->previous = version;
  }
  if (last_loaded_version_ != nullptr || loaded.tombstone) history_bytes_ += version->allocated_bytes();
  last_loaded_version_ = version;
  loaded_events_.push_back(version);
  return true;
}

bool Store::finish_load(int64_t visible_revision, int64_t compaction_revision, uint64_t event_digest) {
  struct Ordered {
    int64_t mod;
    uint32_t sub_revision;
    Version* version;
  };
  std::vector<Ordered> ordered;
  for (Version* version : loaded_events_) {
    // Versions below the compaction revision are readable but no longer part of the event log.
    if (version->mod >= compaction_revision) ordered.push_back({version->mod, version->sub_revision(), version});
  }
  std::sort(ordered.begin(), ordered.end(), [](const Ordered& a, const Ordered& b) {
    return a.mod != b.mod ? a.mod < b.mod : a.sub_revision < b.sub_revision;
  });
  for (size_t i = 0; i < ordered.size(); ++i) {
    if (ordered[i].mod > visible_revision) return false;
    if (i > 0 && ordered[i].mod == ordered[i - 1].mod && ordered[i].sub_revision == ordered[i - 1].sub_revision)
      return false;
    events_.push_back(ordered[i].version);
  }
  loaded_events_ = {};
  last_loaded_key_ = {};
  last_loaded_version_ = nullptr;
  visible_revision_ = visible_revision;
  written_revision_ = visible_revision;
  compaction_revision_ = compaction_revision;
  event_digest_ = event_digest;
  return true;
}

void append_key_value(std::string& out, uint32_t field, const Version* version, bool keys_only) {
  ByteView key = version->key->bytes();
  ByteView value = keys_only ? ByteView() : version->value();
  int64_t lease = version->lease();
  auto number_size = [](int64_t number) { return number == 0 ? 0 : 1 + varint_size(static_cast<uint64_t>(number)); };
  size_t size = 1 + varint_size(key.size()) + key.size() + number_size(version->create) + number_size(version->mod) +
                number_size(version->version) + number_size(lease);
  if (!value.empty()) size += 1 + varint_size(value.size()) + value.size();
  append_varint(out, (uint64_t{field} << 3) | static_cast<uint64_t>(WireType::kBytes));
  append_varint(out, size);
  append_message_field(out, 1, key);
  append_int64_field(out, 2, version->create);
  append_int64_field(out, 3, version->mod);
  append_int64_field(out, 4, version->version);
  append_bytes_field(out, 5, value);
  append_int64_field(out, 6, lease);
}

}  // namespace conclave::keyspace
