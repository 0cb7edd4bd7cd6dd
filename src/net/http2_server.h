// The server's side of HTTP/2, over nghttp2: a connection, and its streams, each a call of gRPC (grpc_call.cc) or a
// plain request (http2_request.cc). For these files only.
//
// The streams of a connection are in a list and are found by nghttp2's pointer. nghttp2 is given bytes in on_bytes()
// and asked for bytes in pump(), never from within a handler; everything a handler does only queues.
#pragma once

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/budget.h"
#include "net/buffer_quota.h"
#include "net/grpc_framing.h"
#include "net/ping_strikes.h"
#include "net/protocol.h"
#include "net/request_head.h"
#include "net/request_queue.h"

namespace conclave::net {

class Http2Server;

// A stream from the end of its request's headers on: what its connection tells it, and how its answer leaves.
class Http2Stream {
 public:
  Http2Stream(Http2Server& connection, int32_t id) : connection_(connection), id_(id) {}
  Http2Stream(const Http2Stream&) = delete;
  Http2Stream& operator=(const Http2Stream&) = delete;
  virtual ~Http2Stream();

  virtual void begin() = 0;
  virtual void on_data(ByteView piece) = 0;
  virtual void on_half_close() = 0;
  // The stream is gone.
  virtual void cancel() = 0;
  // queued_bytes() fell below kDrainedBytes after having been above.
  virtual void tell_drained() = 0;
  // A plain request's turn has come: Http2Server::serve_in_turn().
  virtual void serve() {}

  [[nodiscard]] ssize_t read(size_t length, uint32_t* flags);
  void take(size_t count, std::string& out);

  Http2Stream* next = nullptr;
  Http2Stream* previous = nullptr;

 protected:
  // Behind the last byte; flags as nghttp2 wants them.
  virtual void end_data(uint32_t& flags) { flags |= NGHTTP2_DATA_FLAG_EOF; }
  // A whole message came, or the end.
  void note_spoken();
  // Something was added to `out_`.
  void note_sent(size_t queued_before);
  // The answer's headers; what `out_` holds and will hold follows.
  void start(std::span<const nghttp2_nv> headers);
  // There is more in `out_`, or nothing more will be.
  void resume();

  Http2Server& connection_;
  const int32_t id_;
  OutboundMessages out_;
  bool started_ = false;   // the answer's headers are submitted
  bool finished_ = false;  // nothing is added to `out_` any more

 private:
  bool spoken_ = false;
  bool deferred_ = false;  // nghttp2 waits to be told of more data
  bool above_ = false;     // queued bytes were above kDrainedBytes since tell_drained() was called
};

class Http2Server final : public Protocol {
 public:
  Http2Server(ProtocolHost& host, const ProtocolWorld& world, const ServerOptions& options, FrameMemory& memory);
  Http2Server(const Http2Server&) = delete;
  Http2Server& operator=(const Http2Server&) = delete;
  ~Http2Server() override;

  void on_bytes(ByteView bytes) override;
  void pump(std::string& out, size_t bytes_max) override;
  [[nodiscard]] bool is_over() const override {
    return broken_ || (nghttp2_session_want_read(session_) == 0 && nghttp2_session_want_write(session_) == 0);
  }
  [[nodiscard]] size_t queued_bytes() const override { return quota_.queued_bytes(); }
  [[nodiscard]] Instant patience() const override;
  [[nodiscard]] Presence presence() const override {
    if (broken_ || !asked_) return Presence::kGreeting;
    return speaking_ > 0 ? Presence::kBusy : Presence::kIdle;
  }
  void drain() override;
  void take_leave() override {
    if (!broken_) nghttp2_session_terminate_session(session_, NGHTTP2_NO_ERROR);
  }
  void end() override;

  // ---- What its streams ask ----

  Loop& loop() { return loop_; }
  Service& service() { return service_; }
  const PageGuard& guard() { return guard_; }
  nghttp2_session* session() { return session_; }
  void touch() { host_.touch(); }
  [[nodiscard]] std::string client() const { return host_.client(); }
  [[nodiscard]] ClientIdentity identity() const { return host_.identity(); }
  BufferQuota& quota() { return quota_; }
  RequestQueue& request_queue() { return request_queue_; }
  Http2Stream* find(int32_t stream) {
    return static_cast<Http2Stream*>(nghttp2_session_get_stream_user_data(session_, stream));
  }
  void charge_inflated(size_t compressed, size_t inflated);
  // Handlers end when none of their functions is running.
  void bury(std::unique_ptr<CallHandler> handler) { buried_.push_back(std::move(handler)); }
  void note_drained(int32_t stream) { drained_.push_back(stream); }
  void note_spoken() {
    asked_ = true;
    ++speaking_;
  }
  void note_silent() { --speaking_; }

