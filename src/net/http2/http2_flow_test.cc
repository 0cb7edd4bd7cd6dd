// Calls that wait: for room to upload a large request, or for the client to read earlier responses.
#include <vector>

#include "net/testing/http2_test_base.h"

namespace conclave::net {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr std::string_view kShutWindow("\0\4\0\0\0\0", 6);

class Http2FlowTest : public Http2Test {
 protected:
  std::unique_ptr<Channel> channel() { return Channel::make(loop, "127.0.0.1", server->port()); }
  // Appends the call's name and status code to `ended`.
  void call(Channel& over, const std::string& name, size_t bytes, Duration timeout = {}) {
    over.call("/test.Echo/Refuse", std::string(bytes, 'x'), timeout, [this, name](const GrpcStatus& status, ByteView) {
      ended.push_back(name + " " + std::to_string(status.code));
    });
  }
  static size_t count_of(RawPeer& peer, FrameType type) {
    const std::vector<Frame> frames = frames_in(peer.received());
    return static_cast<size_t>(std::ranges::count(frames, type, &Frame::type));
  }
  // Returns a peer with more unread output than a connection may have, and a small call on stream 3.
  std::unique_ptr<RawPeer> call_behind_unread_output() {
    auto peer = connect(kShutWindow);
    peer->send(request(1, "/test.Echo/Huge", message("")));
    EXPECT_TRUE(run_until([&] { return count_of(*peer, kHeaders) == 1; }));
    peer->send(request(3, "/test.Echo/Refuse", message("x")) + frame(kPing, 0, 0, "12345678"));
    EXPECT_TRUE(run_until([&] { return count_of(*peer, kPing) == 1; }));
    EXPECT_EQ(service.counts.opened, 1U);
    EXPECT_EQ(finished_stream_count(*peer), 0U);
    return peer;
  }

