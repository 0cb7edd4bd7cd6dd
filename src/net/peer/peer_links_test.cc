// Tests peer links over loopback, including against a raw socket that misbehaves.
#include "net/peer/peer_links.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>

#include "net/tcp/tcp.h"
#include "net/testing/loop_test_base.h"
#include "net/testing/raw_peer.h"

namespace conclave::net {
namespace {

using env::Lane;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr ClusterId kCluster{77};

struct RecordingReceiver final : env::NetworkReceiver {
  void on_frame(NodeId from, ByteView frame) override {
    frames.emplace_back(from, frame);
    bytes += frame.size();
  }
  void on_link_up(NodeId peer) override { ++link_up_counts[peer]; }
  void on_link_broken(NodeId peer) override { ++broken_links[peer]; }

  std::vector<std::pair<NodeId, std::string>> frames;
  size_t bytes = 0;
  std::map<NodeId, int> link_up_counts;
  std::map<NodeId, int> broken_links;
};

struct Machine {
  RecordingReceiver recorder;
  std::unique_ptr<PeerLinks> links;
};

class PeerLinksTest : public LoopTest {
 protected:
  PeerLinksTest() {
    loop.add_turn_end_callback([this](Instant) {
      for (auto& [id, machine] : machines) {
        if (machine.links) machine.links->flush();
      }
    });
  }

  Machine& start(uint64_t id, uint64_t boot = 1, uint16_t port = test_port(), ClusterId cluster = kCluster) {
    Machine& machine = machines[id];
    auto made = PeerLinks::listen(loop, machine.recorder,
                                  {.cluster = cluster, .self = NodeId(id), .boot = BootNumber(boot), .port = port});
    EXPECT_TRUE(made.has_value()) << made.error().message;
    machine.links = std::move(*made);
    return machine;
  }
  void configure_peers(uint64_t a, std::initializer_list<uint64_t> others) {
    std::vector<PeerAddress> peers;
    for (const uint64_t id : others) {
      peers.push_back({.id = NodeId(id), .host = "127.0.0.1", .port = machines[id].links->port()});
    }
    machines[a].links->set_peers(std::move(peers));
  }
  [[nodiscard]] bool is_established(uint64_t from, uint64_t to) {
    const auto states = machines[from].links->states();
    return std::any_of(states.begin(), states.end(),
                       [&](const PeerLinkState& state) { return state.id == NodeId(to) && state.connected; });
  }
  [[nodiscard]] PeerLinkState state(uint64_t from, uint64_t to) {
    for (const PeerLinkState& state : machines[from].links->states()) {
      if (state.id == NodeId(to)) return state;
    }
    return {};
  }
  static std::string hello(uint64_t from, uint64_t to, uint64_t boot = 1, ClusterId cluster = kCluster) {
    return encode(
        PeerHello{.cluster = cluster, .member = NodeId(from), .boot = BootNumber(boot), .receiver = NodeId(to)});
  }
  static std::string frame(Lane lane, ByteView payload) {
    const auto head = encode_peer_frame_head(lane, payload);
    return std::string(head.data(), head.size()) + std::string(payload);
  }

  std::map<uint64_t, Machine> machines;
};

TEST_F(PeerLinksTest, EachSendsOnTheLinkItMade) {
  start(1);
  start(2);
  configure_peers(1, {2});
  configure_peers(2, {1});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2) && is_established(2, 1); }));
  EXPECT_EQ(machines[1].recorder.link_up_counts[NodeId(2)], 1);
  EXPECT_EQ(machines[2].recorder.link_up_counts[NodeId(1)], 1);
  machines[1].links->send(NodeId(2), Lane::kConsensus, "to two");
  machines[2].links->send(NodeId(1), Lane::kForward, "to one");
  machines[2].links->send(NodeId(1), Lane::kForward, "");
  EXPECT_TRUE(
      run_until([&] { return machines[1].recorder.frames.size() == 2 && machines[2].recorder.frames.size() == 1; }));
  EXPECT_EQ(machines[2].recorder.frames[0], std::make_pair(NodeId(1), std::string("to two")));
  EXPECT_EQ(machines[1].recorder.frames[0], std::make_pair(NodeId(2), std::string("to one")));
  EXPECT_EQ(machines[1].recorder.frames[1].second, "");
  EXPECT_EQ(state(1, 2).frames_sent, 1U);
  EXPECT_EQ(state(1, 2).frames_dropped, 0U);
  EXPECT_TRUE(machines[1].recorder.broken_links.empty());
}

