// Tests that plain requests over HTTP/2 behave like those over HTTP/1.1.
#include <gtest/gtest.h>

#include "net/http/http_exchange.h"
#include "net/testing/http2_test_base.h"

namespace conclave::net {
namespace {

using std::chrono::milliseconds;
using Fields = std::initializer_list<std::pair<std::string_view, std::string_view>>;

class Http2RequestTest : public Http2Test {
 protected:
  static std::string head(std::string_view method, std::string_view path, Fields more = {}) {
    return hpack({{":method", method}, {":scheme", "http"}, {":path", path}, {":authority", "127.0.0.1:1"}}) +
           hpack(more);
  }
  static std::string get(uint32_t stream, std::string_view path, Fields more = {}) {
    return frame(kHeaders, kEndHeaders | kEndStream, stream, head("GET", path, more));
  }
  static std::string post(uint32_t stream, std::string_view path, std::string_view body, Fields more = {}) {
    return frame(kHeaders, kEndHeaders, stream, head("POST", path, more)) + frame(kData, kEndStream, stream, body);
  }
  // Returns the response body received so far on a stream.
  static std::string body(RawPeer& peer, uint32_t stream = 1) {
    std::string all;
    for (const Frame& got : frames_in(peer.received())) {
      if (got.type == kData && got.stream == stream) all += got.payload;
    }
    return all;
  }
  static size_t ended_stream_count(RawPeer& peer) {
    const auto frames = frames_in(peer.received());
    return static_cast<size_t>(std::ranges::count_if(frames, [](const Frame& got) {
      return (got.type == kHeaders || got.type == kData) && (got.flags & kEndStream) != 0;
    }));
  }
  // Sends one request on a new connection, and returns the status and the body.
  std::string ask(const std::string& bytes) {
    auto peer = connect();
    peer->send(bytes);
    EXPECT_TRUE(run_until([&] { return ended_stream_count(*peer) == 1; }));
    return headers(*peer)[1][":status"] + " " + body(*peer);
  }
};

TEST_F(Http2RequestTest, AChannelFetchesPages) {
  const auto channel = Channel::make(loop, "127.0.0.1", server->port());
  std::optional<std::string> result;
  const auto fetch = [&](std::string_view path, Duration timeout) {
    result.reset();
    channel->get(path, timeout, [&](const GrpcStatus& status, ByteView page) {
      result = status.ok() ? std::string(page) : status.message;
    });
  };
  const auto wait = [&] { return run_until([&] { return result.has_value(); }) ? *result : "no result"; };
  const auto answered_with = [&](HttpResponse response) {
    service.later = nullptr;
    fetch("/later", {});
    if (run_until([&] { return service.later != nullptr; })) service.later(std::move(response));
    return wait();
  };
  EXPECT_EQ(answered_with({.body = ""}), "");
  EXPECT_EQ(answered_with({.body = std::string(100'000, 'x')}), std::string(100'000, 'x'));
  EXPECT_EQ(answered_with({.status = 403, .body = "no"}), "the server answered with HTTP status 403");
  EXPECT_EQ(answered_with({.body = std::string((size_t{16} << 20) + 1, 'x')}), "the answer is too large");
  fetch("/later", milliseconds(1));
  EXPECT_EQ(wait(), "deadline exceeded");
  fetch("/a?b", {});
  EXPECT_EQ(wait(), "GET /a?b ");
}

TEST_F(Http2RequestTest, IsServedAsOverHttp1) {
  EXPECT_EQ(ask(get(1, "/a?b")), "200 GET /a?b ");
  EXPECT_EQ(ask(post(1, "/b", "body", {{"content-type", "application/json"}})), "200 POST /b body");
  EXPECT_EQ(ask(post(1, "/b", "body", {{"content-length", "4"}})), "200 POST /b body");
  EXPECT_EQ(ask(frame(kHeaders, kEndHeaders, 1, head("POST", "/b")) + frame(kData, 0, 1, "bo") +
                frame(kData, 0, 1, "dy") + frame(kHeaders, kEndHeaders | kEndStream, 1, hpack({{"x", "trailer"}}))),
            "200 POST /b body");
  auto peer = connect();
  peer->send(frame(kHeaders, kEndHeaders | kEndStream, 1, head("HEAD", "/c")));
  EXPECT_TRUE(run_until([&] { return ended_stream_count(*peer) == 1; }));
  EXPECT_EQ(body(*peer), "");
  auto fields = headers(*peer)[1];
  EXPECT_EQ(fields["content-length"], "8");
  EXPECT_EQ(fields["content-type"], "text/plain; charset=utf-8");
  EXPECT_EQ(service.counts.opened, 0U);
  expect_alive();
}

TEST_F(Http2RequestTest, ManyAtOnceAreAllAnswered) {
  auto peer = connect();
  std::string all;
  for (uint32_t i = 0; i < 500; ++i) all += get(2 * i + 1, "/" + std::to_string(i));
  peer->send(all + request(1001, "/test.Echo/Unary", message("a call beside them")));
  EXPECT_TRUE(run_until([&] { return ended_stream_count(*peer) == 501; }));
  EXPECT_EQ(body(*peer, 999), "GET /499 ");
  EXPECT_EQ(service.http_requests, 500U);
}

TEST_F(Http2RequestTest, OneIsServedInATurn) {
  auto peer = connect();
  size_t turns = 0;
  loop.add_turn_end_callback([&](Instant) { ++turns; });
  std::string all;
  for (uint32_t i = 0; i < 100; ++i) all += get(2 * i + 1, "/x");
  peer->send(all);
  EXPECT_TRUE(run_until([&] { return ended_stream_count(*peer) == 100; }));
  EXPECT_GE(turns, 100U);
}

TEST_F(Http2RequestTest, AnswersInPieces) {
  auto peer = connect();
  peer->send(post(1, "/pieces", ""));
  EXPECT_TRUE(run_until([&] { return service.pieces != nullptr; }));
  service.pieces->begin({.content_type = "application/json"});
  service.pieces->send("one\n");
  EXPECT_TRUE(run_until([&] { return body(*peer) == "one\n"; }));
  EXPECT_EQ(ended_stream_count(*peer), 0U);
  service.pieces->send("two");
  service.pieces->finish();
  EXPECT_TRUE(run_until([&] { return ended_stream_count(*peer) == 1; }));
  EXPECT_EQ(body(*peer), "one\ntwo");
  EXPECT_EQ(headers(*peer)[1]["content-type"], "application/json");
  EXPECT_EQ(service.counts.cancelled, 0U);
  peer->close();
  EXPECT_TRUE(run_until([&] { return service.counts.destroyed == 1; }));
}

TEST_F(Http2RequestTest, AClientThatTakesItBackCancels) {
  auto peer = connect();
  peer->send(post(1, "/pieces", "") + get(3, "/later"));
  EXPECT_TRUE(run_until([&] { return service.pieces != nullptr && service.later != nullptr; }));
  service.pieces->begin({});
  peer->send(frame(kReset, 0, 1, be32(8)) + frame(kReset, 0, 3, be32(8)));
  EXPECT_TRUE(run_until([&] { return service.counts.cancelled == 1 && service.counts.destroyed == 1; }));
  service.later({.body = "nobody waits"});
  // A request that is reset while it is queued is never served.
  peer->send(get(5, "/never") + frame(kReset, 0, 5, be32(8)) + get(7, "/next"));
  EXPECT_TRUE(run_until([&] { return ended_stream_count(*peer) == 1; }));
  EXPECT_EQ(body(*peer, 7), "GET /next ");
  EXPECT_EQ(service.http_requests, 2U);
}

TEST_F(Http2RequestTest, TheHandlerSeesBackpressure) {
  auto peer = connect(std::string("\0\4\0\0\0\0", 6));  // an initial window of zero
  peer->send(post(1, "/pieces", ""));
  EXPECT_TRUE(run_until([&] { return service.pieces != nullptr; }));
  service.pieces->begin({});
  for (int i = 0; i < 4; ++i) service.pieces->send(std::string(40'000, 'f'));
  EXPECT_EQ(service.pieces->queued_bytes(), 160'000U);
  run_for(milliseconds(5));
  EXPECT_EQ(service.counts.drained, 0U);
  peer->send(frame(kWindowUpdate, 0, 1, be32(1 << 20)) + frame(kWindowUpdate, 0, 0, be32(1 << 20)));
  EXPECT_TRUE(run_until([&] { return service.counts.drained == 1; }));
  service.pieces->finish();
  EXPECT_TRUE(run_until([&] { return ended_stream_count(*peer) == 1; }));
  EXPECT_EQ(body(*peer).size(), 160'000U);
}

TEST_F(Http2RequestTest, ContinueIsSent) {
  auto peer = connect();
  peer->send(frame(kHeaders, kEndHeaders, 1, head("POST", "/b", {{"expect", "100-continue"}})));
  EXPECT_TRUE(run_until([&] {
    return std::ranges::any_of(frames_in(peer->received()), [](const Frame& got) { return got.type == kHeaders; });
  }));
  EXPECT_EQ(ended_stream_count(*peer), 0U);
  peer->send(frame(kData, kEndStream, 1, "body"));
  EXPECT_TRUE(run_until([&] { return ended_stream_count(*peer) == 1; }));
  EXPECT_EQ(body(*peer), "POST /b body");
}

TEST_F(Http2RequestTest, InvalidRequestsAreRejected) {
  EXPECT_TRUE(ask(get(1, "*")).starts_with("400 "));
  EXPECT_TRUE(ask(get(1, "http://x/")).starts_with("400 "));
  EXPECT_TRUE(ask(post(1, "/b", "body", {{"content-length", "5"}})).starts_with("400 "));
  EXPECT_TRUE(ask(post(1, "/b", "body", {{"content-length", "-4"}})).starts_with("400 "));
  const std::string long_value(9000, 'l');
  EXPECT_TRUE(ask(frame(kHeaders, kEndHeaders | kEndStream, 1,
                        head("GET", "/a", {{"x", long_value}}) + hpack({{"y", long_value.substr(0, 7300)}})))
                  .starts_with("431 "));
  // An oversized content-length is rejected before the body arrives.
  EXPECT_TRUE(
      ask(frame(kHeaders, kEndHeaders, 1, head("POST", "/b", {{"content-length", "4194305"}}))).starts_with("413 "));
  EXPECT_EQ(service.http_requests, 0U);
}

TEST_F(Http2RequestTest, ABodyHasALimit) {
  auto peer = connect();
  std::string all = frame(kHeaders, kEndHeaders, 1, head("POST", "/b"));
  for (size_t sent = 0; sent <= kHttpBodyBytesMax; sent += 16'000) all += frame(kData, 0, 1, std::string(16'000, 'b'));
  peer->send(all);
  EXPECT_TRUE(run_until([&] { return peer->sent_all(); }));
  run_for(milliseconds(5));
  EXPECT_EQ(ended_stream_count(*peer), 0U) << "told when the client listens";
  peer->send(frame(kData, kEndStream, 1));
  EXPECT_TRUE(run_until([&] { return ended_stream_count(*peer) == 1; }));
  EXPECT_EQ(headers(*peer)[1][":status"], "413");
  EXPECT_EQ(service.http_requests, 0U);
  expect_alive();
}

TEST_F(Http2RequestTest, BodiesOfOneConnectionHaveALimitTogether) {
  auto peer = connect();
  // Each request has 4 MB, so the 17th exceeds the limit of 64 MiB.
  constexpr uint32_t kRequests = 20;
  std::string all;
  for (uint32_t i = 0; i < kRequests; ++i) all += frame(kHeaders, kEndHeaders, 2 * i + 1, head("POST", "/b"));
  for (size_t sent = 0; sent < 4'000'000; sent += 16'000) {
    for (uint32_t i = 0; i < kRequests; ++i) all += frame(kData, 0, 2 * i + 1, std::string(16'000, 'b'));
  }
  for (uint32_t i = 0; i < kRequests; ++i) all += frame(kData, kEndStream, 2 * i + 1);
  peer->send(all);
  EXPECT_TRUE(run_until([&] { return headers(*peer).size() == kRequests; }, kBulkTransferLimit));
  std::map<std::string, size_t> statuses;
  for (auto& [stream, fields] : headers(*peer)) ++statuses[fields[":status"]];
  EXPECT_EQ(statuses.size(), 2U);
  EXPECT_GE(statuses["503"], kRequests - 16) << "as many as do not fit";
  EXPECT_LT(statuses["503"], kRequests / 2);
  expect_alive();
}

TEST_F(Http2RequestTest, APageOfAnotherServerIsRefused) {
  EXPECT_TRUE(ask(post(1, "/b", "x", {{"origin", "http://evil.example"}})).starts_with("403 a web page of another"));
  EXPECT_TRUE(ask(get(1, "/a", {{"sec-fetch-site", "cross-site"}})).starts_with("200 "));
  EXPECT_TRUE(ask(post(1, "/b", "x", {{"origin", "http://127.0.0.1:1"}})).starts_with("200 "));
  // gRPC calls from a browser are rejected too, even if they never half-close.
  EXPECT_TRUE(
      ask(frame(kHeaders, kEndHeaders, 1, request_headers("/test.Echo/Stream") + hpack({{"origin", "http://here"}})))
          .starts_with("403 a web page asked for 'here'"));
  EXPECT_EQ(service.counts.opened, 0U);
  EXPECT_EQ(service.http_requests, 2U);
}

}  // namespace
}  // namespace conclave::net
