#include "server/peers/unreachable_peers.h"

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

using std::chrono::seconds;

TEST(UnreachablePeersTest, EachOutageIsReportedOnce) {
  UnreachablePeerTracker peers;
  const Instant begin{seconds(100)};
  std::vector<net::PeerLinkState> links{{.id = NodeId(1), .connected = true}, {.id = NodeId(2)}};
  const auto told = [&](int second) {
    std::string ids;
    for (const auto& link : peers.poll(begin + seconds(second), links)) ids += std::to_string(link.id.value());
    return ids;
  };
  EXPECT_EQ(told(0), "");
  EXPECT_EQ(told(9), "");
  EXPECT_EQ(told(10), "2");
  EXPECT_EQ(told(30), "");
  links[1].connected = true;
  EXPECT_EQ(told(31), "");
  links[1].connected = false;
  links[0].connected = false;
  EXPECT_EQ(told(32), "");
  EXPECT_EQ(told(42), "12");
}

TEST(LostPeersTest, ReportsALossAndAReconnectOnce) {
  LostPeerTracker peers;
  const Instant begin{seconds(100)};
  std::vector<net::PeerLinkState> links{{.id = NodeId(1)}, {.id = NodeId(2), .connected = true}};
  const auto changes = [&](int tenths) { return peers.poll(begin + std::chrono::milliseconds(100 * tenths), links); };
  EXPECT_TRUE(changes(0).lost.empty());
  links[1].connected = false;
  EXPECT_TRUE(changes(1).lost.empty());
  links[1].connected = true;
  EXPECT_TRUE(changes(10).reconnected.empty()) << "it was not worth a line";
  links[1].connected = false;
  EXPECT_TRUE(changes(20).lost.empty());
  EXPECT_EQ(changes(30).lost, (std::vector{NodeId(2)}));
  EXPECT_TRUE(changes(60).lost.empty());
  links[1].connected = true;
  const LostPeerTracker::Changes reconnected = changes(70);
  ASSERT_EQ(reconnected.reconnected.size(), 1U);
  EXPECT_EQ(reconnected.reconnected[0], (std::pair<NodeId, Duration>(NodeId(2), seconds(5))));
  EXPECT_TRUE(changes(80).lost.empty()) << "the first was never there";
}

TEST(LostPeersTest, NoticesALinkThatBrokeBetweenPolls) {
  LostPeerTracker peers;
  const std::vector<net::PeerLinkState> links{{.id = NodeId(2), .break_count = 1}};
  EXPECT_TRUE(peers.poll(Instant{seconds(1)}, links).lost.empty());
  EXPECT_EQ(peers.poll(Instant{seconds(2)}, links).lost, (std::vector{NodeId(2)}));
}

TEST(UnreachablePeersTest, TheCauseIsNamed) {
  const net::PeerAddress peer{.id = NodeId(2), .host = "::1", .port = 2380};
  const auto why = [&](const net::PeerLinkState& link) { return describe_link_failure(link, peer); };
  EXPECT_EQ(why({.connect_error = net::CloseReason::kRefused}), "nobody listens at [::1]:2380");
  EXPECT_EQ(why({.connect_error = net::CloseReason::kUnreachable}), "[::1]:2380 does not answer");
  EXPECT_EQ(why({.connect_error = net::CloseReason::kNameNotFound}), "the name ::1 is not known here");
  EXPECT_NE(why({.refusals = 1, .refusal = net::PeerVerdict::kWrongCluster}).find("another --join"), std::string::npos);
  EXPECT_EQ(why({.refusals = 1, .refusal = net::PeerVerdict::kUntrusted, .tls_error = "certificate has expired"}),
            "TLS with [::1]:2380 failed: certificate has expired");
  EXPECT_EQ(why({.connected = true, .has_incoming_link = true}), "");
  EXPECT_EQ(why({}), "");
}

TEST(UnreachablePeersTest, SomeRefusalsPass) {
  EXPECT_TRUE(is_permanently_refused({.refusals = 1, .refusal = net::PeerVerdict::kWrongCluster}));
  EXPECT_FALSE(is_permanently_refused({.refusals = 1, .refusal = net::PeerVerdict::kUnknownMember}));
  EXPECT_FALSE(is_permanently_refused({.refusals = 1, .refusal = net::PeerVerdict::kStaleBoot}));
  // The peer no longer responds, so it may be restarting with a fixed configuration.
  EXPECT_FALSE(is_permanently_refused(
      {.refusals = 1, .refusal = net::PeerVerdict::kWrongCluster, .connect_error = net::CloseReason::kRefused}));
}

}  // namespace
}  // namespace conclave::server
