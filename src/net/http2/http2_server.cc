#include "net/http2/http2_server.h"

#include <array>

#include "base/assert.h"
#include "base/mark.h"

namespace conclave::net {
namespace {

constexpr int32_t kConnectionWindowBytes = 16 << 20;
constexpr Duration kPrefaceTimeout = std::chrono::seconds(10);
// The time allowed for receiving all headers of one request.
constexpr Duration kHeadersTimeout = std::chrono::seconds(10);
// A client that takes none of its queued output for this long has stopped reading.
constexpr Duration kReadingPauseMax = std::chrono::seconds(5);
constexpr std::string_view kTooManyPings = "too_many_pings";  // gRPC clients recognize this text and ping less often.
// The delay between the two GOAWAY frames of a drain, during which calls in transit are still accepted.
constexpr Duration kDrainGrace = std::chrono::milliseconds(100);
// Decompression up to this ratio is not rate-limited.
constexpr size_t kFreeCompressionRatio = 16;

std::string_view view(const uint8_t* data, size_t size) {
  return {reinterpret_cast<const char*>(data), size};
}

}  // namespace

// The callbacks for nghttp2. They must not throw.
struct Http2Server::Callbacks {
  Callbacks() {
    nghttp2_session_callbacks_new(&callbacks);
    nghttp2_session_callbacks_set_on_begin_headers_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame* frame, void* user_data) {
          if (frame->hd.type != NGHTTP2_HEADERS) return 0;
          Http2Server& server = self(user_data);
          server.headers_stream_id_ = frame->hd.stream_id;
          server.headers_started_at_ = server.loop_.now();
          server.head_ = {};
          server.trailers_ = {};
          (void)server.trailers_.end_of_headers();
          return 0;
        });
    nghttp2_session_callbacks_set_on_header_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name, size_t name_size,
                      const uint8_t* value, size_t value_size, uint8_t, void* user_data) {
          Http2Server& server = self(user_data);
          if (server.on_field(*frame, view(name, name_size), view(value, value_size))) return 0;
          server.reset_malformed(frame->hd.stream_id);
          return int{NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE};
        });
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(
        callbacks, [](nghttp2_session*, uint8_t, int32_t stream, const uint8_t* data, size_t size, void* user_data) {
          if (Http2Stream* found = self(user_data).find(stream)) found->on_data(view(data, size));
          return 0;
        });
    nghttp2_session_callbacks_set_on_frame_recv_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame* frame, void* user_data) {
          self(user_data).on_frame(*frame);
          return 0;
        });
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame*, int, void* user_data) {
          self(user_data).charge(self(user_data).control_frame_limit_);
          return 0;
        });
    nghttp2_session_callbacks_set_on_stream_close_callback(
        callbacks, [](nghttp2_session*, int32_t stream, uint32_t, void* user_data) {
          // If the stream was reset for a malformed header, its remaining headers are never delivered.
          if (self(user_data).headers_stream_id_ == stream) self(user_data).headers_stream_id_ = 0;
          if (Http2Stream* found = self(user_data).find(stream)) self(user_data).close_stream(*found);
          return 0;
        });
    nghttp2_session_callbacks_set_send_data_callback(
        callbacks, [](nghttp2_session*, nghttp2_frame*, const uint8_t* head, size_t length, nghttp2_data_source* source,
                      void* user_data) {
          self(user_data).out_->append(view(head, 9));
          static_cast<Http2Stream*>(source->ptr)->take(length, *self(user_data).out_);
          self(user_data).on_output_progress();
          self(user_data).control_frame_limit_.refill_fully();
          self(user_data).settings_limit_.refill_fully();
          self(user_data).window_update_limit_.refill_fully();
          self(user_data).ping_strikes_.reset();
          return 0;
        });
    nghttp2_session_callbacks_set_on_frame_send_callback(
        callbacks, [](nghttp2_session* session, const nghttp2_frame* frame, void* user_data) {
          if (frame->hd.type == NGHTTP2_HEADERS) self(user_data).ping_strikes_.reset();
          // A client can make us reset a stream by sending an invalid frame, so our resets count toward its rate limit.
          if (frame->hd.type == NGHTTP2_RST_STREAM && frame->rst_stream.error_code != NGHTTP2_NO_ERROR) {
            self(user_data).charge(self(user_data).reset_limit_);
          }
          // The response is complete, so tell a client that is still sending to stop.
          const bool is_answer = frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA;
          if (is_answer && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 &&
              nghttp2_session_get_stream_remote_close(session, frame->hd.stream_id) == 0) {
            nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id, NGHTTP2_NO_ERROR);
          }
          return 0;
        });
    // Unknown frame types are ignored, as HTTP/2 requires, but they are rate-limited. nghttp2 reports only the types
    // that are registered below.
    nghttp2_session_callbacks_set_on_begin_frame_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame_hd* head, void* user_data) {
          Http2Server& server = self(user_data);
          if (head->type == IdleResets::kIgnoredResetType) {
            server.charge(server.reset_limit_);
          } else if (head->type > NGHTTP2_CONTINUATION) {
            server.charge(server.control_frame_limit_);
          }
          return 0;
        });
    nghttp2_session_callbacks_set_unpack_extension_callback(
        callbacks, [](nghttp2_session*, void**, const nghttp2_frame_hd*, void*) -> int { return NGHTTP2_ERR_CANCEL; });
    nghttp2_option_new(&option);
    for (unsigned type = NGHTTP2_CONTINUATION + 1; type <= 0xff; ++type) {
      nghttp2_option_set_user_recv_extension_type(option, static_cast<uint8_t>(type));
    }
    nghttp2_option_set_no_closed_streams(option, 1);
    // RequestFields validates the headers instead.
    nghttp2_option_set_no_http_messaging(option, 1);
    // Raise nghttp2's limits so that our own rate limits trigger first, and report a reason.
    nghttp2_option_set_max_outbound_ack(option, 10'000);
#ifdef CONCLAVE_NGHTTP2_LIMITS_RESETS
    nghttp2_option_set_stream_reset_rate_limit(option, 1'000'000, 1'000'000);
#endif
  }
  ~Callbacks() {
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_option_del(option);
  }
  Callbacks(const Callbacks&) = delete;
  Callbacks& operator=(const Callbacks&) = delete;

  nghttp2_session_callbacks* callbacks = nullptr;
  nghttp2_option* option = nullptr;
};

