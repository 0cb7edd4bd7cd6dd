// Any client can put a key with a lease. Only its name tells a lock's or an election's own claim from such a key.
#pragma once

#include <array>
#include <charconv>
#include <cstddef>

#include "base/bytes.h"
#include "base/types.h"

namespace conclave {

// Returns whether the key is NAME/LEASEHEX for this lease.
// It runs for each event of a leased key, so it allocates nothing.
[[nodiscard]] inline bool is_named_after_lease(ByteView key, LeaseId lease) {
  std::array<char, 20> ending{'/'};
  const char* const end = std::to_chars(ending.data() + 1, ending.data() + ending.size(), lease.value(), 16).ptr;
  return lease.is_set() && key.ends_with(ByteView(ending.data(), static_cast<size_t>(end - ending.data())));
}

}  // namespace conclave
