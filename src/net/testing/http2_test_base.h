// A fixture for HTTP/2 tests, with an echo server and clients that send raw frames.
#pragma once

#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "net/client.h"
#include "net/server.h"
#include "net/testing/echo_service.h"
#include "net/testing/http2_frames.h"
#include "net/testing/loop_test_base.h"
#include "net/testing/raw_peer.h"

namespace conclave::net {

// An HTTP/2 error code.
inline constexpr uint32_t kEnhanceYourCalm = 11;

class Http2Test : public LoopTest {
 protected:
  Http2Test() : server(std::move(*Server::listen(loop, service, {}))) {
    loop.add_turn_end_callback([this](Instant) { server->flush(); });
  }

  // Replaces the server with one that has these options.
  void restart(const ServerOptions& options) { server = std::move(*Server::listen(loop, service, options)); }

  std::unique_ptr<RawPeer> connect(std::string_view settings = {}) {
    auto peer = std::make_unique<RawPeer>(loop, server->port());
    peer->send(std::string(kPreface) + frame(kSettings, 0, 0, settings) + frame(kSettings, kAck, 0));
    return peer;
  }
  static std::string request(uint32_t stream, std::string_view path, std::string_view body) {
    return frame(kHeaders, kEndHeaders, stream, request_headers(path)) + frame(kData, kEndStream, stream, body);
  }
  // Returns the response headers of each stream. For a repeated header, the last value wins.
  static std::map<uint32_t, std::map<std::string, std::string>> headers(RawPeer& peer) {
    nghttp2_hd_inflater* inflater = nullptr;
    nghttp2_hd_inflate_new(&inflater);
    std::map<uint32_t, std::map<std::string, std::string>> found;
    for (const Frame& got : frames_in(peer.received())) {
      if (got.type != kHeaders) continue;
      const auto* at = reinterpret_cast<const uint8_t*>(got.payload.data());
      size_t left = got.payload.size();
      for (;;) {
        nghttp2_nv nv;
        int flags = 0;
        const ssize_t used = nghttp2_hd_inflate_hd2(inflater, &nv, &flags, at, left, 1);
        if (used < 0) break;
        at += used;
        left -= static_cast<size_t>(used);
        if ((flags & NGHTTP2_HD_INFLATE_EMIT) != 0) {
          found[got.stream][std::string(reinterpret_cast<const char*>(nv.name), nv.namelen)] =
              std::string(reinterpret_cast<const char*>(nv.value), nv.valuelen);
        }
        if ((flags & NGHTTP2_HD_INFLATE_FINAL) != 0) {
          nghttp2_hd_inflate_end_headers(inflater);
          break;
        }
      }
    }
    nghttp2_hd_inflate_del(inflater);
    return found;
  }
  // Returns the error code of the first GOAWAY frame, if any.
  static std::optional<uint32_t> goaway(RawPeer& peer) {
    for (const Frame& got : frames_in(peer.received())) {
      if (got.type == kGoAway) return static_cast<unsigned char>(got.payload[7]);
    }
    return std::nullopt;
  }
  // Returns the number of streams whose response is complete.
  static size_t finished_stream_count(RawPeer& peer) {
    const auto frames = frames_in(peer.received());
    return static_cast<size_t>(std::count_if(frames.begin(), frames.end(), [](const Frame& got) {
      return got.type == kHeaders && (got.flags & kEndStream) != 0;
    }));
  }
  std::map<std::string, std::string> answer(const std::string& bytes) {
    auto peer = connect();
    peer->send(bytes);
    EXPECT_TRUE(run_until([&] { return finished_stream_count(*peer) == 1; }));
    return headers(*peer)[1];
  }
  void expect_alive() {
    auto channel = Channel::make(loop, "127.0.0.1", server->port());
    bool ok = false;
    channel->call("/test.Echo/Unary", "alive", std::chrono::seconds(5),
                  [&](const GrpcStatus& status, ByteView) { ok = status.ok(); });
    EXPECT_TRUE(run_until([&] { return ok; }));
  }

  EchoService service;
  std::unique_ptr<Server> server;
};

}  // namespace conclave::net
