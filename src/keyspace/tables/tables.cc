#include "keyspace/tables/tables.h"

#include <algorithm>
#include <array>

#include "base/assert.h"
#include "base/mark.h"
#include "base/raw_writer.h"
#include "keyspace/common/digest.h"
#include "keyspace/tables/clearance.h"

namespace conclave::keyspace {
namespace {

// Encodes big-endian so that byte order matches numeric order. Lease ids have their sign bit flipped for the same
// reason.
std::string encode_sortable_key(uint64_t number) {
  std::string key(8, '\0');
  store_le(key.data(), __builtin_bswap64(number));
  return key;
}
uint64_t decode_sortable_key(const std::string& key) {
  return __builtin_bswap64(load_le<uint64_t>(key.data()));
}
constexpr uint64_t kSignBit = uint64_t{1} << 63;
std::string key_of(LeaseId id) {
  return encode_sortable_key(static_cast<uint64_t>(id.value()) ^ kSignBit);
}
LeaseId lease_of(const std::string& key) {
  return LeaseId(static_cast<int64_t>(decode_sortable_key(key) ^ kSignBit));
}
std::string key_of(SessionId id) {
  return encode_sortable_key(id.value());
}
SessionId session_of(const std::string& key) {
  return SessionId(decode_sortable_key(key));
}

void encode_session(const Session& session, auto& writer) {
  writer.varint(session.id.value());
  writer.varint(static_cast<uint64_t>(session.lease.value()));
  writer.raw({session.secret_hash.data(), session.secret_hash.size()});
  writer.varint(session.incarnation);
  writer.varint(session.highest_sequence);
  writer.fixed(session.window);
  writer.sized(session.description);
}

uint64_t hash_of(const Session& session) {
  ASSERT(session.description.size() <= kSessionDescriptionBytesMax);
  // NOLINTNEXTLINE(cppcoreguidelines-pro-type-member-init): only the bytes that are written are read
  std::array<char, 5 * kVarintBytesMax + kSecretHashBytes + sizeof(session.window) + kSessionDescriptionBytesMax> bytes;
  RawWriter writer(bytes.data());
  encode_session(session, writer);
  return hash_bytes({bytes.data(), writer.at()}, static_cast<uint64_t>(TableKind::kSession));
}

}  // namespace

void LeaseKeys::insert(Key* key) {
  if (key_set_) {
    key_set_->insert(key);
  } else if (single_key_ == nullptr) {
    single_key_ = key;
  } else if (single_key_ != key) {
    key_set_ = std::make_unique<std::set<Key*, ByKeyBytes>>();
    key_set_->insert(single_key_);
    key_set_->insert(key);
    single_key_ = nullptr;
  }
}

void LeaseKeys::erase(Key* key) {
  if (key_set_) {
    if (const auto found = key_set_->find(key); found != key_set_->end()) key_set_->erase(found);
    if (key_set_->empty()) key_set_.reset();
  } else if (single_key_ == key) {
    single_key_ = nullptr;
  }
}

bool LeaseKeys::drop_up_to(size_t count) {
  single_key_ = nullptr;
  if (!key_set_) return true;
  while (count-- > 0 && !key_set_->empty()) key_set_->erase(key_set_->begin());
  if (!key_set_->empty()) return false;
  key_set_.reset();
  return true;
}

bool Session::was_applied(uint64_t sequence) const {
  if (sequence > highest_sequence) return false;
  uint64_t age = highest_sequence - sequence;
  // A sequence number older than the window counts as applied, because the client must have received the response to
  // that request before it sent the highest sequence number.
  return age >= kSessionDedupWindow || (window >> age & 1) != 0;
}

void Session::mark_applied(uint64_t sequence) {
  if (sequence > highest_sequence) {
    uint64_t shift = sequence - highest_sequence;
    window = shift >= kSessionDedupWindow ? 0 : window << shift;
    highest_sequence = sequence;
  }
  window |= uint64_t{1} << (highest_sequence - sequence);
}

Lease* Tables::lease(LeaseId id) {
  auto at = leases_.find(id);
  return at == leases_.end() || at->second.is_being_revoked ? nullptr : &at->second;
}

Session* Tables::session(SessionId id) {
  auto at = sessions_.find(id);
  if (at == sessions_.end() || lease(at->second.lease) == nullptr) return nullptr;
  return &at->second;
}

const Lease* Tables::visible_lease(LeaseId id) const {
  auto at = leases_.find(id);
  return at != leases_.end() && is_visible(at->second) ? &at->second : nullptr;
}

const Session* Tables::visible_session(SessionId id) const {
  auto at = sessions_.find(id);
  return at != sessions_.end() && visible_lease(at->second.lease) != nullptr ? &at->second : nullptr;
}

const Record* Tables::visible_record(ByteView key) const {
  if (!may_have_records(key)) return nullptr;
  auto at = records_.find(key);
  if (at == records_.end()) return nullptr;
  LeaseId lease = at->second.lease;
  return !lease.is_set() || visible_lease(lease) != nullptr ? &at->second : nullptr;
}

Lease& Tables::grant(LeaseId id, int64_t ttl_ms) {
  std::string key = key_of(id);
  before_change(TableKind::kLease, key);
  auto [at, added] = leases_.try_emplace(id);
  ASSERT(added);
  Lease& lease = at->second;
  lease.id = id;
  lease.ttl_ms = ttl_ms;
  lease.is_being_granted = true;
  after_change(TableKind::kLease, key);
  return lease;
}

void Tables::finish_grant(LeaseId id) {
  auto at = leases_.find(id);
  if (at != leases_.end()) at->second.is_being_granted = false;
}

bool Tables::remove_ended_lease(LeaseId id, uint32_t& units, std::vector<RecordChange>& changes) {
  auto at = leases_.find(id);
  if (at == leases_.end()) return true;
  Lease& lease = at->second;
  ASSERT(lease.is_being_revoked);
  while (!lease.records.empty()) {
    if (units == 0) return false;
    --units;
    std::string key = *lease.records.begin();
    erase_record(key);
    changes.push_back({std::move(key), true});
  }
  if (lease.session.is_set()) {
    std::string key = key_of(lease.session);
    before_change(TableKind::kSession, key);
    sessions_.erase(lease.session);
    after_change(TableKind::kSession, key);
  }
  if (lease.keys.size() > 0) lease_keys_to_free_.push_back(std::move(lease.keys));
  std::string key = key_of(id);
  before_change(TableKind::kLease, key);
  leases_.erase(at);
  after_change(TableKind::kLease, key);
  return true;
}

void Tables::open_session(Session session) {
  std::string key = key_of(session.id);
  before_change(TableKind::kSession, key);
  std::string lease_key = key_of(session.lease);
  before_change(TableKind::kLease, lease_key);
  leases_.at(session.lease).session = session.id;
  after_change(TableKind::kLease, lease_key);
  SessionId id = session.id;
  session.hash = hash_of(session);
  sessions_.insert_or_assign(id, std::move(session));
  after_change(TableKind::kSession, key);
}

// Every operation of a session comes here, so this does without the look-ups of before_change() and after_change().
void Tables::update_session(Session& session, uint64_t incarnation, std::optional<uint64_t> applied) {
  digest_ -= session.hash;
  if (!open_snapshots_.empty()) preserve_for_open_snapshots(TableKind::kSession, key_of(session.id));
  session.incarnation = std::max(session.incarnation, incarnation);
  if (applied) session.mark_applied(*applied);
  session.hash = hash_of(session);
  digest_ += session.hash;
}

void Tables::put_record(ByteView name, ByteView value, LeaseId lease, LogIndex index) {
  std::string key(name);
  before_change(TableKind::kRecord, key);
  const auto [at, added] = records_.try_emplace(key);
  Record& record = at->second;
  if (added) ++record_counts_[bucket_of(key)];
  record_bytes_ += (added ? key.size() : 0) + value.size() - record.value.size();
  task_outputs_.add_record(key, value.size(), 1);
  if (!added) task_outputs_.add_record(key, record.value.size(), -1);
  if (!added) namespaces_.add_record(key, record.value.size(), -1);
  namespaces_.add_record(key, value.size(), 1);
  if (name.starts_with(kNamespaceRecordPrefix)) namespaces_.define(name.substr(kNamespaceRecordPrefix.size()), value);
  if (has_prefix(name, kClosedQueueRecordPrefix))
    closed_queues_.set(name.substr(kClosedQueueRecordPrefix.size()), value);
  if (record.lease != lease) {
    auto old = leases_.find(record.lease);
    if (old != leases_.end()) old->second.records.erase(key);
    if (lease.is_set()) leases_.at(lease).records.insert(key);
  }
  record.value.assign(value);
  record.lease = lease;
  record.last_write_index = index;
  if (key == kAccessRulesVersionKey) access_rules_version_ = lease.is_set() ? 0 : decode_number_record(value);
  after_change(TableKind::kRecord, key);
}

void Tables::erase_record(ByteView name) {
  auto at = records_.find(name);
  if (at == records_.end()) return;
  std::string key = at->first;
  before_change(TableKind::kRecord, key);
  auto lease = leases_.find(at->second.lease);
  if (lease != leases_.end()) lease->second.records.erase(key);
  record_bytes_ -= key.size() + at->second.value.size();
  task_outputs_.add_record(key, at->second.value.size(), -1);
  namespaces_.add_record(key, at->second.value.size(), -1);
  if (key.starts_with(kNamespaceRecordPrefix)) namespaces_.define(key.substr(kNamespaceRecordPrefix.size()), {});
  if (has_prefix(key, kClosedQueueRecordPrefix)) closed_queues_.erase(key.substr(kClosedQueueRecordPrefix.size()));
  --record_counts_[bucket_of(key)];
  records_.erase(at);
  if (key == kAccessRulesVersionKey) access_rules_version_ = 0;
  after_change(TableKind::kRecord, key);
}

bool Tables::free_garbage_slice(uint32_t units) {
  if (lease_keys_to_free_.empty()) return false;
  if (lease_keys_to_free_.back().drop_up_to(units)) lease_keys_to_free_.pop_back();
  return true;
}

bool Tables::encode_entry(const TablesSnapshot::EntryKey& name, std::string& out) const {
  out.clear();
  ByteWriter writer(out);
  switch (static_cast<TableKind>(name.first)) {
    case TableKind::kLease: {
      auto at = leases_.find(lease_of(name.second));
      if (at == leases_.end()) return false;
      writer.varint(static_cast<uint64_t>(at->second.id.value()));
      writer.varint(static_cast<uint64_t>(at->second.ttl_ms));
      // The remaining TTL is stored as the full TTL, because a new leader restarts every lease.
      writer.varint(static_cast<uint64_t>(at->second.ttl_ms));
      return true;
    }
    case TableKind::kSession: {
      auto at = sessions_.find(session_of(name.second));
      if (at == sessions_.end()) return false;
      encode_session(at->second, writer);
      return true;
    }
    case TableKind::kRecord: {
      auto at = records_.find(name.second);
      if (at == records_.end()) return false;
      writer.sized(at->first);
      writer.sized(at->second.value);
      writer.varint(static_cast<uint64_t>(at->second.lease.value()));
      writer.varint(at->second.last_write_index.value());
      return true;
    }
  }
  return false;
}

uint64_t Tables::entry_hash(TableKind kind, const std::string& key) {
  TablesSnapshot::EntryKey name{static_cast<uint8_t>(kind), key};
  return encode_entry(name, scratch_) ? hash_bytes(scratch_, static_cast<uint64_t>(kind)) : 0;
}

void Tables::before_change(TableKind kind, const std::string& key) {
  digest_ -= entry_hash(kind, key);
  if (!open_snapshots_.empty()) preserve_for_open_snapshots(kind, key);
}

void Tables::after_change(TableKind kind, const std::string& key) {
  digest_ += entry_hash(kind, key);
}

void Tables::preserve_for_open_snapshots(TableKind kind, const std::string& key) {
  TablesSnapshot::EntryKey name{static_cast<uint8_t>(kind), key};
  for (TablesSnapshot* tables_snapshot : open_snapshots_) {
    if (tables_snapshot->finished_ || name <= tables_snapshot->last_read_entry_ ||
        tables_snapshot->original_entries_.contains(name))
      continue;
    REACHED(keyspace_shadow_preserved);
    std::string encoded;
    bool present = encode_entry(name, encoded);
    tables_snapshot->original_entries_.emplace(name, present ? std::optional(std::move(encoded)) : std::nullopt);
  }
}

std::optional<TablesSnapshot::EntryKey> Tables::entry_after(const TablesSnapshot::EntryKey& name) const {
  auto kind = [&](TableKind wanted) { return name.first == static_cast<uint8_t>(wanted); };
  auto named = [](TableKind wanted, std::string key) {
    return TablesSnapshot::EntryKey{static_cast<uint8_t>(wanted), std::move(key)};
  };
  if (name.first <= static_cast<uint8_t>(TableKind::kLease)) {
    auto at = kind(TableKind::kLease) ? leases_.upper_bound(lease_of(name.second)) : leases_.begin();
    if (at != leases_.end()) return named(TableKind::kLease, key_of(at->first));
  }
  if (name.first <= static_cast<uint8_t>(TableKind::kSession)) {
    auto at = kind(TableKind::kSession) ? sessions_.upper_bound(session_of(name.second)) : sessions_.begin();
    if (at != sessions_.end()) return named(TableKind::kSession, key_of(at->first));
  }
  auto at = kind(TableKind::kRecord) ? records_.upper_bound(name.second) : records_.begin();
  if (at != records_.end()) return named(TableKind::kRecord, at->first);
  return std::nullopt;
}

bool Tables::next_entry(TablesSnapshot& tables_snapshot, TableKind& kind, std::string& encoded) {
  while (true) {
    std::optional<TablesSnapshot::EntryKey> live = entry_after(tables_snapshot.last_read_entry_);
    auto saved = tables_snapshot.original_entries_.begin();
    bool from_saved = saved != tables_snapshot.original_entries_.end() && (!live || saved->first <= *live);
    if (!from_saved && !live) {
      tables_snapshot.finished_ = true;
      return false;
    }
    if (from_saved) {
      tables_snapshot.last_read_entry_ = saved->first;
      bool present = saved->second.has_value();
      if (present) encoded = std::move(*saved->second);
      tables_snapshot.original_entries_.erase(saved);
      if (!present) continue;  // the entry was created after the snapshot began
    } else {
      tables_snapshot.last_read_entry_ = *live;
      bool present = encode_entry(*live, encoded);
      ASSERT(present);
    }
    kind = static_cast<TableKind>(tables_snapshot.last_read_entry_.first);
    return true;
  }
}

bool Tables::load_entry(TableKind kind, ByteView encoded) {
  ByteReader reader(encoded);
  switch (kind) {
    case TableKind::kLease: {
      LeaseId id(static_cast<int64_t>(reader.varint()));
      uint64_t ttl_ms = reader.varint();
      uint64_t remaining_ms = reader.varint();
      if (!reader.finished() || !id.is_set() || ttl_ms > static_cast<uint64_t>(kLeaseTtlMsMax) ||
          remaining_ms != ttl_ms || leases_.contains(id)) {
        return false;
      }
      grant(id, static_cast<int64_t>(ttl_ms)).is_being_granted = false;
      return true;
    }
    case TableKind::kSession: {
      Session session;
      session.id = SessionId(reader.varint());
      session.lease = LeaseId(static_cast<int64_t>(reader.varint()));
      ByteView hash = reader.raw(kSecretHashBytes);
      session.incarnation = reader.varint();
      session.highest_sequence = reader.varint();
      session.window = reader.fixed<uint64_t>();
      session.description = std::string(reader.sized());
      auto lease = leases_.find(session.lease);
      if (!reader.finished() || !session.id.is_set() || lease == leases_.end() || lease->second.session.is_set() ||
          sessions_.contains(session.id) || session.description.size() > kSessionDescriptionBytesMax ||
          session.highest_sequence > kProtocolNumberMax || session.incarnation > kProtocolNumberMax) {
        return false;
      }
      std::copy(hash.begin(), hash.end(), session.secret_hash.begin());
      open_session(std::move(session));
      return true;
    }
    case TableKind::kRecord: {
      ByteView key = reader.sized();
      ByteView value = reader.sized();
      LeaseId lease(static_cast<int64_t>(reader.varint()));
      LogIndex index(reader.varint());
      if (!reader.finished() || key.empty() || records_.find(key) != records_.end() ||
          (lease.is_set() && !leases_.contains(lease))) {
        return false;
      }
      put_record(key, value, lease, index);
      return true;
    }
  }
  return false;
}

}  // namespace conclave::keyspace