Http2Server::Http2Server(ProtocolHost& host, const ProtocolContext& context, const ServerOptions& options,
                         FrameAllocator& memory)
    : host_(host),
      loop_(context.loop),
      service_(context.service),
      origin_guard_(context.guard),
      quota_(context.buffered_bytes),
      answers_(context.buffered_bytes.answers, [&host] { host.close(); }),
      uploads_(context.uploads),
      created_at_(loop_.now()),
      last_received_at_(loop_.now()),
      keep_alive_(options.keep_alive),
      ping_strikes_(options.keep_alive.min_client_ping_interval) {
  static const Callbacks kCallbacks;
  const int failed =
      nghttp2_session_server_new3(&session_, kCallbacks.callbacks, this, kCallbacks.option, memory.functions());
  ASSERT_CMP(failed, ==, 0);
  const std::array<nghttp2_settings_entry, 2> settings = {
      {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, options.streams_per_connection_max},
       {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, static_cast<uint32_t>(kHeaderListBytesMax)}}};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings.data(), settings.size());
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kConnectionWindowBytes);
  host_.request_flush();
}

Http2Server::~Http2Server() {
  ASSERT(ended_);
  nghttp2_session_del(session_);
}

Instant Http2Server::timeout_at() const {
  if (!has_received_settings_) return created_at_ + kPrefaceTimeout;
  return std::min(ping_deadline_, headers_stream_id_ == 0 ? kNever : headers_started_at_ + kHeadersTimeout);
}

void Http2Server::on_bytes(ByteView bytes) {
  if (broken_) return;
  handlers_to_destroy_.clear();
  last_received_at_ = loop_.now();
  ping_deadline_ = kNever;
  idle_resets_.filter(bytes, [this](ByteView piece) {
    // This is a fatal error without a GOAWAY: the input is not HTTP/2, or memory ran out.
    if (!broken_ &&
        nghttp2_session_mem_recv(session_, reinterpret_cast<const uint8_t*>(piece.data()), piece.size()) < 0)
      broken_ = true;
  });
  host_.request_flush();
}

