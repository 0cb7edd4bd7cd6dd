// Sifts an entry that has too many events for pools and queues to follow. Only deletions come in such numbers, and most
// concern no pool or queue, or just one.
#pragma once

#include <cstddef>
#include <functional>
#include <optional>
#include <set>
#include <vector>

#include "base/bytes.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// Valid as long as the keyspace::Applied.
struct SiftedEntry {
  std::vector<const keyspace::Version*> events;  // those to follow as usual
  std::set<ByteView> flooded;  // the pools and queues whose deletions are left out, and which must be loaded again
};

// Keeps up to `deletions_max` deletions of ownership keys, and of keys directly below a name that is_followed().
// Returns nullopt if even a glance at each event would stall the event loop.
[[nodiscard]] std::optional<SiftedEntry> sift_large_entry(const keyspace::Applied& applied, size_t deletions_max,
                                                          const std::function<bool(ByteView name)>& is_followed);

}  // namespace conclave::coordination
