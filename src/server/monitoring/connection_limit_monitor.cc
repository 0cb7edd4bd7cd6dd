#include "server/monitoring/connection_limit_monitor.h"

#include <string_view>

#include <fmt/format.h>

namespace conclave::server {
namespace {

void append_port_counts(std::string_view port, const net::PortCounts& before, const net::PortCounts& counts,
                        std::string& line) {
  const uint64_t refused = counts.refused - before.refused;
  const uint64_t evicted = counts.evicted - before.evicted;
  const uint64_t failures = counts.failures - before.failures;
  if (refused + evicted + failures == 0) return;
  line += line.empty() ? "the connection limit was reached: " : "; ";
  line += fmt::format("{} port: {} refused, {} silent ones closed for new ones", port, refused, evicted);
  if (failures > 0) line += fmt::format(", {} accepts failed for lack of descriptors", failures);
}

}  // namespace

std::optional<std::string> ConnectionLimitMonitor::poll(Instant now, const net::PortCounts& client,
                                                        const net::PortCounts& peer) {
  if (last_logged_at_ && now < *last_logged_at_ + kLogInterval) return std::nullopt;
  std::string line;
  append_port_counts("client", last_client_counts_, client, line);
  append_port_counts("peer", last_peer_counts_, peer, line);
  if (line.empty()) return std::nullopt;
  last_client_counts_ = client;
  last_peer_counts_ = peer;
  last_logged_at_ = now;
  return line;
}

}  // namespace conclave::server