TEST_F(PeerLinksTest, FramesSentWhileConnectingArrive) {
  start(1);
  start(2);
  configure_peers(1, {2});
  machines[1].links->send(NodeId(2), Lane::kConsensus, "early");
  EXPECT_TRUE(run_until([&] { return machines[2].recorder.frames.size() == 1; }));
}

TEST_F(PeerLinksTest, HigherLanesGoFirstAndEachLaneKeepsItsOrder) {
  start(1);
  start(2);
  configure_peers(1, {2});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2); }));
  PeerLinks& links = *machines[1].links;
  for (int i = 0; i < 3; ++i) links.send(NodeId(2), Lane::kBulk, "b" + std::to_string(i));
  for (int i = 0; i < 3; ++i) links.send(NodeId(2), Lane::kForward, "f" + std::to_string(i));
  for (int i = 0; i < 3; ++i) links.send(NodeId(2), Lane::kConsensus, "c" + std::to_string(i));
  EXPECT_TRUE(run_until([&] { return machines[2].recorder.frames.size() == 9; }));
  std::vector<std::string> order;
  order.reserve(9);
  for (const auto& [from, text] : machines[2].recorder.frames) order.push_back(text);
  EXPECT_EQ(order, (std::vector<std::string>{"c0", "c1", "c2", "f0", "f1", "f2", "b0", "b1", "b2"}));
}

TEST_F(PeerLinksTest, AKeepAliveReplyWaitsForOneBatchOfAppends) {
  start(1);
  start(2);
  configure_peers(1, {2});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2); }));
  PeerLinks& links = *machines[1].links;
  for (int i = 0; i < 5; ++i) links.send(NodeId(2), Lane::kConsensus, std::string(300'000, 'a'));
  links.send(NodeId(2), Lane::kForward, "kept");
  ASSERT_TRUE(run_until([&] { return machines[2].recorder.frames.size() == 6; }));
  EXPECT_TRUE(machines[2].recorder.frames[1].second == "kept");
}

TEST_F(PeerLinksTest, AHeartbeatWaitsForLittleOfABulkTransfer) {
  start(1);
  start(2);
  configure_peers(1, {2});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2); }));
  PeerLinks& links = *machines[1].links;
  for (int i = 0; i < 60; ++i) links.send(NodeId(2), Lane::kBulk, std::string(1 << 20, 'b'));
  EXPECT_TRUE(run_until([&] { return machines[2].recorder.frames.size() > 4; }));
  const size_t before = machines[2].recorder.bytes;
  links.send(NodeId(2), Lane::kConsensus, "heartbeat");
  size_t waited_for = 0;
  EXPECT_TRUE(run_until([&] {
    if (waited_for == 0 && machines[2].recorder.frames.back().second == "heartbeat") {
      waited_for = machines[2].recorder.bytes - before;
    }
    return machines[2].recorder.frames.size() == 61;
  }));
  // The urgent frame waits only for the data in the kernel buffers, not for the whole bulk queue.
  EXPECT_LT(waited_for, size_t{16} << 20);
  EXPECT_EQ(state(1, 2).frames_dropped, 0U);
}

TEST_F(PeerLinksTest, AFrameLargerThanAnyBufferArrivesWhole) {
  std::string large(kPeerFrameBytesMax, 'l');
  for (size_t i = 0; i < large.size(); i += 1000) large[i] = static_cast<char>(i / 1000);
  start(1);
  start(2);
  configure_peers(1, {2});
  // Both ends share one thread. If it stalls, under a sanitizer or on a loaded machine, the link times out and drops
  // the frame. So the test sends the frame again on each new link.
  const auto has_arrived = [&] { return !machines[2].recorder.frames.empty(); };
  for (int attempt = 0; !has_arrived(); ++attempt) {
    ASSERT_LT(attempt, 5) << "the link breaks every time";
    ASSERT_TRUE(run_until([&] { return is_established(1, 2); }));
    const uint64_t breaks_before = state(1, 2).break_count;
    machines[1].links->send(NodeId(2), Lane::kBulk, large);
    ASSERT_TRUE(
        run_until([&] { return has_arrived() || state(1, 2).break_count > breaks_before; }, kBulkTransferLimit));
  }
  EXPECT_TRUE(machines[2].recorder.frames[0].second == large);
  const uint64_t dropped_before = state(1, 2).frames_dropped;
  machines[1].links->send(NodeId(2), Lane::kBulk, large + "x");
  EXPECT_EQ(state(1, 2).frames_dropped, dropped_before + 1) << "one byte too many";
}

