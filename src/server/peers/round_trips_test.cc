#include "server/peers/round_trips.h"

#include <deque>

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr NodeId kNear{1};
constexpr NodeId kFar{2};

// Simulates two servers. The test delivers their frames.
struct PingingServers {
  std::deque<std::pair<NodeId, std::string>> sent_frames;  // senders and frames
  RoundTripMonitor a{uint64_t{7} << 16, [this](NodeId to, std::string frame) {
                       EXPECT_EQ(to, kFar);
                       sent_frames.emplace_back(kNear, std::move(frame));
                     }};
  RoundTripMonitor b{uint64_t{9} << 16, [this](NodeId to, std::string frame) {
                       EXPECT_EQ(to, kNear);
                       sent_frames.emplace_back(kFar, std::move(frame));
                     }};
  Instant now{seconds(100)};

  // Advances the clock by `after` and delivers the next frame.
  void deliver(Duration after) {
    ASSERT_FALSE(sent_frames.empty());
    now += after;
    const auto [from, frame] = sent_frames.front();
    sent_frames.pop_front();
    (from == kNear ? b : a).on_frame(now, from, frame);
  }
  void poll() {
    const std::array links = {net::PeerLinkState{.id = kFar, .connected = true}};
    a.poll(now, links);
  }
  [[nodiscard]] uint64_t sample_count() const {
    uint64_t all = 0;
    for (const auto& times : a.metrics()) all += times.count();
    return all;
  }
};

TEST(RoundTripsTest, AnAnswerIsCountedByHowLongItTook) {
  PingingServers pair;
  pair.a.on_link_up(pair.now, kFar);
  pair.deliver(milliseconds(1));
  pair.deliver(milliseconds(2));
  EXPECT_TRUE(pair.sent_frames.empty());
  const auto metrics = pair.a.metrics();
  ASSERT_EQ(metrics.size(), 1U);
  EXPECT_EQ(metrics[0].peer, kFar);
  // Bucket 5 covers 1.6 ms to 3.2 ms.
  EXPECT_EQ(metrics[0].counts[5], 1U);
  EXPECT_EQ(metrics[0].count(), 1U);
  EXPECT_EQ(metrics[0].sum, milliseconds(3));
  EXPECT_TRUE(pair.b.metrics().empty()) << "who is asked learns nothing";
}

TEST(RoundTripsTest, PingsPeriodicallyAndOnANewLink) {
  PingingServers pair;
  pair.poll();
  EXPECT_EQ(pair.sent_frames.size(), 1U);
  pair.now += kPingInterval - milliseconds(1);
  pair.poll();
  EXPECT_EQ(pair.sent_frames.size(), 1U);
  pair.now += milliseconds(1);
  pair.poll();
  EXPECT_EQ(pair.sent_frames.size(), 2U);
  pair.a.on_link_up(pair.now, kFar);
  EXPECT_EQ(pair.sent_frames.size(), 3U);
  const std::array broken = {net::PeerLinkState{.id = kFar}};
  pair.now += kPingInterval;
  pair.a.poll(pair.now, broken);
  EXPECT_EQ(pair.sent_frames.size(), 3U) << "nothing would arrive";
}

TEST(RoundTripsTest, OnlyTheNewestPingIsAnsweredAndOnce) {
  PingingServers pair;
  pair.poll();
  pair.now += kPingInterval;
  pair.poll();
  pair.deliver(milliseconds(1));  // the first ping, which is late
  pair.deliver(milliseconds(1));  // the second ping
  pair.deliver(milliseconds(1));
  EXPECT_EQ(pair.sample_count(), 0U) << "too late to say anything";
  const std::string answer = pair.sent_frames.front().second;
  pair.deliver(milliseconds(1));
  EXPECT_EQ(pair.sample_count(), 1U);
  pair.a.on_frame(pair.now, kFar, answer);
  EXPECT_EQ(pair.sample_count(), 1U);
  pair.a.on_frame(pair.now, NodeId(3), answer);
  EXPECT_EQ(pair.sample_count(), 1U) << "of somebody else";
}

TEST(RoundTripsTest, RemovedPeersAreForgotten) {
  PingingServers pair;
  pair.poll();
  EXPECT_EQ(pair.a.metrics().size(), 1U);
  pair.a.poll(pair.now, {});
  EXPECT_TRUE(pair.a.metrics().empty());
}

TEST(RoundTripsTest, OddFramesAreNothing) {
  PingingServers pair;
  pair.poll();
  const std::string ping = pair.sent_frames.front().second;
  pair.sent_frames.clear();
  for (size_t cut = 1; cut < ping.size(); ++cut) pair.b.on_frame(pair.now, kNear, ping.substr(0, cut));
  pair.b.on_frame(pair.now, kNear, ping + "x");
  std::string odd = ping;
  odd[1] = 3;
  pair.b.on_frame(pair.now, kNear, odd);
  pair.b.on_frame(pair.now, kNear, ping.substr(0, 2) + std::string(8, '\0'));
  EXPECT_TRUE(pair.sent_frames.empty());
}

}  // namespace
}  // namespace conclave::server
