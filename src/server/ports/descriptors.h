// Divides the process's file descriptors between client connections and everything else. Clients must never use up the
// descriptors that the log, snapshots and peer links need.
#pragma once

#include <cstddef>
#include <cstdint>

namespace conclave::server {

// Raises the soft limit to the hard limit, which needs no privileges, and returns the new limit.
[[nodiscard]] uint64_t raise_descriptor_limit();

[[nodiscard]] size_t connection_limit_for(uint64_t descriptors);

// Counts the open descriptors. Listing them blocks the event loop for a few hundred nanoseconds each. With many
// connections, the count is therefore estimated as the connections plus the other descriptors of the last listing.
class DescriptorCounter {
 public:
  // `connections` is the current number of client connections.
  [[nodiscard]] uint64_t count(size_t connections);

 private:
  uint64_t other_descriptor_count_ = 0;
};

}  // namespace conclave::server
