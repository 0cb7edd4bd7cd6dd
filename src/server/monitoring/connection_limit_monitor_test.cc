#include "server/monitoring/connection_limit_monitor.h"

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

using std::chrono::seconds;

Instant at(int64_t s) {
  return Instant(seconds(s));
}

TEST(ConnectionLimitMonitor, ReportsCountsSinceTheLastLine) {
  ConnectionLimitMonitor crowded;
  net::PortCounts client{.accepted = 100, .timeouts = 7};
  net::PortCounts peer;
  EXPECT_FALSE(crowded.poll(at(1), client, peer)) << "nothing unusual";
  client.refused = 3;
  client.evicted = 2;
  EXPECT_EQ(crowded.poll(at(2), client, peer),
            "the connection limit was reached: client port: 3 refused, 2 silent ones closed for new ones");
  client.refused = 1000;
  EXPECT_FALSE(crowded.poll(at(6), client, peer)) << "quiet for a while";
  client.refused = 2003;
  peer.evicted = 1;
  peer.failures = 4;
  EXPECT_EQ(crowded.poll(at(7), client, peer),
            "the connection limit was reached: client port: 2000 refused, 0 silent ones closed for new ones; peer "
            "port: 0 refused, 1 silent ones closed for new ones, 4 accepts failed for lack of descriptors");
  EXPECT_FALSE(crowded.poll(at(100), client, peer)) << "told already";
}

}  // namespace
}  // namespace conclave::server