TEST_F(PeerLinksTest, QueuesAreBoundedEachByItself) {
  Machine& one = start(1);
  RawListener silent(loop);
  one.links->set_peers({{.id = NodeId(2), .host = "127.0.0.1", .port = silent.port()}});
  for (int i = 0; i < 70; ++i) one.links->send(NodeId(2), Lane::kBulk, std::string(1 << 20, 'b'));
  EXPECT_EQ(state(1, 2).frames_dropped, 6U);
  one.links->send(NodeId(2), Lane::kConsensus, "has its own room");
  EXPECT_EQ(state(1, 2).frames_dropped, 6U);
  for (int i = 0; i < 64; ++i) one.links->send(NodeId(2), Lane::kForward, std::string(1 << 20, 'f'));
  EXPECT_EQ(state(1, 2).frames_dropped, 7U);
}

TEST_F(PeerLinksTest, ABrokenLinkIsReportedAndReconnected) {
  start(1);
  start(2);
  configure_peers(1, {2});
  configure_peers(2, {1});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2) && is_established(2, 1); }));
  const uint16_t port = stop_listening(machines[2].links);
  const Instant before = clock.now();
  // Expect three breaks: one for each direction, and one for the refused reconnect.
  EXPECT_TRUE(run_until([&] { return machines[1].recorder.broken_links[NodeId(2)] >= 3; }));
  EXPECT_LT(clock.now() - before, seconds(1));
  run_for(milliseconds(300));
  EXPECT_EQ(machines[1].recorder.broken_links[NodeId(2)], 3) << "attempts that fail later are no news";
  EXPECT_EQ(state(1, 2).break_count, 1U) << "of the links it made, one stood";
  machines[1].links->send(NodeId(2), Lane::kConsensus, "into the void");
  // During a connection attempt the frame is queued, and it is dropped only when that attempt fails.
  EXPECT_TRUE(run_until([&] { return state(1, 2).frames_dropped >= 1; }));

  start(2, 2, port);
  configure_peers(2, {1});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2) && is_established(2, 1); }));
  EXPECT_EQ(machines[1].recorder.link_up_counts[NodeId(2)], 2);
  machines[1].links->send(NodeId(2), Lane::kConsensus, "again");
  EXPECT_TRUE(run_until([&] { return machines[2].recorder.frames.size() == 1; }));
}

TEST_F(PeerLinksTest, AnIncomingLinkSkipsTheBackoff) {
  start(1);
  start(2);
  const uint16_t port = stop_listening(machines[2].links);
  machines[1].links->set_peers({{.id = NodeId(2), .host = "127.0.0.1", .port = port}});
  // Let the backoff grow.
  run_for(milliseconds(1500));
  start(2, 2, port);
  configure_peers(2, {1});
  const Instant before = clock.now();
  EXPECT_TRUE(run_until([&] { return is_established(1, 2); }));
  EXPECT_LT(clock.now() - before, milliseconds(200));
}

TEST_F(PeerLinksTest, AnotherClusterIsRefusedAndCounted) {
  start(1);
  start(2, 1, 0, ClusterId(78));
  configure_peers(1, {2});
  configure_peers(2, {1});
  EXPECT_TRUE(run_until([&] { return state(1, 2).refusals == 1 && state(2, 1).refusals == 1; }));
  EXPECT_EQ(state(1, 2).refusal, PeerVerdict::kWrongCluster);
  run_for(milliseconds(300));
  EXPECT_EQ(state(1, 2).refusals, 1U) << "and not tried in a hurry";
  EXPECT_TRUE(machines[1].recorder.link_up_counts.empty());
  EXPECT_TRUE(machines[1].recorder.broken_links.empty());
}

