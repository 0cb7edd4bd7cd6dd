#include "keyspace/snapshot.h"

#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/common/limits.h"
#include "keyspace/common/wire.h"
#include "keyspace/tables/moved_claim_record.h"

namespace conclave::keyspace {
namespace {

constexpr uint32_t kFormatVersion = 1;

// Record types. They are stored on disk, so never renumber them.
constexpr uint8_t kHeader = 1;
constexpr uint8_t kTable = 2;
constexpr uint8_t kKey = 3;
constexpr uint8_t kVersion = 4;
constexpr uint8_t kEnd = 5;

// Flags of a version.
constexpr uint8_t kTombstoneFlag = 1;

uint64_t to_unsigned(int64_t number) {
  return static_cast<uint64_t>(number);
}

}  // namespace

SnapshotReader::SnapshotReader(Keyspace& keyspace)
    : keyspace_(keyspace),
      index_(keyspace.applied()),
      revision_(keyspace.store().visible_revision()),
      compaction_revision_(keyspace.store().compaction_revision()),
      event_digest_(keyspace.store().event_digest()),
      digest_(keyspace.digest()) {
  keyspace_.store().pin(compaction_revision_);
  keyspace_.tables().attach(&tables_snapshot_);
}

SnapshotReader::~SnapshotReader() {
  keyspace_.store().unpin(compaction_revision_);
  keyspace_.tables().detach(&tables_snapshot_);
}

void SnapshotReader::append_record(std::string& out, uint8_t type, ByteView payload) {
  ByteWriter writer(out);
  writer.fixed(type);
  writer.sized(payload);
  ++record_count_;
}

bool SnapshotReader::read(std::string& out, uint32_t units) {
  while (stage_ != Stage::kDone) {
    if (units == 0) return false;
    switch (stage_) {
      case Stage::kHeader: {
        scratch_.clear();
        ByteWriter writer(scratch_);
        writer.fixed(kFormatVersion);
        writer.varint(index_.value());
        writer.varint(to_unsigned(revision_));
        writer.varint(to_unsigned(compaction_revision_));
        writer.fixed(event_digest_);
        writer.fixed(digest_);
        append_record(out, kHeader, scratch_);
        stage_ = Stage::kTables;
        break;
      }
      case Stage::kTables: {
        TableKind kind{};
        std::string encoded;
        if (!keyspace_.tables().next_entry(tables_snapshot_, kind, encoded)) {
          stage_ = Stage::kKeys;
          break;
        }
        scratch_.assign(1, static_cast<char>(kind));
        scratch_.append(encoded);
        append_record(out, kTable, scratch_);
        units -= std::min<uint32_t>(units, 2 + static_cast<uint32_t>(encoded.size() / 1024));
        break;
      }
      case Stage::kKeys:
        if (!read_keys(out, units)) return false;
        stage_ = Stage::kEnd;
        break;
      case Stage::kEnd: {
        scratch_.clear();
        ByteWriter(scratch_).varint(record_count_);
        append_record(out, kEnd, scratch_);
        stage_ = Stage::kDone;
        break;
      }
      case Stage::kDone:
        break;
    }
  }
  return true;
}

bool SnapshotReader::read_keys(std::string& out, uint32_t& units) {
  const KeyTree& tree = keyspace_.store().tree();
  KeyTree::Position at = tree.lower_bound(has_resume_key_ ? ByteView(resume_key_) : ByteView());
  for (; !at.is_end(); KeyTree::advance(at)) {
    const Key* key = KeyTree::key_at(at);
    if (units == 0 || !read_key(key, out, units)) {
      has_resume_key_ = true;
      resume_key_.assign(key->bytes());
      return false;
    }
  }
  return true;
}

// Writes the versions of one key that are still readable at or above the compaction revision, newest first.
bool SnapshotReader::read_key(const Key* key, std::string& out, uint32_t& units) {
  const Version* version = resume_version_;
  if (version == nullptr) {
    version = key->head;
    key_record_written_ = false;
    compaction_version_written_ = false;
    units -= std::min<uint32_t>(units, 1);
  }
  for (; version != nullptr; version = version->previous) {
    // Never pause at the newest version, which may be freed before the next slice.
    if (units == 0 && version != key->head) {
      resume_version_ = version;
      return false;
    }
    if (version->mod > revision_) {
      units -= std::min<uint32_t>(units, 1);
      continue;
    }
    bool below = version->mod < compaction_revision_;
    // Skip compacted versions, so that the output does not depend on whether they have been freed.
    if (below && (compaction_version_written_ || version->is_tombstone())) break;
    if (!key_record_written_) {
      append_record(out, kKey, key->bytes());
      key_record_written_ = true;
    }
    if (version->mod == compaction_revision_) compaction_version_written_ = true;
    scratch_.clear();
    ByteWriter writer(scratch_);
    writer.fixed(static_cast<uint8_t>(version->is_tombstone() ? kTombstoneFlag : 0));
    writer.varint(to_unsigned(version->mod));
    writer.varint(version->sub_revision());
    if (!version->is_tombstone()) {
      writer.varint(to_unsigned(version->create));
      writer.varint(to_unsigned(version->version));
      writer.varint(to_unsigned(version->lease()));
      writer.raw(version->value());
    }
    append_record(out, kVersion, scratch_);
    units -= std::min<uint32_t>(units, 1 + version->value_size / 1024);
    if (below) break;
  }
  resume_version_ = nullptr;
  return true;
}

Status SnapshotLoader::feed(ByteView bytes) {
  // Complete records are parsed in place. Only a record that spans chunks is buffered.
  if (!partial_record_.empty()) {
    partial_record_.append(bytes);
    bytes = partial_record_;
  }
  while (true) {
    ByteReader reader(bytes);
    uint8_t type = reader.fixed<uint8_t>();
    uint64_t size = reader.varint();
    // A record header takes up to 11 bytes, so a shorter input may just be incomplete.
    if (!reader.ok() && bytes.size() < 11) break;
    if (!reader.ok() || size > kSnapshotRecordBytesMax) {
      return fail(ErrorCode::kMalformed, "snapshot record {}: bad frame", record_count_);
    }
    if (reader.rest().size() < size) break;
    ByteView payload = reader.raw(size);
    RETURN_IF_ERROR(load_record(type, payload));
    ++record_count_;
    bytes = reader.rest();
  }
  partial_record_ = std::string(bytes);
  return {};
}

Status SnapshotLoader::load_record(uint8_t type, ByteView payload) {
  auto malformed = [this](const char* what) {
    return fail(ErrorCode::kMalformed, "snapshot record {}: {}", record_count_, what);
  };
  if (end_seen_) return malformed("after the end");
  if (header_seen_ == (type == kHeader)) return malformed("header out of place");
  ByteReader reader(payload);
  switch (type) {
    case kHeader: {
      if (reader.fixed<uint32_t>() != kFormatVersion)
        return fail(ErrorCode::kVersion, "snapshot of a format not known here");
      index_ = LogIndex(reader.varint());
      revision_ = static_cast<int64_t>(reader.varint());
      compaction_revision_ = static_cast<int64_t>(reader.varint());
      event_digest_ = reader.fixed<uint64_t>();
      digest_ = reader.fixed<uint64_t>();
      if (!reader.finished() || revision_ < 1 || compaction_revision_ < -1 || compaction_revision_ > revision_)
        return malformed("bad header");
      if (keyspace_.applied() != LogIndex() || keyspace_.store().tree().size() != 0) {
        return fail(ErrorCode::kInvalidArgument, "the keyspace is not new");
      }
      header_seen_ = true;
      return {};
    }
    case kTable: {
      uint8_t kind = reader.fixed<uint8_t>();
      if (!reader.ok() || current_key_ != nullptr ||
          !keyspace_.tables_.load_entry(static_cast<TableKind>(kind), reader.rest())) {
        return malformed("bad table entry");
      }
      return {};
    }
    case kKey: {
      RETURN_IF_ERROR(finish_key());
      current_key_ = keyspace_.store_.load_key(payload);
      if (current_key_ == nullptr) return malformed("key out of order");
      key_has_version_ = false;
      return {};
    }
    case kVersion:
      return load_version_record(payload);
    case kEnd: {
      RETURN_IF_ERROR(finish_key());
      uint64_t records = reader.varint();
      if (!reader.finished() || records != record_count_) return malformed("bad end");
      end_seen_ = true;
      return {};
    }
    default:
      return malformed("unknown type");
  }
}

Status SnapshotLoader::finish_key() {
  if (current_key_ != nullptr && !key_has_version_) {
    return fail(ErrorCode::kMalformed, "snapshot record {}: key without version", record_count_);
  }
  return {};
}

Status SnapshotLoader::load_version_record(ByteView payload) {
  auto malformed = [this] { return fail(ErrorCode::kMalformed, "snapshot record {}: bad version", record_count_); };
  if (current_key_ == nullptr) return malformed();
  ByteReader reader(payload);
  Store::LoadedVersion loaded;
  uint8_t flags = reader.fixed<uint8_t>();
  if (flags > kTombstoneFlag) return malformed();
  loaded.tombstone = flags == kTombstoneFlag;
  loaded.mod = static_cast<int64_t>(reader.varint());
  uint64_t sub_revision = reader.varint();
  if (!reader.ok() || sub_revision >= Version::kSubRevisionMax) return malformed();
  loaded.sub_revision = static_cast<uint32_t>(sub_revision);
  if (!loaded.tombstone) {
    loaded.create = static_cast<int64_t>(reader.varint());
    loaded.version = static_cast<int64_t>(reader.varint());
    loaded.lease = static_cast<int64_t>(reader.varint());
    loaded.value = reader.rest();
  } else if (!reader.rest().empty()) {
    return malformed();
  }
  if (!reader.ok() || loaded.value.size() > kEntryBytesMax) return malformed();
  Lease* lease = nullptr;
  if (!key_has_version_ && loaded.lease != 0) {
    lease = keyspace_.tables_.lease(LeaseId(loaded.lease));
    if (lease == nullptr) return malformed();
  }
  if (!keyspace_.store_.load_version(current_key_, loaded)) return malformed();
  if (lease != nullptr) lease->keys.insert(current_key_);
  key_has_version_ = true;
  return {};
}

Status SnapshotLoader::finish() {
  if (!end_seen_ || !partial_record_.empty()) return fail(ErrorCode::kMalformed, "snapshot is cut short");
  if (!keyspace_.store_.finish_load(revision_, compaction_revision_, event_digest_)) {
    return fail(ErrorCode::kMalformed, "snapshot: events out of order");
  }
  const auto& records = keyspace_.tables_.records();
  for (auto at = records.lower_bound(kMovedClaimRecordPrefix);
       at != records.end() && at->first.starts_with(kMovedClaimRecordPrefix); ++at) {
    const ByteView key = ByteView(at->first).substr(kMovedClaimRecordPrefix.size());
    if (keyspace_.store_.live_version(key) != nullptr) keyspace_.store_.mark_moved_claim(key);
  }
  NamespaceCount count;
  for (uint32_t units = UINT32_MAX; !count.run(keyspace_.store_, keyspace_.tables_, units);) units = UINT32_MAX;
  keyspace_.applied_index_ = index_;
  keyspace_.applying_index_ = index_;
  keyspace_.watch_hub_.mark_all_dispatched();
  if (keyspace_.digest() != digest_) {
    REACHED(keyspace_snapshot_digest_differs);
    return fail(ErrorCode::kMalformed, "snapshot: the state loaded is not the state written");
  }
  return {};
}

}  // namespace conclave::keyspace
