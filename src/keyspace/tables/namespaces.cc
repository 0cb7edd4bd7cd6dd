#include "keyspace/tables/namespaces.h"

#include <algorithm>
#include <charconv>
#include <iterator>
#include <utility>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "keyspace/store/store.h"
#include "keyspace/tables/tables.h"

namespace conclave::keyspace {
namespace {

constexpr uint8_t kNamespaceFormatVersion = 1;
// It adds the move, and is written only for a namespace that has had one.
constexpr uint8_t kNamespaceWithMoveFormatVersion = 2;
// It adds the limit of schedules, and is written only for a namespace that has one. The move is optional.
constexpr uint8_t kNamespaceWithSchedulesFormatVersion = 3;
constexpr std::string_view kSessionOwnerPart = "/session/";
constexpr std::string_view kLeaseOwnerPart = "/lease/";

// The prefixes of one map are disjoint, so only the last one that is not above the key can match.
template <class ByPrefix>
const Namespace* find_containing(const ByPrefix& by_prefix, ByteView key) {
  const auto after = by_prefix.upper_bound(key);
  return after != by_prefix.begin() && key.starts_with(std::prev(after)->first) ? std::prev(after)->second : nullptr;
}

template <class ByPrefix>
const Namespace* find_overlapping(const ByPrefix& by_prefix, ByteView prefix) {
  const auto below = by_prefix.lower_bound(prefix);
  if (below != by_prefix.end() && below->first.starts_with(prefix)) return below->second;
  return find_containing(by_prefix, prefix);
}

// No prefix of a namespace ends with 0xff.
OwnedRange range_below(std::string_view kind, ByteView prefix, bool has_records) {
  OwnedRange range{.begin = std::string(kind).append(prefix), .has_records = has_records, .kind = kind};
  range.end = range.begin;
  ++range.end.back();
  return range;
}

void add_ranges_of_kind(const OwnedKind& kind, ByteView prefix, bool has_records, std::vector<OwnedRange>& ranges) {
  // The queue "team" belongs to the prefix "team/". Its key ends there, or goes on with a zero byte.
  if (!kind.is_followed_by_key && prefix.ends_with('/')) {
    const std::string named = std::string(kind.start).append(prefix.substr(0, prefix.size() - 1));
    ranges.push_back({.begin = named, .end = named + '\1', .has_records = has_records, .kind = kind.start});
  }
  ranges.push_back(range_below(kind.start, prefix, has_records));
}

size_t limits_in_version(uint8_t version) {
  return version == kNamespaceWithSchedulesFormatVersion ? kLimitCount : std::to_underlying(Limit::kSchedules);
}

void write_move(const MoveRecord& move, ByteWriter& writer) {
  for (const uint64_t number :
       {uint64_t{std::to_underlying(move.state)}, move.id, move.version, move.source.id, move.source.generation,
        move.destination.id, move.destination.generation, static_cast<uint64_t>(move.revision.value()), move.digest,
        uint64_t{(move.was_closed ? 1U : 0U) | (move.had_moved ? 2U : 0U)}}) {
    writer.varint(number);
  }
}

bool read_move(ByteReader& reader, MoveRecord& move) {
  const uint64_t state = reader.varint();
  move.state = static_cast<MoveState>(state);
  for (uint64_t* const number : {&move.id, &move.version, &move.source.id, &move.source.generation,
                                 &move.destination.id, &move.destination.generation}) {
    *number = reader.varint();
  }
  move.revision = Revision(static_cast<int64_t>(reader.varint()));
  move.digest = reader.varint();
  const uint64_t flags = reader.varint();
  move.was_closed = (flags & 1U) != 0;
  move.had_moved = (flags & 2U) != 0;
  return state <= std::to_underlying(MoveState::kDiscarding) && move.version != 0 && flags <= 3;
}

}  // namespace

// ---- Records ----

std::string namespace_record_key(std::string_view name) {
  return std::string(kNamespaceRecordPrefix).append(name);
}

std::string encode(const NamespaceRecord& record) {
  const bool has_move = record.move.version != 0;
  const uint8_t version = record.limit(Limit::kSchedules) != 0 ? kNamespaceWithSchedulesFormatVersion
                          : has_move                           ? kNamespaceWithMoveFormatVersion
                                                               : kNamespaceFormatVersion;
  std::string bytes(1, static_cast<char>(version));
  ByteWriter writer(bytes);
  writer.varint(record.id.value());
  writer.sized(record.prefix);
  writer.varint(record.is_closed ? 1 : 0);
  for (size_t i = 0; i < limits_in_version(version); ++i) writer.varint(record.limits.at(i));
  if (has_move) write_move(record.move, writer);
  return bytes;
}

bool decode(ByteView bytes, NamespaceRecord& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  if (version < kNamespaceFormatVersion || version > kNamespaceWithSchedulesFormatVersion) return false;
  out.id = NamespaceId(reader.varint());
  out.prefix = reader.sized();
  const uint64_t closed = reader.varint();
  out.is_closed = closed == 1;
  out.limits = {};
  for (size_t i = 0; i < limits_in_version(version); ++i) out.limits.at(i) = reader.varint();
  if ((version == kNamespaceWithSchedulesFormatVersion) != (out.limit(Limit::kSchedules) != 0)) return false;
  out.move = {};
  const bool has_move = version == kNamespaceWithMoveFormatVersion ||
                        (version == kNamespaceWithSchedulesFormatVersion && !reader.finished());
  if (has_move && !read_move(reader, out.move)) return false;
  return reader.finished() && out.id.is_set() && !out.prefix.empty() && closed <= 1;
}

std::string owner_record_prefix(NamespaceId owner) {
  return fmt::format("{}{:x}/", kOwnerRecordPrefix, owner.value());
}

std::string owner_record_key(NamespaceId owner, LeaseId lease, bool is_session) {
  return fmt::format("{}{:x}{}{:x}", kOwnerRecordPrefix, owner.value(),
                     is_session ? kSessionOwnerPart : kLeaseOwnerPart, static_cast<uint64_t>(lease.value()));
}

// ---- Ranges ----

std::vector<std::string> side_prefixes_of(ByteView prefix) {
  std::vector<std::string> sides;
  if (!prefix.ends_with('/')) return sides;
  sides.reserve(kSides.size());
  for (const std::string_view side : kSides)
    sides.push_back(std::string(prefix.substr(0, prefix.size() - 1)).append(side) + '/');
  return sides;
}

OwnedRange main_range_of(const NamespaceRecord& space) {
  return range_below({}, space.prefix, false);
}

std::vector<OwnedRange> ranges_of(const Namespace& space) {
  std::vector<OwnedRange> ranges;
  const auto add_prefix = [&ranges](ByteView prefix) {
    ranges.push_back(range_below({}, prefix, false));
    for (const OwnedKind& kind : kOwnedKeyKinds) add_ranges_of_kind(kind, prefix, false, ranges);
    for (const OwnedKind& kind : kOwnedRecordKinds) add_ranges_of_kind(kind, prefix, true, ranges);
  };
  add_prefix(space.prefix);
  for (const std::string& side : space.side_prefixes) add_prefix(side);
  ranges.push_back(
      range_below(kOwnerRecordPrefix, owner_record_prefix(space.id).substr(kOwnerRecordPrefix.size()), true));
  return ranges;
}

// ---- Usage ----

Usage Usage::of_key(ByteView key, size_t value_bytes) {
  return {.stored_bytes = static_cast<int64_t>(Store::live_bytes_of(key.size(), value_bytes)),
          .keys = 1,
          .pools = key.starts_with(kPoolKeyPrefix) ? 1 : 0,
          .queues = key.starts_with(kQueueKeyPrefix) ? 1 : 0,
          .schedules = key.starts_with(kScheduleKeyPrefix) ? 1 : 0};
}

Usage Usage::of_record(ByteView key, size_t value_bytes) {
  Usage usage{.stored_bytes = static_cast<int64_t>(key.size() + value_bytes + kRecordOverheadBytes),
              .outputs = OutputBytes::of_record(key, value_bytes)};
  if (!key.starts_with(kOwnerRecordPrefix)) return usage;
  (key.contains(kSessionOwnerPart) ? usage.sessions : usage.leases) = 1;
  // A session has a lease too.
  usage.stored_bytes += (1 + usage.sessions) * static_cast<int64_t>(kLeaseOverheadBytes);
  return usage;
}

void Usage::add(const Usage& other, int64_t times) {
  stored_bytes += times * other.stored_bytes;
  keys += times * other.keys;
  sessions += times * other.sessions;
  leases += times * other.leases;
  pools += times * other.pools;
  queues += times * other.queues;
  schedules += times * other.schedules;
  outputs.add(other.outputs, times);
}

// ---- Lookups ----

const Namespace* Namespaces::named(std::string_view name) const {
  const auto found = by_name_.find(name);
  return found == by_name_.end() ? nullptr : &found->second;
}

const Namespace* Namespaces::with_id(NamespaceId id) const {
  const auto found = by_id_.find(id);
  return found == by_id_.end() ? nullptr : found->second;
}

const Namespace* Namespaces::containing(ByteView key) const {
  if (last_found_ != nullptr && key.starts_with(last_found_->prefix)) return last_found_;
  const Namespace* const space = find_containing(by_prefix_, key);
  if (space == nullptr) return find_containing(by_side_prefix_, key);
  last_found_ = space;
  return space;
}

const Namespace* Namespaces::of_kind(const OwnedKind& kind, ByteView key) const {
  key.remove_prefix(kind.start.size());
  return kind.is_followed_by_key ? containing(key) : of_name(key.substr(0, key.find('\0')));
}

const Namespace* Namespaces::of_key(ByteView key) const {
  if (empty()) return nullptr;
  for (const OwnedKind& kind : kOwnedKeyKinds) {
    if (key.starts_with(kind.start)) return of_kind(kind, key);
  }
  return containing(key);
}

const Namespace* Namespaces::of_name(ByteView name) const {
  if (empty()) return nullptr;
  const Namespace* const space = containing(name);
  return space != nullptr ? space : containing(std::string(name) + '/');
}

const Namespace* Namespaces::of_record(ByteView key) const {
  if (key.starts_with(kOwnerRecordPrefix)) {
    uint64_t id = 0;
    std::from_chars(key.data() + kOwnerRecordPrefix.size(), key.data() + key.size(), id, 16);
    return with_id(NamespaceId(id));
  }
  for (const OwnedKind& kind : kOwnedRecordKinds) {
    if (key.starts_with(kind.start)) return of_kind(kind, key);
  }
  return nullptr;
}

const Namespace* Namespaces::of_lease(const Lease& lease) const {
  const auto found = lease.records.lower_bound(kOwnerRecordPrefix);
  return found != lease.records.end() && found->starts_with(kOwnerRecordPrefix) ? of_record(*found) : nullptr;
}

bool Namespaces::is_left_to_expire(const Lease& lease) const {
  return std::ranges::any_of(expiring_ranges_, [&lease](const OwnedRange& range) {
    bool is_within = false;
    lease.keys.for_each_from(range.begin, [&](const Key* first) {
      is_within = first->bytes() < range.end;
      return false;
    });
    return is_within;
  });
}

bool Namespaces::owns_dead_letters(ByteView queue) const {
  if (empty()) return true;
  const std::string dead = std::string(queue).append(kDeadSide) + '/';
  const Namespace* const space = of_name(queue);
  return containing(dead) == space && (space != nullptr || with_prefix_overlapping(dead) == nullptr);
}

const Namespace* Namespaces::with_prefix_overlapping(ByteView prefix) const {
  return find_overlapping(by_prefix_, prefix);
}

// Two side prefixes overlap only if one of them also overlaps a prefix.
const Namespace* Namespaces::overlapping(ByteView prefix) const {
  if (const Namespace* const other = with_prefix_overlapping(prefix)) return other;
  for (const std::string& side : side_prefixes_of(prefix)) {
    if (const Namespace* const other = with_prefix_overlapping(side)) return other;
  }
  const auto overlaps = [prefix](const std::string& side) {
    return side.starts_with(prefix) || prefix.starts_with(side);
  };
  for (const Namespace* const other : with_sides_near(prefix)) {
    if (std::ranges::any_of(side_prefixes_of(other->prefix), overlaps)) return other;
  }
  return nullptr;
}

// Every side begins with a dot, so a prefix can overlap only the side prefixes of what comes before one of its dots.
std::vector<Namespace*> Namespaces::with_sides_near(ByteView prefix) const {
  std::vector<Namespace*> near;
  for (size_t dot = prefix.find('.'); dot != ByteView::npos; dot = prefix.find('.', dot + 1)) {
    const auto found = by_prefix_.find(std::string(prefix.substr(0, dot)) + '/');
    if (found != by_prefix_.end()) near.push_back(found->second);
  }
  return near;
}

// ---- Changes ----

void Namespaces::define(std::string_view name, ByteView value) {
  NamespaceRecord record;
  if (!decode(value, record)) return erase(name);
  auto found = by_name_.find(name);
  if (found == by_name_.end() || found->second.id != record.id || found->second.prefix != record.prefix) {
    erase(name);
    if (by_id_.contains(record.id) || with_prefix_overlapping(record.prefix) != nullptr) return;
    found = by_name_.try_emplace(std::string(name)).first;
    Namespace& added = found->second;
    added.name = name;
    added.id = record.id;
    added.prefix = record.prefix;
    by_prefix_[added.prefix] = by_id_[added.id] = uncounted_[added.id] = &added;
    assign_side_prefixes(added);
    for (Namespace* const other : with_sides_near(added.prefix)) assign_side_prefixes(*other);
  }
  Namespace& space = found->second;
  closed_count_ -= space.is_closed ? 1 : 0;
  closed_count_ += record.is_closed ? 1 : 0;
  space.is_closed = record.is_closed;
  space.limits = record.limits;
  space.move = record.move;
  blocked_by_moves_.erase(space.id);
  if (space.move.blocks_writes()) blocked_by_moves_[space.id] = &space;
  list_expiring_ranges();
}

void Namespaces::erase(std::string_view name) {
  const auto found = by_name_.find(name);
  if (found == by_name_.end()) return;
  const Namespace& space = found->second;
  total_.add(space.usage, -1);
  closed_count_ -= space.is_closed ? 1 : 0;
  last_found_ = nullptr;
  by_prefix_.erase(space.prefix);
  for (const std::string& side : space.side_prefixes) by_side_prefix_.erase(side);
  for (Namespace* const other : with_sides_near(space.prefix)) assign_side_prefixes(*other);
  by_id_.erase(space.id);
  uncounted_.erase(space.id);
  blocked_by_moves_.erase(space.id);
  by_name_.erase(found);
  list_expiring_ranges();
}

void Namespaces::list_expiring_ranges() {
  expiring_ranges_.clear();
  for (const auto& [id, space] : blocked_by_moves_) {
    if (space->move.state != MoveState::kExpiring) continue;
    std::ranges::remove_copy_if(ranges_of(*space), std::back_inserter(expiring_ranges_), &OwnedRange::has_records);
  }
}

// The result depends only on which namespaces exist, and not on their order, so a loaded snapshot has the same.
void Namespaces::assign_side_prefixes(Namespace& space) {
  std::vector<std::string> sides = side_prefixes_of(space.prefix);
  std::erase_if(sides, [this](const std::string& side) { return with_prefix_overlapping(side) != nullptr; });
  if (sides == space.side_prefixes) return;
  for (const std::string& side : space.side_prefixes) by_side_prefix_.erase(side);
  space.side_prefixes = std::move(sides);
  for (const std::string& side : space.side_prefixes) by_side_prefix_[side] = &space;
  total_.add(std::exchange(space.usage, {}), -1);
  space.is_counted = false;
  uncounted_[space.id] = &space;
}

void Namespaces::add_key(ByteView key, size_t value_bytes, int64_t times) {
  if (!empty()) add(of_key(key), Usage::of_key(key, value_bytes), times);
}

void Namespaces::add_record(ByteView key, size_t value_bytes, int64_t times) {
  if (!empty()) add(of_record(key), Usage::of_record(key, value_bytes), times);
}

void Namespaces::add(const Namespace* owner, const Usage& usage, int64_t times) {
  if (owner == nullptr || !owner->is_counted) return;
  // The look-ups are const only for the sake of other callers.
  const_cast<Namespace*>(owner)->usage.add(usage, times);
  total_.add(usage, times);
}

const Namespace* Namespaces::uncounted() const {
  return uncounted_.empty() ? nullptr : uncounted_.begin()->second;
}

void Namespaces::set_usage(NamespaceId id, const Usage& usage) {
  Namespace& space = *uncounted_.extract(id).mapped();
  space.is_counted = true;
  add(&space, usage, 1);
}

}  // namespace conclave::keyspace