TEST_F(PeerLinksTest, ARefusedServerIsToldItsStanding) {
  Machine& machine = machines[1];
  machine.links = PeerLinks::listen(loop, machine.recorder,
                                    {.cluster = kCluster,
                                     .self = NodeId(1),
                                     .boot = BootNumber(1),
                                     .standing_of = [](NodeId) { return PeerStanding::kMember; }})
                      .value();
  RawPeer other(loop, machine.links->port());
  other.send(
      encode(PeerHello{.cluster = ClusterId(78), .member = NodeId(2), .boot = BootNumber(1), .receiver = NodeId(1)}));
  ASSERT_TRUE(run_until([&] { return other.received().size() == kPeerHelloBytes; }));
  EXPECT_EQ(decode_peer_hello(other.received()).value().standing, PeerStanding::kMember);
}

TEST_F(PeerLinksTest, BuildsThatKnowNoFeatureLevelInCommonKeepApart) {
  start(1);
  start(2);
  configure_peers(1, {2});
  RawPeer later(loop, machines[1].links->port());
  later.send(encode(PeerHello{.cluster = kCluster,
                              .member = NodeId(2),
                              .boot = BootNumber(1),
                              .receiver = NodeId(1),
                              .features = {.lowest = 2, .highest = 5}}));
  EXPECT_TRUE(run_until([&] { return later.is_closed(); }));
  const auto answer = decode_peer_hello(later.received());
  ASSERT_TRUE(answer);
  EXPECT_EQ(answer->verdict, PeerVerdict::kFeatures);
  EXPECT_EQ(answer->features, FeatureRange());
  RawPeer both(loop, machines[1].links->port());
  both.send(encode(PeerHello{.cluster = kCluster,
                             .member = NodeId(3),
                             .boot = BootNumber(1),
                             .receiver = NodeId(1),
                             .features = {.lowest = 1, .highest = 5}}));
  EXPECT_TRUE(run_until([&] { return both.received().size() == kPeerHelloBytes; }));
  EXPECT_EQ(decode_peer_hello(both.received())->verdict, PeerVerdict::kAccepted);
}

TEST_F(PeerLinksTest, AMiswiredAddressIsRefused) {
  start(1);
  start(3);
  machines[1].links->set_peers({{.id = NodeId(2), .host = "127.0.0.1", .port = machines[3].links->port()}});
  EXPECT_TRUE(run_until([&] { return state(1, 2).refusals == 1; }));
  EXPECT_EQ(state(1, 2).refusal, PeerVerdict::kWrongReceiver);
  EXPECT_FALSE(is_established(1, 2));
}

// A peer is dialled at both of its addresses, and keeps its link when it publishes the working one.
TEST_F(PeerLinksTest, APeerIsFoundElsewhere) {
  start(1);
  start(2);
  start(3);
  const Address there{.host = "127.0.0.1", .port = machines[2].links->port()};
  // Another server now listens at the peer's old address.
  const uint16_t before = machines[3].links->port();
  machines[1].links->set_peers({{.id = NodeId(2), .host = "127.0.0.1", .port = before}});
  EXPECT_TRUE(run_until([&] { return state(1, 2).refusals > 0; }));
  machines[1].links->set_peers({{.id = NodeId(2), .host = "127.0.0.1", .port = before, .alternate_address = there}});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2); }));
  machines[1].links->set_peers({{.id = NodeId(2), .host = "127.0.0.1", .port = before, .alternate_address = there}});
  EXPECT_TRUE(is_established(1, 2));
  machines[1].links->set_peers({{.id = NodeId(2), .host = there.host, .port = there.port}});
  EXPECT_TRUE(is_established(1, 2));
  EXPECT_EQ(machines[1].recorder.link_up_counts[NodeId(2)], 1);
}

TEST_F(PeerLinksTest, ConnectErrorsAreRecorded) {
  start(1);
  machines[1].links->set_peers(
      {{.id = NodeId(2), .host = "127.0.0.1", .port = 1}, {.id = NodeId(3), .host = "no..name", .port = 1}});
  EXPECT_TRUE(run_until([&] { return state(1, 2).connect_error && state(1, 3).connect_error; }));
  EXPECT_EQ(state(1, 2).connect_error, CloseReason::kRefused);
  EXPECT_EQ(state(1, 3).connect_error, CloseReason::kNameNotFound);
  EXPECT_FALSE(state(1, 2).has_incoming_link);
}

