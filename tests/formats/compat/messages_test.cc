// The frozen formats between servers: Raft messages, node frames, link frames and bootstrap frames. Each kind has at
// least one golden value.
#include <array>
#include <set>
#include <tuple>

#include <gtest/gtest.h>

#include "net/peer/peer_frame.h"
#include "node/common/frame.h"
#include "node/repair_evidence.h"
#include "node/replica.h"
#include "raft/codec.h"
#include "server/formation/bootstrap.h"
#include "server/formation/presence.h"
#include "server/peers/address_frames.h"
#include "server/peers/round_trips.h"
#include "tests/formats/compat/golden.h"
#include "tests/formats/compat/values.h"

namespace conclave::compat {
namespace {

constexpr NodeId kServer{0x8000000000000003};
constexpr BootNumber kBoot{1'764'115'200'000};
constexpr GroupId kGroup{1};

// ---- Consensus ----

const std::string kMessages = "messages.txt";
constexpr std::string_view kMessagesAre = "Messages of consensus: docs/internals/formats/peer.md";

Position place(uint64_t term, uint64_t index) {
  return {.term = Term(term), .index = LogIndex(index)};
}

DurableWatermark floor_of(uint64_t node) {
  return {.node = NodeId(node),
          .boot = kBoot,
          .incarnation = Incarnation(2),
          .term = Term(129),
          .last = place(128, 70'000)};
}

// The entries that the messages point into.
const std::array kEntries = {
    Entry{.index = LogIndex(70'001), .term = Term(128), .type = EntryType::kNoop},
    Entry{.index = LogIndex(70'002),
          .term = Term(129),
          .type = EntryType::kCommand,
          .payload = SharedBytes::copy_of("a command")},
    Entry{.index = LogIndex(70'003),
          .term = Term(129),
          .type = EntryType::kConfiguration,
          .payload = SharedBytes::copy_of(std::string("\x00\x80\xff", 3))},
};

std::vector<std::pair<std::string, raft::Message>> written_messages() {
  const raft::Header full{.group = kGroup,
                          .from = kServer,
                          .to = NodeId(2),
                          .term = Term(129),
                          .boot = kBoot,
                          .receiver_boot = BootNumber(1'764'115'200'001),
                          .incarnation = Incarnation(2),
                          .identity_proven = true};
  const raft::Header least{.group = GroupId(300), .from = NodeId(1), .to = NodeId(2), .boot = BootNumber(1)};
  raft::AppendRequest append{.prev = place(128, 70'000),
                             .commit = LogIndex(69'999),
                             .round = ReadId(16'384),
                             .promise_duration = std::chrono::milliseconds(1500),
                             .entries = std::span<const Entry>(kEntries)};
  append.durable_watermarks.items[0] = floor_of(1);
  append.durable_watermarks.items[1] = floor_of(0xffffffffffffffff);
  append.durable_watermarks.size = 2;
  std::vector<std::pair<std::string, raft::Message>> all{
      {"hello", {full, raft::Hello{.last = place(128, 70'000)}}},
      {"hello_answer", {full, raft::Hello{.last = place(128, 70'000), .answer = true, .watermark = floor_of(2)}}},
      {"hello_of_an_empty_server", {least, raft::Hello{}}},
      {"vote_request", {full, raft::VoteRequest{.campaign_term = Term(129), .last = place(128, 70'000)}}},
      {"vote_request_pre",
       {full, raft::VoteRequest{.pre_vote = true, .campaign_term = Term(130), .last = place(128, 1)}}},
      {"vote_request_transfer",
       {full, raft::VoteRequest{.transfer = true, .campaign_term = Term(130), .last = place(128, 1)}}},
      {"vote_reply", {full, raft::VoteReply{.campaign_term = Term(129), .granted = true, .last = place(127, 5)}}},
      {"append_request", {full, append}},
      {"append_request_heartbeat", {full, raft::AppendRequest{.prev = place(128, 70'000), .commit = LogIndex(1)}}},
      {"append_reply",
       {full,
        raft::AppendReply{
            .ok = true, .promised_not_to_vote = true, .round = ReadId(16'384), .match = LogIndex(70'003)}}},
      {"append_reply_rejected",
       {full,
        raft::AppendReply{.round = ReadId(1), .rejected_prev_index = LogIndex(70'000), .match_hint = place(127, 300)}}},
      {"snapshot_chunk",
       {full, raft::SnapshotChunk{.metadata = {.last = place(128, 70'000), .membership = joint_membership()},
                                  .commit = LogIndex(70'001),
                                  .offset = 262'144,
                                  .total = 1'000'000,
                                  .bytes = "a piece of it"}}},
      {"snapshot_chunk_pulled",
       {full, raft::SnapshotChunk{.fetch_id = 17, .metadata = {.last = place(128, 1), .membership = three_voters()}}}},
      {"snapshot_reply",
       {full, raft::SnapshotReply{.fetch_id = 17, .last = place(128, 70'000), .offset = 262'144, .installed = true}}},
      {"read_request", {full, raft::ReadRequest{.id = ReadId(77)}}},
      {"read_reply", {full, raft::ReadReply{.id = ReadId(77), .ok = true, .index = LogIndex(70'000)}}},
      {"timeout_now", {full, raft::TimeoutNow{}}},
      {"pull_request", {full, raft::FetchRequest{.id = 18, .prev = place(127, 300), .hole = place(128, 400)}}},
      {"pull_reply",
       {full, raft::FetchReply{.id = 18,
                               .ok = true,
                               .prev = place(128, 70'000),
                               .last = place(129, 70'003),
                               .entries = std::span<const Entry>(kEntries)}}},
      {"pull_reply_refused", {full, raft::FetchReply{.id = 18, .prev = place(127, 299), .last = place(127, 350)}}},
  };
  for (uint8_t refusal = 1; refusal <= static_cast<uint8_t>(raft::VoteRefusal::kIdentityUnproven); ++refusal) {
    all.emplace_back("vote_reply_refused_" + std::to_string(refusal),
                     raft::Message{full, raft::VoteReply{.pre_vote = true,
                                                         .campaign_term = Term(130),
                                                         .refusal = static_cast<raft::VoteRefusal>(refusal),
                                                         .last = place(128, 70'000)}});
  }
  return all;
}

TEST(Messages, AreWrittenAsTheyWere) {
  Named written;
  std::set<size_t> kinds;
  for (const auto& [name, message] : written_messages()) {
    raft::encode(message, written.emplace_back(name, "").second);
    kinds.insert(message.body.index());
  }
  EXPECT_EQ(kinds.size(), std::variant_size_v<raft::Body>) << "a kind of message has no golden value";
  expect_golden_text(kMessages, kMessagesAre, written);
}

TEST(Messages, WhatWasWrittenIsRead) {
  const auto golden = read_golden_text(kMessages);
  for (const auto& [name, message] : written_messages()) {
    ASSERT_TRUE(golden.contains(name)) << name;
    const auto decoded = raft::OwnedMessage::decode(golden.at(name));
    ASSERT_TRUE(decoded) << name << ": " << decoded.error().message;
    EXPECT_TRUE(decoded->message() == message) << name;
  }
}

TEST(Messages, ALaterVersionIsRefused) {
  for (auto [name, bytes] : read_golden_text(kMessages)) {
    ++bytes[0];
    const auto decoded = raft::OwnedMessage::decode(bytes);
    ASSERT_FALSE(decoded) << name;
    EXPECT_EQ(decoded.error().code, ErrorCode::kVersion);
    EXPECT_EQ(decoded.error().message, "peer message of version 2");
  }
}

// ---- Frames of the node ----

const std::string kFrames = "frames.txt";
constexpr std::string_view kFramesAre = "Frames of the node: docs/internals/formats/peer.md";

std::vector<std::pair<std::string, node::Frame>> written_frames() {
  std::vector<std::pair<std::string, node::Frame>> all{
      {"forward",
       node::ForwardRequest{.term = Term(129), .boot = kBoot, .first = 300, .commands = {"one", "", "another"}}},
      {"forward_reply", node::ForwardReply{.term = Term(129),
                                           .boot = kBoot,
                                           .next = 303,
                                           .first_refused_sequence = 301,
                                           .refused_count = 2,
                                           .no_space = true}},
      {"forward_reply_asks_again", node::ForwardReply{.term = Term(129), .boot = kBoot, .next = 1}},
      {"keep_alive",
       node::KeepAlive{
           .term = Term(129), .boot = kBoot, .id = 500, .leases = {LeaseId(7), LeaseId(-15), LeaseId(INT64_MAX)}}},
      {"keep_alive_asks",
       node::KeepAlive{.term = Term(129), .boot = kBoot, .id = 501, .is_renewal = false, .leases = {LeaseId(7)}}},
      {"keep_alive_reply", node::KeepAliveReply{.boot = kBoot, .id = 500, .ok = true, .ttl_ms = {3'600'000, 0, 1}}},
      {"keep_alive_reply_refused", node::KeepAliveReply{.boot = kBoot, .id = 500}},
      {"state_digest", node::StateDigest{.index = LogIndex(70'000), .digest = 0x0123456789abcdef}},
      {"feature_query", node::FeatureQuery{.term = Term(129)}},
      {"features", node::FeatureReply{.term = Term(129), .level = 1}},
  };
  for (uint8_t kind = 1; kind <= static_cast<uint8_t>(node::MemberChangeKind::kReplace); ++kind) {
    node::MemberChange change{.kind = static_cast<node::MemberChangeKind>(kind), .id = kServer};
    if (change.kind == node::MemberChangeKind::kReplace) change.replaced = NodeId(2);
    all.emplace_back("change_" + std::to_string(kind),
                     node::ChangeRequest{.term = Term(129), .boot = kBoot, .id = 600, .change = change});
  }
  for (uint8_t refusal = 0; refusal <= static_cast<uint8_t>(node::ChangeRefusal::kChangePending); ++refusal) {
    all.emplace_back("change_reply_" + std::to_string(refusal),
                     node::ChangeReply{.boot = kBoot, .id = 600, .refusal = static_cast<node::ChangeRefusal>(refusal)});
  }
  return all;
}

// These return all fields of a frame for comparison.
auto fields(const node::ForwardRequest& frame) {
  return std::tie(frame.term, frame.boot, frame.first, frame.commands);
}
auto fields(const node::ForwardReply& frame) {
  return std::tie(frame.term, frame.boot, frame.next, frame.first_refused_sequence, frame.refused_count,
                  frame.no_space);
}
auto fields(const node::KeepAlive& frame) {
  return std::tie(frame.term, frame.boot, frame.id, frame.is_renewal, frame.leases);
}
auto fields(const node::KeepAliveReply& frame) {
  return std::tie(frame.boot, frame.id, frame.ok, frame.ttl_ms);
}
auto fields(const node::StateDigest& frame) {
  return std::tie(frame.index, frame.digest);
}
auto fields(const node::ChangeRequest& frame) {
  return std::tie(frame.term, frame.boot, frame.id, frame.change);
}
auto fields(const node::ChangeReply& frame) {
  return std::tie(frame.boot, frame.id, frame.refusal);
}
auto fields(const node::FeatureQuery& frame) {
  return std::tie(frame.term);
}
auto fields(const node::FeatureReply& frame) {
  return std::tie(frame.term, frame.level);
}
auto fields(const node::LeaderAppliedIndex& frame) {
  return std::tie(frame.term, frame.index);
}
auto fields(const node::LeaderEligibility& frame) {
  return std::tie(frame.condition);
}
auto fields(const node::WallClockQuery& frame) {
  return std::tie(frame.term, frame.asked_at);
}
auto fields(const node::WallClockReply& frame) {
  return std::tie(frame.term, frame.asked_at, frame.wall_ms);
}
auto fields(const node::ChangeBlockers& frame) {
  return std::tie(frame.boot, frame.id, frame.blockers);
}
auto fields(const node::RestartQuery& frame) {
  return std::tie(frame.term, frame.asked_at, frame.checks_tls);
}
auto fields(const node::RestartReply& frame) {
  return std::tie(frame.term, frame.asked_at, frame.boot, frame.uptime, frame.tls);
}

// These frames were added after the level was frozen. Older servers ignore them, which is safe.
const std::string kLaterFrames = "later-frames.txt";
constexpr std::string_view kLaterFramesAre =
    "Frames of the node that builds may not know: docs/internals/formats/peer.md";

std::vector<std::pair<std::string, node::Frame>> later_frames() {
  return {
      {"applied_up_to", node::LeaderAppliedIndex{.term = Term(129), .index = LogIndex(70'000)}},
      {"standing", node::LeaderEligibility{.condition = {.storage = node::StorageState::kLogFull}}},
      {"wall_clock_query", node::WallClockQuery{.term = Term(129), .asked_at = 70'000}},
      {"wall_clock_reply", node::WallClockReply{.term = Term(129), .asked_at = 70'000, .wall_ms = 1'806'111'000'000}},
      {"change_obstacles",
       node::ChangeBlockers{.boot = kBoot, .id = 600, .blockers = {{kServer, node::BlockerKind::kTlsFilesUnread}}}},
      {"restart_query", node::RestartQuery{.term = Term(129), .asked_at = 70'000, .checks_tls = true}},
      {"restart_reply", node::RestartReply{.term = Term(129),
                                           .asked_at = 70'000,
                                           .boot = kBoot,
                                           .uptime = std::chrono::hours(1),
                                           .tls = node::TlsCheck::kUnusable}}};
}

TEST(Frames, AreWrittenAsTheyWere) {
  Named written;
  Named later;
  std::set<size_t> kinds;
  for (const auto& [name, frame] : written_frames()) {
    written.emplace_back(name, node::encode(frame));
    kinds.insert(frame.index());
  }
  for (const auto& [name, frame] : later_frames()) {
    later.emplace_back(name, node::encode(frame));
    kinds.insert(frame.index());
  }
  EXPECT_EQ(kinds.size(), std::variant_size_v<node::Frame>) << "a kind of frame has no golden value";
  expect_golden_text(kFrames, kFramesAre, written);
  expect_golden_text(kLaterFrames, kLaterFramesAre, later);
}

TEST(Frames, WhatWasWrittenIsRead) {
  auto golden = read_golden_text(kFrames);
  golden.merge(read_golden_text(kLaterFrames));
  auto frames = written_frames();
  std::ranges::move(later_frames(), std::back_inserter(frames));
  for (const auto& [name, frame] : frames) {
    ASSERT_TRUE(golden.contains(name)) << name;
    const auto decoded = node::decode_frame(golden.at(name));
    ASSERT_TRUE(decoded) << name << ": " << decoded.error().message;
    ASSERT_EQ(decoded->index(), frame.index()) << name;
    std::visit(
        [&](const auto& expected) {
          EXPECT_TRUE(fields(std::get<std::decay_t<decltype(expected)>>(*decoded)) == fields(expected)) << name;
        },
        frame);
  }
}

// Frames have no version, so a later release extends them by adding kinds.
TEST(Frames, AKindThatIsNotKnownIsRefused) {
  const auto decoded = node::decode_frame(std::string("\x10\x01", 2));
  ASSERT_FALSE(decoded);
  EXPECT_EQ(decoded.error().message, "frame of kind 16");
}

TEST(Frames, AConsensusMessageStandsBehindItsKind) {
  const auto golden = read_golden_text(kMessages);
  const NodeId receiver = raft::OwnedMessage::decode(golden.at("append_request")).value().message().header.to;
  const auto is_from_leader = [&](const std::string& name) {
    return !node::RepairEvidence(Instant(), receiver, kBoot.next())
                .on_frame(Instant(), NodeId(1), '\x01' + golden.at(name))
                .reply.empty();
  };
  EXPECT_TRUE(is_from_leader("append_request"));
  EXPECT_FALSE(is_from_leader("hello"));
}

// ---- The link ----

const std::string kLink = "link.txt";
constexpr std::string_view kLinkIs = "Hellos and frames of a link: docs/internals/formats/peer.md";
constexpr std::string_view kPayload = "what a frame carries";

std::vector<std::pair<std::string, net::PeerHello>> written_hellos() {
  const net::PeerHello hello{.cluster = ClusterId(0x1122334455667788),
                             .member = kServer,
                             .boot = kBoot,
                             .receiver = NodeId(0xfedcba9876543210),
                             .features = {.lowest = 1, .highest = 0x0302}};
  std::vector<std::pair<std::string, net::PeerHello>> all{{"hello", hello}};
  for (uint8_t verdict = 0; verdict <= static_cast<uint8_t>(net::PeerVerdict::kFeatures); ++verdict) {
    net::PeerHello answer = hello;
    answer.is_answer = true;
    answer.verdict = static_cast<net::PeerVerdict>(verdict);
    if (answer.has_generation()) answer.generation = std::exchange(answer.boot, BootNumber()).value();
    all.emplace_back("answer_" + std::to_string(verdict), answer);
  }
  return all;
}

std::string lane_name(env::Lane lane) {
  return "frame_in_lane_" + std::to_string(static_cast<int>(lane));
}

constexpr std::array kLanes = {env::Lane::kConsensus, env::Lane::kForward, env::Lane::kBulk};

TEST(Link, IsWrittenAsItWas) {
  Named written;
  for (const auto& [name, hello] : written_hellos()) written.emplace_back(name, net::encode(hello));
  for (const env::Lane lane : kLanes) {
    const auto head = net::encode_peer_frame_head(lane, kPayload);
    written.emplace_back(lane_name(lane), std::string(head.data(), head.size()) + std::string(kPayload));
  }
  expect_golden_text(kLink, kLinkIs, written);
}

TEST(Link, WhatWasWrittenIsRead) {
  const auto golden = read_golden_text(kLink);
  for (const auto& [name, hello] : written_hellos()) {
    const auto decoded = net::decode_peer_hello(golden.at(name));
    ASSERT_TRUE(decoded) << name << ": " << decoded.error().message;
    EXPECT_EQ(decoded->is_answer, hello.is_answer) << name;
    EXPECT_EQ(decoded->verdict, hello.verdict) << name;
    EXPECT_EQ(decoded->cluster, hello.cluster) << name;
    EXPECT_EQ(decoded->member, hello.member) << name;
    EXPECT_EQ(decoded->boot, hello.boot) << name;
    EXPECT_EQ(decoded->receiver, hello.receiver) << name;
    EXPECT_EQ(decoded->features, hello.features) << name;
  }
  net::PeerFrameReader reader;
  for (const env::Lane lane : kLanes) {
    const std::string& bytes = golden.at(lane_name(lane));
    reader.feed(bytes);
    net::PeerFrame frame;
    ASSERT_EQ(reader.next(frame), net::PeerFrameReader::Next::kFrame);
    EXPECT_EQ(frame.lane, lane);
    EXPECT_EQ(frame.payload, kPayload);
    ASSERT_EQ(reader.next(frame), net::PeerFrameReader::Next::kNeedMoreInput);
  }
}

TEST(Link, TheRefusalOfARemovedServerIsWrittenAsItWas) {
  const net::PeerHello answer{.is_answer = true,
                              .verdict = net::PeerVerdict::kRemoved,
                              .cluster = ClusterId(0x1122334455667788),
                              .member = kServer,
                              .receiver = NodeId(0xfedcba9876543210),
                              .features = {.lowest = 12, .highest = 13},
                              .standing = net::PeerStanding::kStranger,
                              .generation = 0x0807060504030201};
  expect_golden_text("13/link.txt", "The answer to the hello of a removed server.",
                     {{"answer_9", net::encode(answer)}});
  const auto decoded = net::decode_peer_hello(read_golden_text("13/link.txt").at("answer_9"));
  ASSERT_TRUE(decoded);
  EXPECT_EQ(decoded->verdict, answer.verdict);
  EXPECT_EQ(decoded->generation, answer.generation);
}

TEST(Link, ALaterVersionIsRefused) {
  for (auto [name, bytes] : read_golden_text(kLink)) {
    if (bytes.size() != net::kPeerHelloBytes) continue;
    ++bytes[4];
    const auto decoded = net::decode_peer_hello(bytes);
    ASSERT_FALSE(decoded) << name;
    EXPECT_EQ(decoded.error().code, ErrorCode::kVersion);
    EXPECT_EQ(decoded.error().message, "link of version 2");
  }
}

// ---- Bootstrap frames ----

const std::string kWiring = "wiring.txt";
constexpr std::string_view kWiringIs = "Beginning a cluster, and introductions: docs/internals/formats/peer.md";

// One of two servers that bootstrap a cluster. It records the frames that it sends.
struct Beginner {
  server::BootstrapState state = server::BootstrapState::kEmpty;
  std::vector<std::string> said;
  bool begins = false;
  server::Bootstrap bootstrap;
  Beginner(uint64_t id, uint64_t peer)
      : bootstrap(NodeId(id), {{NodeId(peer), "peer"}}, uint64_t{0x0102030405060700},
                  {.send = [this](NodeId, std::string frame) { said.push_back(std::move(frame)); },
                   .state = [this] { return state; },
                   .begin =
                       [this](NodeId) {
                         begins = true;
                         state = server::BootstrapState::kInitialized;
                       }}) {}
  // The newest frame.
  [[nodiscard]] std::string last() const { return said.empty() ? "" : said.back(); }
};

std::vector<net::PeerAddress> introduced() {
  return {{.id = kServer, .host = "n1.example.org", .port = 2380, .name = "n1"},
          {.id = NodeId(2), .host = "192.0.2.7", .port = 65'535, .name = ""}};
}

// Returns the frames of a complete bootstrap, and the response of a server that already has a cluster.
Named written_wiring() {
  Named written;
  Beginner first(1, 2);
  Beginner second(2, 1);
  first.bootstrap.init(Instant(), kNever, [](const server::Bootstrap::Outcome&) {});
  written.emplace_back("query", first.last());
  second.bootstrap.on_frame(NodeId(1), first.last());
  written.emplace_back("state_empty", second.last());
  first.bootstrap.on_frame(NodeId(2), second.last());
  written.emplace_back("begin", first.last());
  second.bootstrap.on_frame(NodeId(1), first.last());
  second.bootstrap.on_initialized();
  written.emplace_back("state_begun", second.last());
  second.state = server::BootstrapState::kElectionSeen;
  second.bootstrap.on_frame(NodeId(1), written.front().second);
  written.emplace_back("state_led", second.last());
  written.emplace_back("introduction", server::encode_member_addresses(introduced()));
  written.emplace_back("introduction_of_nobody", server::encode_member_addresses({}));
  return written;
}

// Older servers ignore these frames.
TEST(Wiring, PresencesAreWrittenAsTheyWere) {
  const server::Offer offer{.generation = 0x0102030405060709, .revision = 1'800'000'000'000'001, .founders = {7, 8}};
  const std::vector<std::pair<std::string, server::Presence>> presences = {
      {"member", {.relation = server::Relation::kMemberWithLeader, .generation = offer.generation}},
      {"prepared", {.prepared = server::Prepared{.nonce = 7, .revision = 1'800'000'000'000'000}}},
      {"offer", {.prepared = server::Prepared{.nonce = 7, .revision = 1'800'000'000'000'000, .offer = offer}}}};
  Named written;
  for (const auto& [name, presence] : presences) written.emplace_back(name, server::encode_presence(presence));
  expect_golden_text("5/presences.txt", "Presences: docs/internals/formats/peer.md", written);
  const auto golden = read_golden_text("5/presences.txt");
  for (const auto& [name, presence] : presences) EXPECT_EQ(server::decode_presence(golden.at(name)), presence) << name;
}

// Pings were added after the level was frozen. Older servers ignore them, which is safe.
const std::string kPings = "pings.txt";
constexpr std::string_view kPingsAre = "Pings and their answers: docs/internals/formats/peer.md";

struct Pinger {
  std::vector<std::string> said;
  server::RoundTripMonitor round_trips{uint64_t{0x0102030405060700},
                                       [this](NodeId, std::string frame) { said.push_back(std::move(frame)); }};
};

TEST(Wiring, PingsAreWrittenAsTheyWereAndAnswered) {
  Pinger first;
  Pinger second;
  first.round_trips.on_link_up(Instant(), NodeId(2));
  second.round_trips.on_frame(Instant(), NodeId(1), first.said.at(0));
  expect_golden_text(kPings, kPingsAre, {{"ping", first.said.at(0)}, {"answer", second.said.at(0)}});
  const auto golden = read_golden_text(kPings);
  Pinger third;
  third.round_trips.on_frame(Instant(), NodeId(1), golden.at("ping"));
  EXPECT_EQ(third.said, std::vector{golden.at("answer")});
  first.round_trips.on_frame(Instant() + std::chrono::milliseconds(1), NodeId(2), golden.at("answer"));
  EXPECT_EQ(first.round_trips.metrics().at(0).count(), 1U);
}

TEST(Wiring, IsWrittenAsItWas) {
  expect_golden_text(kWiring, kWiringIs, written_wiring());
}

TEST(Wiring, WhatWasWrittenBeginsACluster) {
  const auto golden = read_golden_text(kWiring);
  Beginner first(1, 2);
  Beginner second(2, 1);
  std::optional<server::Bootstrap::Outcome> outcome;
  first.bootstrap.init(Instant(), kNever, [&](const server::Bootstrap::Outcome& done) { outcome = done; });
  second.bootstrap.on_frame(NodeId(1), golden.at("query"));
  EXPECT_EQ(second.last(), golden.at("state_empty"));
  first.bootstrap.on_frame(NodeId(2), golden.at("state_empty"));
  EXPECT_TRUE(first.begins);
  second.bootstrap.on_frame(NodeId(1), golden.at("begin"));
  EXPECT_TRUE(second.begins);
  EXPECT_FALSE(outcome);
  first.bootstrap.on_frame(NodeId(2), golden.at("state_begun"));
  ASSERT_TRUE(outcome);
  EXPECT_FALSE(outcome->was_already_initialized);
  EXPECT_EQ(outcome->error, "");

  Beginner late(1, 2);
  late.bootstrap.init(Instant(), kNever, [&](const server::Bootstrap::Outcome& done) { outcome = done; });
  late.bootstrap.on_frame(NodeId(2), golden.at("state_led"));
  EXPECT_TRUE(outcome->was_already_initialized);
}

TEST(Wiring, WhatWasWrittenIntroduces) {
  const auto golden = read_golden_text(kWiring);
  const auto members = server::decode_member_addresses(golden.at("introduction"));
  ASSERT_TRUE(members) << members.error().message;
  ASSERT_EQ(members->size(), introduced().size());
  for (size_t i = 0; i < members->size(); ++i) {
    EXPECT_EQ((*members)[i].id, introduced()[i].id);
    EXPECT_EQ((*members)[i].host, introduced()[i].host);
    EXPECT_EQ((*members)[i].port, introduced()[i].port);
    EXPECT_EQ((*members)[i].name, introduced()[i].name);
  }
  EXPECT_TRUE(server::decode_member_addresses(golden.at("introduction_of_nobody"))->empty());
}

}  // namespace
}  // namespace conclave::compat
