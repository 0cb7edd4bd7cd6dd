#include "server/monitoring/status_exchange.h"

#include <array>
#include <deque>

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr NodeId kA{1};
constexpr NodeId kB{2};

// Simulates two servers. The test delivers their frames.
struct TwoServers {
  explicit TwoServers(std::string build = "b's") : build_of_b(std::move(build)) {}
  std::string build_of_b;
  std::deque<std::pair<NodeId, std::string>> sent_frames;  // senders and frames
  Instant now{seconds(100)};
  StatusExchange a{callbacks(kA)};
  StatusExchange b{callbacks(kB)};

  StatusExchange::Callbacks callbacks(NodeId self) {
    return {.send = [this, self](NodeId, std::string frame) { sent_frames.emplace_back(self, std::move(frame)); },
            .own =
                [this, self] {
                  v1::ServerCondition condition;
                  condition.set_build(self == kA ? "a's" : build_of_b);
                  return condition;
                },
            .view =
                [self] {
                  v1::StatusResponse view;
                  view.set_seen_by(self == kA ? "a" : "b");
                  return view;
                }};
  }
  void deliver() {
    while (!sent_frames.empty()) {
      const auto [from, frame] = sent_frames.front();
      sent_frames.pop_front();
      (from == kA ? b : a).on_frame(now, from, frame);
    }
  }
  void poll_a(bool connected = true) {
    const std::array links = {net::PeerLinkState{.id = kB, .connected = connected}};
    a.poll(now, links);
  }
};

TEST(StatusExchangeTest, BroadcastsEverySecond) {
  TwoServers pair;
  pair.b.on_link_up(kA);
  pair.deliver();
  ASSERT_NE(pair.a.condition_of(kB), nullptr);
  EXPECT_EQ(pair.a.condition_of(kB)->build(), "b's");
  EXPECT_EQ(pair.a.last_contact_with(kB), pair.now);
  EXPECT_EQ(pair.a.condition_of(kA), nullptr);
  pair.poll_a();
  pair.now += milliseconds(500);
  pair.poll_a();
  EXPECT_EQ(pair.sent_frames.size(), 1U);
  pair.now += milliseconds(500);
  pair.poll_a();
  EXPECT_EQ(pair.sent_frames.size(), 2U);
  pair.now += seconds(1);
  pair.poll_a(false);
  EXPECT_EQ(pair.sent_frames.size(), 2U) << "nothing would arrive";
  pair.a.poll(pair.now, {});
  EXPECT_EQ(pair.a.condition_of(kB), nullptr) << "not a member any more";
}

TEST(StatusExchangeTest, ReportsEarlyThatItHearsAPeerAgain) {
  TwoServers pair;
  const auto reports_after_contact = [&pair] {
    pair.poll_a();
    pair.sent_frames.clear();
    pair.a.record_contact(pair.now, kB);
    pair.poll_a();
    return !pair.sent_frames.empty();
  };
  EXPECT_TRUE(reports_after_contact()) << "the first contact";
  pair.now += kPeerSilenceTimeout;
  EXPECT_FALSE(reports_after_contact());
  pair.now += kPeerSilenceTimeout + milliseconds(1);
  EXPECT_TRUE(reports_after_contact());
}

TEST(StatusExchangeTest, FetchesTheLeadersView) {
  TwoServers pair;
  std::string seen_by;
  pair.a.request_leader_view(
      pair.now, kB, [&](std::optional<v1::StatusResponse> view) { seen_by = view ? view->seen_by() : "nobody"; });
  EXPECT_EQ(seen_by, "");
  pair.deliver();
  EXPECT_EQ(seen_by, "b");
}

TEST(StatusExchangeTest, AViewRequestTimesOut) {
  TwoServers pair;
  int answers = 0;
  const auto none = [&](const std::optional<v1::StatusResponse>& view) {
    EXPECT_FALSE(view);
    ++answers;
  };
  pair.a.request_leader_view(pair.now, kB, none);
  const auto question = pair.sent_frames;
  pair.sent_frames.clear();
  pair.now += kLeaderViewTimeout;
  pair.poll_a();
  EXPECT_EQ(answers, 1);
  // The response arrives after the timeout.
  pair.sent_frames = question;
  pair.deliver();
  EXPECT_EQ(answers, 1);
  for (size_t i = 0; i < kPendingViewRequestsMax + 1; ++i) pair.a.request_leader_view(pair.now, kB, none);
  EXPECT_EQ(answers, 2) << "one too many";
}

TEST(StatusExchangeTest, MalformedFramesAreIgnored) {
  TwoServers pair;
  for (const std::string& odd : {std::string(1, kConditionFrame), std::string("\x44\x01"), std::string(40, '\xff')}) {
    pair.a.on_frame(pair.now, kB, odd);
  }
  EXPECT_EQ(pair.a.condition_of(kB), nullptr);
  EXPECT_FALSE(pair.a.last_contact_with(kB));
  EXPECT_TRUE(pair.sent_frames.empty());
}

}  // namespace
}  // namespace conclave::server
