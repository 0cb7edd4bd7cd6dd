// ConnectionLimitMonitor reports connections that were refused or evicted on the client and peer ports. It produces one
// rate-limited log line with the counts since the previous line.
#pragma once

#include <optional>
#include <string>

#include "base/time.h"
#include "net/port_counts.h"

namespace conclave::server {

class ConnectionLimitMonitor {
 public:
  static constexpr Duration kLogInterval = std::chrono::seconds(5);

  // Returns a log line if there is something to report.
  [[nodiscard]] std::optional<std::string> poll(Instant now, const net::PortCounts& client,
                                                const net::PortCounts& peer);

 private:
  // The counts at the time of the last report.
  net::PortCounts last_client_counts_;
  net::PortCounts last_peer_counts_;
  std::optional<Instant> last_logged_at_;
};

}  // namespace conclave::server
