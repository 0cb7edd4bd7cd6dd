// The server side of an HTTP/2 connection, built on nghttp2. Each stream is a gRPC call (grpc_call.cc) or a plain
// request (http2_request.cc). For use inside src/net only.
//
// A connection keeps its streams in a linked list, and finds them through nghttp2's user data. nghttp2 receives bytes
// only in on_bytes() and produces them only in produce_output(). Handlers just queue their output.
#pragma once

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/grpc/grpc_framing.h"
#include "net/http/buffer_quota.h"
#include "net/http/origin_guard.h"
#include "net/http/request_head.h"
#include "net/http2/frame_allocator.h"
#include "net/http2/idle_resets.h"
#include "net/http2/ping_strikes.h"
#include "net/http2/request_queue.h"
#include "net/http2/token_bucket.h"
#include "net/http2/upload_queue.h"
#include "net/protocol.h"

namespace conclave::net {

class Http2Server;

// A client may send this much on a new stream, which is HTTP/2's default. The window is widened when it is needed.
inline constexpr size_t kFirstWindowBytes = NGHTTP2_INITIAL_WINDOW_SIZE;

// The base class of a stream whose request headers are complete. It receives the connection's events and queues the
// response.
class Http2Stream {
 public:
  Http2Stream(Http2Server& connection, int32_t id) : connection_(connection), id_(id) {}
  Http2Stream(const Http2Stream&) = delete;
  Http2Stream& operator=(const Http2Stream&) = delete;
  virtual ~Http2Stream();

  virtual void begin() = 0;
  virtual void on_data(ByteView piece) = 0;
  virtual void on_half_close() = 0;
  // Called when the stream is closed.
  virtual void cancel() = 0;
  // Called when the queued output drops back below kDrainThresholdBytes.
  virtual void notify_drained() = 0;
  // Called once after Http2Server::wait_for_room().
  virtual void on_room() {}
  // Called by RequestQueue when it is this request's turn.
  virtual void serve() {}

  [[nodiscard]] ssize_t read(size_t length, uint32_t* flags);
  void take(size_t count, std::string& out);

  Http2Stream* next = nullptr;
  Http2Stream* previous = nullptr;

 protected:
  // Called after the last response byte, to set nghttp2's data flags.
  virtual void set_end_of_data_flags(uint32_t& flags) { flags |= NGHTTP2_DATA_FLAG_EOF; }
  // Marks the stream as active, once a complete message or the end of the request has arrived.
  void on_stream_active();
  // Call this after appending to `out_`.
  void on_output_queued(size_t queued_before);
  // Submits the response headers. The body is then read from `out_`.
  void start(std::span<const nghttp2_nv> headers);
  // Tells nghttp2 that `out_` has more data or is finished.
  void resume();
  // Lets the client send the largest request without waiting.
  void widen_window();
  // Lets the client use up its first window, and send no more until widen_window().
  void freeze_window();

  Http2Server& connection_;
  const int32_t id_;
  OutboundMessages out_;
  bool started_ = false;   // The response headers were submitted.
  bool finished_ = false;  // Nothing more will be appended to `out_`.

 private:
  bool is_active_ = false;
  bool deferred_ = false;               // nghttp2 is waiting for resume().
  bool above_drain_threshold_ = false;  // The queue has exceeded kDrainThresholdBytes since the last notify_drained().
};

class Http2Server final : public Protocol {
 public:
  Http2Server(ProtocolHost& host, const ProtocolContext& context, const ServerOptions& options, FrameAllocator& memory);
  Http2Server(const Http2Server&) = delete;
  Http2Server& operator=(const Http2Server&) = delete;
  ~Http2Server() override;

  void on_bytes(ByteView bytes) override;
  void produce_output(std::string& out, size_t bytes_max) override;
  [[nodiscard]] bool is_finished() const override {
    return broken_ || (nghttp2_session_want_read(session_) == 0 && nghttp2_session_want_write(session_) == 0);
  }
  [[nodiscard]] size_t queued_bytes() const override { return answers_.unread_bytes(); }
  [[nodiscard]] Instant timeout_at() const override;
  [[nodiscard]] uint64_t team() const override { return answers_.namespace_id(); }
  [[nodiscard]] Activity activity() const override {
    if (broken_ || !has_received_request_) return Activity::kNoRequestYet;
    return active_stream_count_ > 0 ? Activity::kBusy : Activity::kIdle;
  }
  void drain() override;
  void send_goaway() override {
    if (!broken_) nghttp2_session_terminate_session(session_, NGHTTP2_NO_ERROR);
  }
  void end() override;

  // ---- The interface for streams ----