void Http2Server::produce_output(std::string& out, size_t bytes_max) {
  handlers_to_destroy_.clear();
  out_ = &out;
  while (!broken_ && out.size() < bytes_max) {
    const uint8_t* data = nullptr;
    const ssize_t size = nghttp2_session_mem_send(session_, &data);
    if (size < 0) broken_ = true;
    if (size <= 0) break;
    out.append(view(data, static_cast<size_t>(size)));
  }
  out_ = nullptr;
  notify_drained();
  notify_of_room();
}

Instant Http2Server::stops_reading_at() const {
  return output_progress_at_ + kReadingPauseMax;
}

void Http2Server::notify_of_room() {
  if (streams_awaiting_room_.empty() || !answers_.takes_calls()) return;
  for (const int32_t stream : std::exchange(streams_awaiting_room_, {})) {
    if (Http2Stream* found = find(stream)) found->on_room();
  }
}

void Http2Server::notify_drained() {
  if (drained_streams_.empty()) return;
  const std::vector<int32_t> drained = std::exchange(drained_streams_, {});
  for (const int32_t stream : drained) {
    if (Http2Stream* found = find(stream)) found->notify_drained();
  }
}

bool Http2Server::on_field(const nghttp2_frame& frame, std::string_view name, std::string_view value) {
  return frame.headers.cat == NGHTTP2_HCAT_REQUEST ? head_.take(name, value) : trailers_.take(name, value);
}

void Http2Server::open_stream(int32_t id) {
  RequestHead head = std::exchange(head_, {});
  if (!head.end_of_headers()) return reset_malformed(id);
  // A forbidden gRPC call from a browser is handled as a plain request, so that it gets a readable 403.
  const bool is_call = head.is_grpc() && (!head.is_from_browser() || !origin_guard_.refusal(head.to_http_request()));
  std::unique_ptr<Http2Stream> made =
      is_call ? make_grpc_call(*this, id, std::move(head)) : make_http2_request(*this, id, head);
  if (nghttp2_session_set_stream_user_data(session_, id, made.get()) != 0) return;  // The stream is already closed.
  Http2Stream& stream = *made.release();
  stream.next = streams_;
  if (streams_ != nullptr) streams_->previous = &stream;
  streams_ = &stream;
  start_keep_alive_timer();
  stream.begin();
}

void Http2Server::close_stream(Http2Stream& stream) {
  stream.cancel();
  if (stream.previous != nullptr) {
    stream.previous->next = stream.next;
  } else {
    streams_ = stream.next;
  }
  if (stream.next != nullptr) stream.next->previous = stream.previous;
  delete &stream;
}

void Http2Server::reset_malformed(int32_t stream) {
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, stream, NGHTTP2_PROTOCOL_ERROR);
  charge(control_frame_limit_);
}

void Http2Server::start_keep_alive_timer() {
  if (keep_alive_timer_ != 0 || keep_alive_.interval <= Duration::zero() || keep_alive_.timeout <= Duration::zero()) {
    return;
  }
  const Instant at = ping_deadline_ != kNever ? ping_deadline_ : last_received_at_ + keep_alive_.interval;
  keep_alive_timer_ = loop_.call_at(at, [this] {
    keep_alive_timer_ = 0;
    keep_alive();
  });
}

void Http2Server::keep_alive() {
  // Let the timer stop if there are no streams (the next call restarts it) or if an unanswered ping is timing out.
  if (streams_ == nullptr || ping_deadline_ != kNever) return;
  const Instant now = loop_.now();
  if (now >= last_received_at_ + keep_alive_.interval) {
    REACHED(net_keep_alive_ping);
    nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
    ping_outstanding_ = true;
    ping_deadline_ = now + keep_alive_.timeout;
    host_.request_flush();
  }
  start_keep_alive_timer();
}