  std::vector<std::string> ended;
};

TEST_F(Http2FlowTest, LargeRequestsWaitAtTheClientAndSmallOnesPass) {
  service.room = 0;
  const auto client = channel();
  for (int i = 0; i < 100; ++i) call(*client, "large", 1'000'000);
  call(*client, "small", 60'000);
  ASSERT_TRUE(run_until([&] { return !ended.empty(); }));
  run_for(milliseconds(20));
  EXPECT_EQ(ended, std::vector<std::string>{"small 9"});
  EXPECT_LT(server->port_counts().bytes_received, 101U * 70'000);
  service.room = 1;
  ASSERT_TRUE(run_until([&] { return ended.size() == 101; }, kBulkTransferLimit));
  EXPECT_EQ(std::ranges::count(ended, "large 9"), 100) << "none is refused";
}

TEST_F(Http2FlowTest, ConnectionsTakeTurnsToUpload) {
  service.room = 0;
  const auto busy = channel();
  const auto other = channel();
  for (int i = 0; i < 20; ++i) call(*busy, "busy", 100'000);
  call(*other, "other", 100'000);
  ASSERT_TRUE(run_until([&] { return server->port_counts().bytes_received > 21U * 65'535; }));
  service.room = 1;
  ASSERT_TRUE(run_until([&] { return ended.size() == 21; }));
  EXPECT_LT(std::ranges::find(ended, "other 9") - ended.begin(), 10);
}

TEST_F(Http2FlowTest, AnUploadIsRefusedBeforeItsDeadline) {
  service.room = 0;
  const auto client = channel();
  call(*client, "large", 100'000, seconds(1000));
  ASSERT_TRUE(run_until([&] { return server->port_counts().bytes_received > 65'535; }));
  pass(seconds(501));
  ASSERT_TRUE(run_until([&] { return !ended.empty(); }));
  EXPECT_EQ(ended.front(), "large 8");
}

TEST_F(Http2FlowTest, AStalledUploadDoesNotKeepItsRoom) {
  service.room = 1;
  auto stalled = connect();
  stalled->send(frame(kHeaders, kEndHeaders, 1, request_headers("/test.Echo/Unary")) +
                frame(kData, 0, 1, message(std::string(100'000, 'x')).substr(0, 100)));
  ASSERT_TRUE(run_until([&] { return count_of(*stalled, kWindowUpdate) == 2; }));
  const auto client = channel();
  call(*client, "large", 100'000);
  ASSERT_TRUE(run_until([&] { return !ended.empty(); }));
  EXPECT_EQ(ended.front(), "large 9");
}

TEST_F(Http2FlowTest, ALargeMessageWithinAStreamDoesNotWait) {
  service.room = 0;
  const auto client = channel();
  size_t echoed = 0;
  const auto stream = client->open("/test.Echo/Stream", {.on_message = [&](ByteView) { ++echoed; }});
  for (const size_t bytes : {10U, 1'000'000U, 10U}) stream->send(std::string(bytes, 'x'));
  EXPECT_TRUE(run_until([&] { return echoed == 3; }));
}

TEST_F(Http2FlowTest, ACallWaitsForAClientThatReads) {
  auto peer = call_behind_unread_output();
  peer->send(frame(kWindowUpdate, 0, 0, be32(2 << 20)) + frame(kWindowUpdate, 0, 1, be32(2 << 20)));
  ASSERT_TRUE(run_until([&] { return finished_stream_count(*peer) == 1; }));
  EXPECT_EQ(headers(*peer)[3]["grpc-status"], "9") << "the handler's own answer";
}

TEST_F(Http2FlowTest, ACallIsRefusedOnceItsClientHasStoppedReading) {
  auto peer = call_behind_unread_output();
  pass(seconds(5));
  ASSERT_TRUE(run_until([&] { return finished_stream_count(*peer) == 1; }));
  EXPECT_EQ(headers(*peer)[3]["grpc-status"], "8");
  EXPECT_EQ(service.counts.opened, 1U);
}

TEST_F(Http2FlowTest, AConnectionThatDoesNotReadIsClosedOnlyIfItsRoomIsNeeded) {
  auto peer = call_behind_unread_output();
  for (int i = 0; i < 8; ++i) pass(seconds(1));
  EXPECT_GT(server->queued_bytes(), 0U);
  service.room_for_answers = size_t{100} << 20;
  for (int i = 0; i < 8; ++i) pass(seconds(1));
  EXPECT_TRUE(run_until([&] { return peer->is_closed(); }));
  EXPECT_EQ(server->queued_bytes(), 0U);
}

TEST_F(Http2FlowTest, AMessageInPartsArrivesWholeOrFailsAsUnavailable) {
  const auto client = channel();
  for (const char* request : {"abcd", "ab"}) {
    client->call("/test.Echo/FourParts", request, {}, [&](const GrpcStatus& status, ByteView response) {
      ended.push_back(std::to_string(status.code) + " " + std::string(response));
    });
  }
  ASSERT_TRUE(run_until([&] { return ended.size() == 2; }));
  std::ranges::sort(ended);
  EXPECT_EQ(ended, (std::vector<std::string>{"0 abcd", "14 "}));
}

// nghttp2's own limit would end the connection after 1,000.
TEST_F(Http2FlowTest, ResetsWithinTheDocumentedLimitAreAllowed) {
  auto peer = connect();
  std::string bytes;
  uint32_t stream = 1;
  for (; stream < 2 * 1900; stream += 2) {
    bytes +=
        frame(kHeaders, kEndHeaders, stream, request_headers("/test.Echo/Never")) + frame(kReset, 0, stream, be32(8));
  }
  peer->send(bytes + request(stream, "/test.Echo/Unary", message("x")));
  ASSERT_TRUE(run_until([&] { return peer->is_closed() || finished_stream_count(*peer) == 1; }));
  EXPECT_FALSE(goaway(*peer).has_value());
}

}  // namespace
}  // namespace conclave::net