  Loop& loop() { return loop_; }
  Service& service() { return service_; }
  const OriginGuard& guard() { return origin_guard_; }
  nghttp2_session* session() { return session_; }
  void request_flush() { host_.request_flush(); }
  [[nodiscard]] std::string client() const { return host_.client(); }
  [[nodiscard]] ClientIdentity identity() const { return host_.identity(); }
  BufferQuota& quota() { return quota_; }
  AnswerShare& answers() { return answers_; }
  UploadQueue& uploads() { return uploads_; }
  UploadQueue::Sender& upload_sender() { return upload_sender_; }
  // Calls the stream's on_room() when answers().takes_calls().
  void wait_for_room(int32_t stream) { streams_awaiting_room_.push_back(stream); }
  // Called when the client has taken output, or has none to take.
  void on_output_progress() { output_progress_at_ = loop_.now(); }
  // Returns when the client counts as no longer reading, unless it takes more output first.
  [[nodiscard]] Instant stops_reading_at() const;
  RequestQueue& request_queue() { return request_queue_; }
  Http2Stream* find(int32_t stream) {
    return static_cast<Http2Stream*>(nghttp2_session_get_stream_user_data(session_, stream));
  }
  void charge_decompression(size_t compressed, size_t inflated);
  // Destroys the handler later, because one of its functions may be running.
  void destroy_later(std::unique_ptr<CallHandler> handler) { handlers_to_destroy_.push_back(std::move(handler)); }
  void queue_drained_event(int32_t stream) { drained_streams_.push_back(stream); }
  void on_stream_active() {
    has_received_request_ = true;
    ++active_stream_count_;
  }
  void on_active_stream_closed() { --active_stream_count_; }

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
  void charge(TokenBucket& budget, int64_t amount = 1);
  void notify_drained();
  void notify_of_room();
  void start_keep_alive_timer();
  void keep_alive();

  ProtocolHost& host_;
  Loop& loop_;
  Service& service_;
  const OriginGuard& origin_guard_;
  BufferQuota quota_;
  AnswerShare answers_;
  UploadQueue& uploads_;
  UploadQueue::Sender upload_sender_;
  nghttp2_session* session_ = nullptr;
  Http2Stream* streams_ = nullptr;  // the head of the list, which owns the streams
  std::string* out_ = nullptr;      // set only during produce_output()
  std::vector<std::unique_ptr<CallHandler>> handlers_to_destroy_;
  std::vector<int32_t> drained_streams_;
  std::vector<int32_t> streams_awaiting_room_;
  Instant output_progress_at_;
  Instant created_at_;
  Instant last_received_at_;
  TimerId drain_timer_ = 0;
  const KeepAlive keep_alive_;
  TimerId keep_alive_timer_ = 0;    // runs while there are streams
  Instant ping_deadline_ = kNever;  // set from a ping until the client sends anything
  bool ping_outstanding_ = false;   // The server's last ping is not acknowledged yet.
  PingStrikes ping_strikes_;
  IdleResets idle_resets_;
  int32_t headers_stream_id_ = 0;  // the stream whose headers or trailers are being received, or 0
  Instant headers_started_at_;
  RequestHead head_;        // the headers received so far
  RequestFields trailers_;  // validates the trailers being received
  RequestQueue request_queue_{*this};
  size_t active_stream_count_ = 0;      // the number of streams that have received a complete message or request
  bool has_received_request_ = false;   // At least one stream has been active.
  bool has_received_settings_ = false;  // the client's first SETTINGS arrived
  bool broken_ = false;
  bool ended_ = false;
  // Limits stream resets, which cost a client nothing (the "rapid reset" attack). A legitimate client whose calls time
  // out resets streams too, but at a lower rate.
  TokenBucket reset_limit_{2000, 500};
  // Limits PING, unsolicited PING acks, PRIORITY, GOAWAY, empty DATA and unknown frames. Sending data refills it,
  // because clients ping after each response to estimate bandwidth.
  TokenBucket control_frame_limit_{1000, 100};
  // Limits SETTINGS, which are expensive because each is acknowledged and touches every stream. Sending data refills
  // it, because bandwidth estimation changes settings.
  TokenBucket settings_limit_{100, 10};
  // Limits WINDOW_UPDATE. Sending data refills it. The limit is high, because a client with large windows may return
  // credit in many pieces long after the last response.
  TokenBucket window_update_limit_{10'000, 1000};
  // Limits the KiB by which messages decompress beyond the ratio kFreeCompressionRatio, since a tiny message can cost
  // milliseconds.
  TokenBucket decompression_limit_{16 << 10, 1 << 10};
};

// The returned streams do nothing until the connection has registered them and called begin().
[[nodiscard]] std::unique_ptr<Http2Stream> make_grpc_call(Http2Server& connection, int32_t id, RequestHead head);
[[nodiscard]] std::unique_ptr<Http2Stream> make_http2_request(Http2Server& connection, int32_t id,
                                                              const RequestHead& head);

// The strings must outlive the call, unless `flags` lets nghttp2 copy them.
[[nodiscard]] inline nghttp2_nv http2_header(std::string_view name, std::string_view value, uint8_t flags) {
  return {.name = const_cast<uint8_t*>(reinterpret_cast<const uint8_t*>(name.data())),
          .value = const_cast<uint8_t*>(reinterpret_cast<const uint8_t*>(value.data())),
          .namelen = name.size(),
          .valuelen = value.size(),
          .flags = flags};
}
// Makes a header from static strings, which nghttp2 does not copy.
[[nodiscard]] inline nghttp2_nv http2_static_header(std::string_view name, std::string_view value) {
  return http2_header(name, value, NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE);
}

}  // namespace conclave::net
