// Tests HTTP/2 pings from the server and from clients.
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <optional>

#include "base/mark.h"
#include "net/http2/ping_strikes.h"
#include "net/tcp/tcp.h"
#include "net/testing/http2_test_base.h"

namespace conclave::net {
namespace {

using std::chrono::hours;
using std::chrono::seconds;

Instant at(int64_t s) {
  return Instant(seconds(s));
}

TEST(PingStrikes, TwoAreAllowedAndAResponseClearsThem) {
  PingStrikes strikes(seconds(5));
  EXPECT_TRUE(strikes.record_ping(at(100), true)) << "the first is never too soon";
  EXPECT_TRUE(strikes.record_ping(at(104), true));
  EXPECT_TRUE(strikes.record_ping(at(108), true));
  EXPECT_FALSE(strikes.record_ping(at(112), true));
  strikes.reset();
  EXPECT_TRUE(strikes.record_ping(at(112), true));
  for (int64_t s = 117; s < 1000; s += 5) EXPECT_TRUE(strikes.record_ping(at(s), true)) << s;
}

TEST(PingStrikes, PingsWithoutStreamsAreStrikes) {
  PingStrikes strikes(seconds(5));
  for (int64_t i = 0; i < 10; ++i) EXPECT_TRUE(strikes.record_ping(at(i * 7200), false)) << i;
  EXPECT_TRUE(strikes.record_ping(at(72'000), false));
  EXPECT_TRUE(strikes.record_ping(at(73'000), false));
  EXPECT_TRUE(strikes.record_ping(at(74'000), false));
  EXPECT_FALSE(strikes.record_ping(at(75'000), false));
}

class KeepAliveTest : public Http2Test {
 protected:
  static size_t pings(RawPeer& peer) {
    const auto frames = frames_in(peer.received());
    return static_cast<size_t>(
        std::ranges::count_if(frames, [](const Frame& got) { return got.type == kPing && (got.flags & kAck) == 0; }));
  }
  static size_t ping_ack_count(RawPeer& peer) {
    const auto frames = frames_in(peer.received());
    return static_cast<size_t>(
        std::ranges::count_if(frames, [](const Frame& got) { return got.type == kPing && (got.flags & kAck) != 0; }));
  }
  std::unique_ptr<RawPeer> connect_with_call() {
    auto peer = connect();
    peer->send(request(1, "/test.Echo/Never", message("x")));
    EXPECT_TRUE(run_until([&] { return service.counts.half_closed > 0; }));
    return peer;
  }
};

TEST_F(KeepAliveTest, ASilentClientIsPingedAndThenClosed) {
  auto peer = connect_with_call();
  pass(hours(2) - seconds(5));
  expect_alive();
  EXPECT_EQ(pings(*peer), 0U);
  pass(seconds(6));
  EXPECT_TRUE(run_until([&] { return pings(*peer) == 1; }));
  pass(seconds(15));
  expect_alive();
  EXPECT_FALSE(peer->is_closed());
  pass(seconds(6));
  EXPECT_TRUE(run_until([&] { return peer->is_closed(); }));
  EXPECT_EQ(service.counts.cancelled, 1U);
  EXPECT_EQ(server->port_counts().timeouts, 1U);
}

TEST_F(KeepAliveTest, AnAckRestartsThePingInterval) {
  auto peer = connect_with_call();
  for (size_t i = 1; i <= 3; ++i) {
    pass(hours(2) + seconds(1));
    ASSERT_TRUE(run_until([&] { return pings(*peer) == i; }));
    peer->send(frame(kPing, kAck, 0, std::string(8, '\0')));
    ASSERT_TRUE(run_until([&] { return peer->sent_all(); }));
    pass(seconds(15));
    expect_alive();
    pass(seconds(15));
    expect_alive();
    ASSERT_FALSE(peer->is_closed());
    ASSERT_EQ(pings(*peer), i);
  }
  EXPECT_EQ(service.counts.cancelled, 0U);
}

TEST_F(KeepAliveTest, NoPingsWithoutACall) {
  auto peer = connect();
  peer->send(request(1, "/test.Echo/Unary", message("x")));
  EXPECT_TRUE(run_until([&] { return finished_stream_count(*peer) == 1; }));
  for (int i = 0; i < 5; ++i) pass(hours(1));
  expect_alive();
  EXPECT_EQ(pings(*peer), 0U);
  EXPECT_FALSE(peer->is_closed());
}

TEST_F(KeepAliveTest, ZeroMeansNever) {
  restart({.keep_alive = {.interval = Duration::zero()}});
  auto peer = connect_with_call();
  for (int i = 0; i < 5; ++i) pass(hours(1));
  expect_alive();
  EXPECT_EQ(pings(*peer), 0U);
  EXPECT_FALSE(peer->is_closed());
}

TEST_F(KeepAliveTest, TheChannelAnswers) {
  const auto sent = [] {
    uint64_t hits = 0;
    for (const Mark* mark : all_coverage_marks()) {
      if (std::string_view(mark->name) == "net_keep_alive_ping") hits += mark->hits.load();
    }
    return hits;
  };
  const uint64_t before = sent();
  auto channel = Channel::make(loop, "127.0.0.1", server->port());
  bool heard = false;
  bool finished = false;
  auto stream = channel->open("/test.Echo/Stream", {.on_message = [&](ByteView) { heard = true; },
                                                    .on_finished = [&](const GrpcStatus&) { finished = true; }});
  stream->send("x");
  EXPECT_TRUE(run_until([&] { return heard; }));
  pass(hours(3));
  EXPECT_TRUE(run_until([&] { return sent() == before + 1; }));
  pass(seconds(15));
  expect_alive();
  pass(seconds(15));
  expect_alive();
  EXPECT_FALSE(finished);
  heard = false;
  stream->send("y");
  EXPECT_TRUE(run_until([&] { return heard; }));
}

// Accepts connections and then stays silent, like a stopped server or a proxy that has dropped them.
class SilentServerTest : public KeepAliveTest, private TcpEvents {
 protected:
  void on_bytes(ByteView) override {}
  void on_writable() override {}
  void on_closed(CloseReason) override {}

  void call(Duration timeout) {
    status.reset();
    channel->call("/test.Echo/Unary", "x", timeout, [this](const GrpcStatus& got, ByteView) { status = got; });
  }

  std::unique_ptr<TcpSocket> socket;
  const std::unique_ptr<TcpListener> listener =
      TcpListener::listen(loop, "127.0.0.1", 0, [this](std::unique_ptr<TcpSocket> accepted) {
        socket = std::move(accepted);
        socket->set_events(*this);
        const std::string settings = frame(kSettings, 0, 0, "");
        const ByteView piece = settings;
        (void)socket->write({&piece, 1});
      }).value();
  const std::unique_ptr<Channel> channel = Channel::make(loop, "127.0.0.1", listener->port());
  std::optional<GrpcStatus> status;
};

TEST_F(SilentServerTest, TheChannelGivesItUp) {
  call(Duration::zero());
  EXPECT_TRUE(run_until([&] { return channel->is_connected(); }));
  pass(seconds(11));
  pass(seconds(8));
  EXPECT_FALSE(status);
  pass(seconds(11));
  EXPECT_TRUE(run_until([&] { return status.has_value(); }));
  EXPECT_EQ(status->message, "the server does not answer any more");
}

TEST_F(SilentServerTest, AfterAnIdleHourItHasItsTimeToAnswer) {
  call(seconds(1));
  EXPECT_TRUE(run_until([&] { return channel->is_connected(); }));
  pass(seconds(2));
  EXPECT_TRUE(run_until([&] { return status.has_value(); }));
  pass(hours(1));
  call(Duration::zero());
  pass(seconds(6));
  pass(seconds(9));
  EXPECT_FALSE(status) << "asked nine seconds ago";
  pass(seconds(6));
  EXPECT_TRUE(run_until([&] { return status.has_value(); }));
  EXPECT_EQ(status->message, "the server does not answer any more");
}

TEST_F(KeepAliveTest, TooManyPingsCauseGoaway) {
  auto peer = connect_with_call();
  const std::string ping = frame(kPing, 0, 0, "12345678");
  peer->send(ping + ping + ping);
  EXPECT_TRUE(run_until([&] { return ping_ack_count(*peer) == 3; }));
  EXPECT_FALSE(goaway(*peer).has_value());
  peer->send(ping);
  EXPECT_TRUE(run_until([&] { return peer->is_closed(); }));
  EXPECT_EQ(goaway(*peer), kEnhanceYourCalm);
  const auto frames = frames_in(peer->received());
  const auto goaway_frame = std::ranges::find_if(frames, [](const Frame& got) { return got.type == kGoAway; });
  ASSERT_NE(goaway_frame, frames.end());
  EXPECT_EQ(goaway_frame->payload.substr(8), "too_many_pings");
  EXPECT_TRUE(run_until([&] { return service.counts.cancelled == 1; }));
  expect_alive();
}

TEST_F(KeepAliveTest, PingsAtTheAllowedRateAreAnswered) {
  auto peer = connect_with_call();
  for (size_t i = 1; i <= 10; ++i) {
    pass(seconds(5));
    peer->send(frame(kPing, 0, 0, "12345678"));
    ASSERT_TRUE(run_until([&] { return ping_ack_count(*peer) == i; }));
  }
  EXPECT_FALSE(goaway(*peer).has_value());
  // A connection without calls is not allowed frequent pings.
  auto idle = connect();
  for (size_t i = 1; i <= 3; ++i) {
    pass(seconds(5));
    idle->send(frame(kPing, 0, 0, "12345678"));
    ASSERT_TRUE(run_until([&] { return ping_ack_count(*idle) == i; }));
  }
  pass(seconds(5));
  idle->send(frame(kPing, 0, 0, "12345678"));
  EXPECT_TRUE(run_until([&] { return idle->is_closed(); }));
  EXPECT_EQ(goaway(*idle), kEnhanceYourCalm);
}

TEST_F(KeepAliveTest, AnswersToPingsThatNobodySentAreAFlood) {
  auto peer = connect();
  std::string bytes;
  for (int i = 0; i < 5000; ++i) bytes += frame(kPing, kAck, 0, "12345678");
  peer->send(bytes);
  EXPECT_TRUE(run_until([&] { return peer->is_closed(); }));
  EXPECT_EQ(goaway(*peer), kEnhanceYourCalm);
}

}  // namespace
}  // namespace conclave::net