 private:
  struct Callbacks;
  static Http2Server& self(void* user_data) { return *static_cast<Http2Server*>(user_data); }
  [[nodiscard]] bool on_field(const nghttp2_frame& frame, std::string_view name, std::string_view value);
  void open_stream(int32_t id);
  void close_stream(Http2Stream& stream);
  void reset_malformed(int32_t stream);
  void on_frame(const nghttp2_frame& frame);
  void on_headers(const nghttp2_frame& frame);
  void on_ping(bool is_answer);
  void charge(Budget& budget, int64_t amount = 1);
  void tell_drained();
  void begin_keep_alive();
  void keep_alive();

  ProtocolHost& host_;
  Loop& loop_;
  Service& service_;
  const PageGuard& guard_;
  BufferQuota quota_;
  nghttp2_session* session_ = nullptr;
  Http2Stream* streams_ = nullptr;  // owned
  std::string* out_ = nullptr;      // during pump()
  std::vector<std::unique_ptr<CallHandler>> buried_;
  std::vector<int32_t> drained_;
  Instant begun_at_;
  Instant heard_at_;
  TimerId drain_timer_ = 0;
  const KeepAlive keep_alive_;
  TimerId keep_alive_timer_ = 0;  // while there are streams
  Instant ping_until_ = kNever;   // a ping of ours is out and nothing was heard since
  bool pinged_ = false;           // one of ours is not answered
  PingStrikes strikes_;
  int32_t heading_ = 0;  // the stream whose headers, or trailers, are not whole
  Instant heading_since_;
  RequestHead head_;        // what there is of the headers
  RequestFields trailers_;  // or the rules that the trailers must keep to
  RequestQueue request_queue_{*this};
  size_t speaking_ = 0;       // streams that a whole message came of, or the end
  bool asked_ = false;        // there was such a one
  bool established_ = false;  // the client's first SETTINGS arrived
  bool broken_ = false;
  bool ended_ = false;
  // Opening a stream and resetting it at once, or having it reset, costs the client nothing (the "rapid reset"); a
  // client whose many calls run into their time limits does it too, at a lower rate.
  Budget resets_{2000, 500};
  // PING (on which PingStrikes is stricter, unless it is told otherwise) and answers to none of ours, PRIORITY, GOAWAY,
  // empty DATA, frames that HTTP/2 does not know. Restored when we send data: clients measure their bandwidth by a ping
  // for each answer.
  Budget controls_{1000, 100};
  // SETTINGS, the dearest of them: each is acknowledged, and goes through all streams. Restored likewise: a client that
  // measures its bandwidth says so by new ones, a few in all.
  Budget settings_{100, 10};
  // WINDOW_UPDATE. Restored likewise; more of them, since a client with wide windows may give back what it read in
  // pieces, long after we sent the last one.
  Budget windows_{10'000, 1000};
  // KiB of messages that became more than kInflationUsual times as long: a few bytes that cost milliseconds each.
  Budget inflated_{16 << 10, 1 << 10};
};

// Neither does anything before begin(), which the connection calls when it can find the stream.
[[nodiscard]] std::unique_ptr<Http2Stream> make_grpc_call(Http2Server& connection, int32_t id, RequestHead head);
[[nodiscard]] std::unique_ptr<Http2Stream> make_http2_request(Http2Server& connection, int32_t id,
                                                              const RequestHead& head);

// Of texts that outlive the call, or that nghttp2 is to copy.
[[nodiscard]] inline nghttp2_nv http2_header(std::string_view name, std::string_view value, uint8_t flags) {
  return {.name = const_cast<uint8_t*>(reinterpret_cast<const uint8_t*>(name.data())),
          .value = const_cast<uint8_t*>(reinterpret_cast<const uint8_t*>(value.data())),
          .namelen = name.size(),
          .valuelen = value.size(),
          .flags = flags};
}
// Of texts that live for ever.
[[nodiscard]] inline nghttp2_nv http2_constant(std::string_view name, std::string_view value) {
  return http2_header(name, value, NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE);
}

}  // namespace conclave::net
