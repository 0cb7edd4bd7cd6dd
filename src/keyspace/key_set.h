// A set of keys, kept as disjoint ranges in order. Ranges that touch are merged, so that adjacent permissions together
// cover a range across them.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "keyspace/requests.h"

namespace conclave::keyspace {

class KeySet {
 public:
  void add(const KeyRange& range);
  // The range of the set that contains `key`. It views the set.
  [[nodiscard]] std::optional<KeyRange> range_around(ByteView key) const;
  // An empty interval counts as its first key.
  [[nodiscard]] bool covers(const KeyRange& range) const;

  // For each range its sized beginning and its sized end, which is empty if it has none.
  [[nodiscard]] std::string encode() const;
  [[nodiscard]] static std::optional<KeySet> decode(ByteView bytes);

 private:
  std::map<std::string, std::string, std::less<>> ends_;  // by beginning; empty: the range has no end
};

}  // namespace conclave::keyspace
