#include "keyspace/key_set.h"

#include <utility>

namespace conclave::keyspace {
namespace {

// Keys are never empty, so an empty start means the smallest possible key.
ByteView first_key(ByteView begin) {
  return begin.empty() ? ByteView("\0", 1) : begin;
}

bool reaches(ByteView end, ByteView key) {
  return end.empty() || end >= key;
}

KeyRange random_range(ByteView begin, ByteView end) {
  return {.begin = begin, .end = end, .kind = end.empty() ? KeyRange::Kind::kFrom : KeyRange::Kind::kInterval};
}

}  // namespace

void KeySet::add(const KeyRange& range) {
  std::string begin(first_key(range.begin));
  std::string end;
  if (range.kind != KeyRange::Kind::kFrom) {
    end = range.is_point() ? begin + '\0' : std::string(range.end);
    if (end <= begin) return;
  }
  auto at = ends_.upper_bound(begin);
  if (at != ends_.begin() && reaches(std::prev(at)->second, begin)) begin = (--at)->first;
  for (; at != ends_.end() && reaches(end, at->first); at = ends_.erase(at)) {
    if (!end.empty() && reaches(at->second, end)) end = at->second;
  }
  ends_.emplace(std::move(begin), std::move(end));
}

std::optional<KeyRange> KeySet::range_containing(ByteView key) const {
  auto at = ends_.upper_bound(key);
  if (at == ends_.begin()) return std::nullopt;
  --at;
  const KeyRange range = random_range(at->first, at->second);
  return range.is_before(key) ? std::nullopt : std::optional(range);
}

bool KeySet::covers(const KeyRange& range) const {
  const std::optional<KeyRange> around = range_containing(first_key(range.begin));
  if (!around) return false;
  if (range.is_point() || around->kind == KeyRange::Kind::kFrom) return true;
  return range.kind == KeyRange::Kind::kInterval && range.end <= around->end;
}

std::string KeySet::encode() const {
  std::string bytes;
  ByteWriter writer(bytes);
  for (const auto& [begin, end] : ends_) {
    writer.sized(begin);
    writer.sized(end);
  }
  return bytes;
}

std::optional<KeySet> KeySet::decode(ByteView bytes) {
  KeySet set;
  for (ByteReader reader(bytes); !reader.finished();) {
    const ByteView begin = reader.sized();
    const ByteView end = reader.sized();
    if (!reader.ok()) return std::nullopt;
    set.add(random_range(begin, end));
  }
  return set;
}

}  // namespace conclave::keyspace