TEST_F(PeerLinksTest, ALinkCutWithinAFrameDeliversNothingOfIt) {
  Machine& one = start(1);
  RawPeer peer(loop, one.links->port());
  const std::string whole = frame(Lane::kConsensus, "whole");
  const std::string cut = frame(Lane::kConsensus, "this one is cut").substr(0, 15);
  peer.send(hello(2, 1) + whole + cut);
  EXPECT_TRUE(run_until([&] { return one.recorder.frames.size() == 1; }));
  EXPECT_EQ(peer.received().size(), kPeerHelloBytes);
  EXPECT_TRUE(one.recorder.broken_links.empty());
  peer.close();
  EXPECT_TRUE(run_until([&] { return one.recorder.broken_links[NodeId(2)] == 1; }));
  EXPECT_EQ(one.recorder.frames.size(), 1U);
}

TEST_F(PeerLinksTest, AFrameMayComeInAnyPieces) {
  Machine& one = start(1);
  RawPeer peer(loop, one.links->port());
  const std::string bytes = hello(2, 1) + frame(Lane::kForward, "piece by piece") + frame(Lane::kBulk, "next");
  for (const char byte : bytes) {
    peer.send(std::string(1, byte));
    run_for(milliseconds(1));
  }
  EXPECT_TRUE(run_until([&] { return one.recorder.frames.size() == 2; }));
  EXPECT_EQ(one.recorder.frames[0].second, "piece by piece");
}

TEST_F(PeerLinksTest, ADamagedFrameEndsTheLink) {
  Machine& one = start(1);
  one.links->set_peers({{.id = NodeId(2), .host = "127.0.0.1", .port = 1}});
  const std::string good = frame(Lane::kConsensus, "payload");
  // Corrupt each byte of the checksum, the lane and the payload. The length is tested separately.
  int broken = 0;
  for (size_t at = 4; at < good.size(); ++at) {
    RawPeer peer(loop, one.links->port());
    std::string bad = good;
    bad[at] = static_cast<char>(bad[at] ^ 0x10);
    peer.send(hello(2, 1));
    peer.send(bad);
    peer.send(good);
    ++broken;
    EXPECT_TRUE(run_until([&] { return peer.is_closed(); })) << at;
    EXPECT_EQ(one.recorder.broken_links[NodeId(2)], broken);
  }
  RawPeer peer(loop, one.links->port());
  peer.send(hello(2, 1) + std::string("\x01\x00\x00\x04", 4) + std::string(5, '\0'));
  EXPECT_TRUE(run_until([&] { return peer.is_closed(); }));
  EXPECT_TRUE(one.recorder.frames.empty());
  EXPECT_EQ(state(1, 2).corrupt_link_count, static_cast<uint64_t>(broken) + 1);
}

TEST_F(PeerLinksTest, AnInvalidLaneClosesTheLink) {
  Machine& one = start(1);
  RawPeer peer(loop, one.links->port());
  peer.send(hello(2, 1) + frame(static_cast<Lane>(3), "x"));
  EXPECT_TRUE(run_until([&] { return peer.is_closed(); }));
  EXPECT_TRUE(one.recorder.frames.empty());
}

TEST_F(PeerLinksTest, ANewerBootReplacesALinkAndAnOlderIsRefused) {
  Machine& one = start(1);
  RawPeer old(loop, one.links->port());
  old.send(hello(2, 1, 5));
  EXPECT_TRUE(run_until([&] { return old.received().size() == kPeerHelloBytes; }));
  RawPeer again(loop, one.links->port());
  again.send(hello(2, 1, 5) + frame(Lane::kConsensus, "same life"));
  EXPECT_TRUE(run_until([&] { return old.is_closed() && one.recorder.frames.size() == 1; }));
  EXPECT_EQ(one.recorder.broken_links[NodeId(2)], 0);
  RawPeer newer(loop, one.links->port());
  newer.send(hello(2, 1, 6));
  EXPECT_TRUE(run_until([&] { return again.is_closed(); }));
  EXPECT_EQ(one.recorder.broken_links[NodeId(2)], 1);
  RawPeer older(loop, one.links->port());
  older.send(hello(2, 1, 5));
  EXPECT_TRUE(run_until([&] { return older.is_closed(); }));
  const auto answer = decode_peer_hello(older.received());
  ASSERT_TRUE(answer.has_value());
  EXPECT_EQ(answer->verdict, PeerVerdict::kStaleBoot);
  newer.send(frame(Lane::kConsensus, "newer"));
  EXPECT_TRUE(run_until([&] { return one.recorder.frames.size() == 2; }));
}