void Http2Server::on_ping(bool is_answer) {
  if (is_answer) {
    if (!std::exchange(ping_outstanding_, false)) charge(control_frame_limit_);
    return;
  }
  if (ping_strikes_.record_ping(loop_.now(), streams_ != nullptr)) return charge(control_frame_limit_);
  REACHED(net_too_many_pings);
  // Two GOAWAY frames are needed. Only the first can carry a reason, and only the second terminates the session.
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, nghttp2_session_get_last_proc_stream_id(session_),
                        NGHTTP2_ENHANCE_YOUR_CALM, reinterpret_cast<const uint8_t*>(kTooManyPings.data()),
                        kTooManyPings.size());
  nghttp2_session_terminate_session(session_, NGHTTP2_ENHANCE_YOUR_CALM);
}

void Http2Server::charge_decompression(size_t compressed, size_t inflated) {
  const size_t usual = compressed * kFreeCompressionRatio;
  if (inflated > usual) charge(decompression_limit_, static_cast<int64_t>((inflated - usual) >> 10));
}

void Http2Server::charge(TokenBucket& budget, int64_t amount) {
  if (budget.spend(loop_.now(), amount)) return;
  REACHED(net_client_floods);
  nghttp2_session_terminate_session(session_, NGHTTP2_ENHANCE_YOUR_CALM);
}

void Http2Server::on_headers(const nghttp2_frame& frame) {
  headers_stream_id_ = 0;
  const bool ends = (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
  if (frame.headers.cat == NGHTTP2_HCAT_REQUEST) {
    open_stream(frame.hd.stream_id);
  } else if (!ends) {
    return reset_malformed(frame.hd.stream_id);  // Trailers must end the stream.
  }
  if (Http2Stream* stream = find(frame.hd.stream_id); stream != nullptr && ends) stream->on_half_close();
}

void Http2Server::on_frame(const nghttp2_frame& frame) {
  const bool ends = (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
  switch (frame.hd.type) {
    case NGHTTP2_HEADERS:
      on_headers(frame);
      break;
    case NGHTTP2_DATA:
      if (ends) {
        if (Http2Stream* stream = find(frame.hd.stream_id)) stream->on_half_close();
      } else if (frame.hd.length == frame.data.padlen) {
        charge(control_frame_limit_);
      }
      break;
    case NGHTTP2_RST_STREAM:
      charge(reset_limit_);
      break;
    case NGHTTP2_SETTINGS:
      has_received_settings_ = true;
      if ((frame.hd.flags & NGHTTP2_FLAG_ACK) == 0) charge(settings_limit_);
      break;
    case NGHTTP2_PING:
      on_ping((frame.hd.flags & NGHTTP2_FLAG_ACK) != 0);
      break;
    case NGHTTP2_PRIORITY:
    case NGHTTP2_GOAWAY:
      charge(control_frame_limit_);
      break;
    case NGHTTP2_WINDOW_UPDATE:
      charge(window_update_limit_);
      break;
    default:
      break;
  }
}

void Http2Server::drain() {
  if (ended_ || broken_ || drain_timer_ != 0) return;
  nghttp2_submit_shutdown_notice(session_);
  drain_timer_ = loop_.call_at(loop_.now() + kDrainGrace, [this] {
    drain_timer_ = 0;
    nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, nghttp2_session_get_last_proc_stream_id(session_),
                          NGHTTP2_NO_ERROR, nullptr, 0);
    host_.request_flush();
  });
  host_.request_flush();
}

void Http2Server::end() {
  if (std::exchange(ended_, true)) return;
  broken_ = true;
  request_queue_.close();
  loop_.cancel(drain_timer_);
  loop_.cancel(keep_alive_timer_);
  // Cancel all streams before deleting any, because a handler may finish other calls of this connection.
  for (Http2Stream* stream = streams_; stream != nullptr; stream = stream->next) stream->cancel();
  while (streams_ != nullptr) delete std::exchange(streams_, streams_->next);
  handlers_to_destroy_.clear();
}

std::unique_ptr<Protocol> make_http2_protocol(ProtocolHost& host, const ProtocolContext& context,
                                              const ServerOptions& options, FrameAllocator& memory) {
  return std::make_unique<Http2Server>(host, context, options, memory);
}

}  // namespace conclave::net
