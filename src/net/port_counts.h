// Connection and traffic counters of a listening port, since the start of the process.
#pragma once

#include <cstdint>

namespace conclave::net {

struct PortCounts {
  uint64_t accepted = 0;
  uint64_t refused = 0;   // closed immediately, because the port was full and no connection was idle
  uint64_t evicted = 0;   // idle connections closed to make room
  uint64_t timeouts = 0;  // closed because the client was silent for too long
  uint64_t failures = 0;  // accept() errors; see TcpListener::failures()
  // With TLS these count plaintext bytes. Bytes sent to peers are counted per link instead.
  uint64_t bytes_received = 0;
  uint64_t bytes_sent = 0;
};

}  // namespace conclave::net