TEST_F(PeerLinksTest, ALowerBootReplacesADeadLinkIfItAnswersAtItsAddress) {
  Machine& one = start(1);
  RawPeer lost(loop, one.links->port());
  lost.send(hello(2, 1, 9));
  EXPECT_TRUE(run_until([&] { return lost.received().size() == kPeerHelloBytes; }));
  start(2, 5);
  configure_peers(1, {2});
  configure_peers(2, {1});
  EXPECT_TRUE(run_until([&] { return is_established(2, 1) && lost.is_closed(); }));
}

TEST_F(PeerLinksTest, ARemovedServerIsToldSoWithTheGenerationIfItsBuildKnowsThat) {
  Machine& one = machines[1];
  one.links = PeerLinks::listen(loop, one.recorder,
                                {.cluster = kCluster,
                                 .self = NodeId(1),
                                 .boot = BootNumber(1),
                                 .features = {.highest = kPeerLevelOfRemovals},
                                 .is_known = [](NodeId) { return false; },
                                 .is_removed = [](NodeId) { return true; },
                                 .generation = [] { return uint64_t{42}; }})
                  .value();
  const auto answer_to = [&](uint16_t level) {
    RawPeer peer(loop, one.links->port());
    peer.send(encode(
        PeerHello{.cluster = kCluster, .member = NodeId(2), .receiver = NodeId(1), .features = {.highest = level}}));
    EXPECT_TRUE(run_until([&] { return peer.received().size() == kPeerHelloBytes; }));
    return decode_peer_hello(peer.received()).value();
  };
  EXPECT_EQ(answer_to(kPeerLevelOfRemovals - 1).verdict, PeerVerdict::kUnknownMember);
  const PeerHello answer = answer_to(kPeerLevelOfRemovals);
  EXPECT_EQ(answer.verdict, PeerVerdict::kRemoved);
  EXPECT_EQ(answer.generation, 42U);
}

TEST_F(PeerLinksTest, ANewerBootIsRefusedWhileTheOlderAnswersAtItsAddress) {
  Machine& one = start(1);
  start(2, 5);
  configure_peers(1, {2});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2); }));
  const auto verdict_for_clone = [&] {
    RawPeer clone(loop, one.links->port());
    clone.send(hello(2, 1, 6));
    EXPECT_TRUE(run_until([&] { return clone.received().size() == kPeerHelloBytes; }));
    return decode_peer_hello(clone.received())->verdict;
  };
  for (int attempt = 0; attempt < 2; ++attempt) {
    EXPECT_EQ(verdict_for_clone(), PeerVerdict::kStaleBoot);
    EXPECT_TRUE(run_until([&] { return is_established(1, 2); }));
  }
  EXPECT_EQ(one.recorder.broken_links[NodeId(2)], 0);
  stop_listening(machines[2].links);
  EXPECT_TRUE(run_until([&] { return !is_established(1, 2); }));
  EXPECT_EQ(verdict_for_clone(), PeerVerdict::kAccepted) << "it may be the same server, moved";
}

