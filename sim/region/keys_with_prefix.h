// Lists keys for the checks that read a region's state.
#pragma once

#include <string>
#include <vector>

#include "keyspace/interface.h"

namespace conclave::sim {

[[nodiscard]] inline std::vector<keyspace::KeyValue> keys_with_prefix(const keyspace::View& view,
                                                                      const std::string& prefix) {
  std::vector<keyspace::KeyValue> keys;
  const std::string end = prefix + '\xff';
  (void)view.scan(keyspace::KeyRange::of(prefix, end), SIZE_MAX, [&](const keyspace::KeyValue& key) {
    keys.push_back(key);
    return true;
  });
  return keys;
}

}  // namespace conclave::sim