TEST_F(PeerLinksTest, ARefusedLinkDeliversOnlyItsGreeting) {
  std::vector<std::string> greetings;
  Machine& one = machines[1];
  one.links =
      PeerLinks::listen(loop, one.recorder,
                        {.cluster = kCluster,
                         .self = NodeId(1),
                         .boot = BootNumber(1),
                         .on_refused_greeting = [&](const PeerHello&, ByteView text) { greetings.emplace_back(text); }})
          .value();
  for (const std::string& greeting : {std::string(100'000, 'x'), std::string("you are ours")}) {
    RawPeer stranger(loop, one.links->port());
    stranger.send(hello(2, 1, 1, ClusterId(78)) + frame(Lane::kConsensus, greeting) + frame(Lane::kConsensus, "more"));
    EXPECT_TRUE(run_until([&] { return stranger.is_closed(); }));
  }
  EXPECT_TRUE(run_until([&] { return !greetings.empty(); }));
  EXPECT_EQ(greetings, std::vector<std::string>{"you are ours"});
  EXPECT_TRUE(one.recorder.frames.empty());
}

TEST_F(PeerLinksTest, AGreetingEndsTheLongWaitAfterARefusal) {
  std::string greeting;
  std::string received;
  int times_asked = 0;
  machines[1].links = PeerLinks::listen(loop, machines[1].recorder,
                                        {.cluster = ClusterId(78),
                                         .self = NodeId(1),
                                         .boot = BootNumber(1),
                                         .greeting =
                                             [&](NodeId) {
                                               ++times_asked;
                                               return greeting;
                                             }})
                          .value();
  machines[2].links =
      PeerLinks::listen(loop, machines[2].recorder,
                        {.cluster = kCluster,
                         .self = NodeId(2),
                         .boot = BootNumber(1),
                         .on_refused_greeting = [&](const PeerHello&, ByteView text) { received = text; }})
          .value();
  configure_peers(1, {2});
  ASSERT_TRUE(run_until([&] { return state(1, 2).refusals > 0; }));
  greeting = "you are ours";
  times_asked = 0;
  // Timers fire in their order, however slow the machine is.
  std::optional<int> asked_within_a_second;
  loop.call_at(loop.now() + std::chrono::seconds(1), [&] { asked_within_a_second = times_asked; });
  ASSERT_TRUE(run_until([&] { return asked_within_a_second && !received.empty(); }));
  EXPECT_GT(asked_within_a_second, 0);
  EXPECT_EQ(received, greeting);
}

TEST_F(PeerLinksTest, AnInvalidHelloClosesTheLink) {
  Machine& one = start(1);
  std::string damaged = hello(2, 1);
  damaged[20] = static_cast<char>(damaged[20] ^ 1);
  std::string later = hello(2, 1);
  later[4] = 2;
  const std::string answer = encode(PeerHello{
      .is_answer = true, .cluster = kCluster, .member = NodeId(2), .boot = BootNumber(1), .receiver = NodeId(1)});
  for (const std::string& bytes : {damaged, later, answer, std::string(100, 'G'), hello(1, 1), hello(0, 1)}) {
    RawPeer peer(loop, one.links->port());
    peer.send(bytes);
    EXPECT_TRUE(run_until([&] { return peer.is_closed(); }));
  }
  RawPeer silent(loop, one.links->port());
  EXPECT_TRUE(run_until([&] { return silent.is_closed(); }, seconds(11))) << "says nothing";
  EXPECT_TRUE(one.recorder.frames.empty());
  EXPECT_TRUE(one.recorder.broken_links.empty());
}

TEST_F(PeerLinksTest, AcceptedLinksAreBounded) {
  Machine& one = start(1);
  std::vector<std::unique_ptr<RawPeer>> strangers;
  strangers.reserve(80);
  for (int i = 0; i < 80; ++i) strangers.push_back(std::make_unique<RawPeer>(loop, one.links->port()));
  EXPECT_TRUE(run_until([&] {
    return std::count_if(strangers.begin(), strangers.end(), [](const auto& peer) { return peer->is_closed(); }) == 16;
  }));
}

TEST_F(PeerLinksTest, SetPeersKeepsWhatIsTheSameAndStopsTheRest) {
  start(1);
  start(2);
  start(3);
  configure_peers(1, {2, 3});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2) && is_established(1, 3); }));
  configure_peers(1, {2});
  EXPECT_TRUE(is_established(1, 2));
  EXPECT_EQ(machines[1].links->states().size(), 1U);
  machines[1].links->send(NodeId(3), Lane::kConsensus, "you are out");
  EXPECT_TRUE(run_until([&] { return machines[3].recorder.broken_links[NodeId(1)] == 1; }));
  ASSERT_EQ(machines[3].recorder.frames.size(), 1U) << "what is said to it as it goes";
  machines[1].links->send(NodeId(3), Lane::kConsensus, "nobody");
  machines[1].links->send(NodeId(2), Lane::kConsensus, "kept");
  EXPECT_TRUE(run_until([&] { return machines[2].recorder.frames.size() == 1; }));
  EXPECT_EQ(machines[1].recorder.link_up_counts[NodeId(2)], 1);
}

TEST_F(PeerLinksTest, APeerAddedBackInTimeKeepsItsLink) {
  start(1);
  start(2);
  configure_peers(1, {2});
  EXPECT_TRUE(run_until([&] { return is_established(1, 2); }));
  configure_peers(1, {});
  configure_peers(1, {2});
  run_for(kRemovedPeerGracePeriod + milliseconds(100));
  EXPECT_TRUE(is_established(1, 2));
  EXPECT_EQ(machines[1].recorder.link_up_counts[NodeId(2)], 1);
  EXPECT_TRUE(machines[2].recorder.broken_links.empty());
}

TEST_F(PeerLinksTest, AStrangerIsRefusedUntilItIsKnown) {
  bool known = false;
  Machine& one = machines[1];
  one.links = std::move(*PeerLinks::listen(
      loop, one.recorder, {.cluster = kCluster, .self = NodeId(1), .boot = BootNumber(1), .is_known = [&](NodeId id) {
                             return known && id == NodeId(2);
                           }}));
  start(2);
  configure_peers(2, {1});
  EXPECT_TRUE(run_until([&] { return state(2, 1).refusals >= 2; })) << "tried again soon";
  EXPECT_EQ(state(2, 1).refusal, PeerVerdict::kUnknownMember);
  EXPECT_FALSE(is_established(2, 1));
  known = true;
  EXPECT_TRUE(run_until([&] { return is_established(2, 1); }));
}

TEST_F(PeerLinksTest, APeerMayBeRemovedFromACallback) {
  struct Remover final : env::NetworkReceiver {
    void on_frame(NodeId, ByteView) override {
      ++frames;
      (*links)->set_peers({});
    }
    void on_link_up(NodeId) override {
      ++link_up_counts;
      (*links)->set_peers({});
    }
    void on_link_broken(NodeId) override { (*links)->set_peers({}); }
    std::unique_ptr<PeerLinks>* links = nullptr;
    int frames = 0;
    int link_up_counts = 0;
  } remover;
  start(2);
  std::unique_ptr<PeerLinks> links;
  remover.links = &links;
  links = std::move(
      *PeerLinks::listen(loop, remover,
                         {.cluster = kCluster,
                          .self = NodeId(1),
                          .boot = BootNumber(1),
                          .peers = {{.id = NodeId(2), .host = "127.0.0.1", .port = machines[2].links->port()}}}));
  loop.add_turn_end_callback([&](Instant) {
    if (links) links->flush();
  });
  EXPECT_TRUE(run_until([&] { return remover.link_up_counts == 1; }));
  EXPECT_TRUE(run_until([&] { return machines[2].recorder.broken_links[NodeId(1)] == 1; }));
  machines[2].links->set_peers({{.id = NodeId(1), .host = "127.0.0.1", .port = links->port()}});
  machines[2].links->send(NodeId(1), Lane::kConsensus, "x");
  EXPECT_TRUE(run_until([&] { return remover.frames == 1; }));
  run_for(milliseconds(20));
  links.reset();
}

TEST_F(PeerLinksTest, SilentConnectionsCannotLockMembersOut) {
  Machine& one = start(1);
  start(2);
  std::vector<std::unique_ptr<RawPeer>> silent;
  silent.reserve(80);
  for (int i = 0; i < 80; ++i) {
    silent.push_back(std::make_unique<RawPeer>(loop, one.links->port()));
    if (i % 2 == 0) silent.back()->send(hello(2, 1).substr(0, 20));
  }
  EXPECT_TRUE(run_until([&] { return one.links->port_counts().accepted == 80; }));
  EXPECT_EQ(one.links->port_counts().evicted, 16U);
  configure_peers(2, {1});
  EXPECT_TRUE(run_until([&] { return is_established(2, 1); }));
  EXPECT_EQ(one.links->port_counts().evicted, 17U);
  pass(seconds(9));
  EXPECT_TRUE(
      run_until([&] { return std::ranges::all_of(silent, [](const auto& peer) { return peer->is_closed(); }); }));
  EXPECT_EQ(one.links->port_counts().timeouts, 63U);
  EXPECT_EQ(one.links->port_counts().refused, 0U);
  EXPECT_TRUE(is_established(2, 1));
}

}  // namespace
}  // namespace conclave::net
