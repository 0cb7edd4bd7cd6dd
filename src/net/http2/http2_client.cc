// The client side of gRPC over HTTP/2, built on nghttp2. Input is processed as it arrives, and output is produced at
// the end of a turn. Callbacks never run from within a function that the user called.
#include "net/http2/http2_client.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "base/assert.h"
#include "base/cluster_name.h"
#include "base/reasons.h"
#include "net/grpc/grpc_framing.h"
#include "net/grpc/status_reason.h"
#include "net/slow_link.h"
#include "net/tcp/address.h"
#include "net/tcp/tcp.h"
#include "net/tls/renewable_tls.h"
#include "net/tls/tls_socket.h"

namespace conclave::net {
namespace {

constexpr int32_t kStreamWindowBytes = 4 << 20;
constexpr int32_t kClientWindowBytes = 16 << 20;
constexpr size_t kAnswerHeaderBytesMax = size_t{16} << 10;
constexpr size_t kClientBatchBytes = size_t{256} << 10;
constexpr size_t kClientFlushBytesMax = size_t{1} << 20;
constexpr size_t kPageBytesMax = size_t{16} << 20;
constexpr size_t kGoawayTextBytesMax = 200;
constexpr size_t kStreamsKeptForUnaryCalls = 64;
constexpr Duration kConnectTimeout = std::chrono::seconds(5);
// The connection is closed if the server leaves sent data unacknowledged for this long.
constexpr Duration kServerAckTimeout = std::chrono::seconds(20);

nghttp2_nv header(std::string_view name, std::string_view value, uint8_t flags) {
  return {.name = const_cast<uint8_t*>(reinterpret_cast<const uint8_t*>(name.data())),
          .value = const_cast<uint8_t*>(reinterpret_cast<const uint8_t*>(value.data())),
          .namelen = name.size(),
          .valuelen = value.size(),
          .flags = flags};
}
// Makes a header from strings that outlive the session.
nghttp2_nv static_header(std::string_view name, std::string_view value) {
  return header(name, value, NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE);
}

std::string_view text_view(const uint8_t* data, size_t size) {
  return {reinterpret_cast<const char*>(data), size};
}

// Maps an HTTP status to a gRPC status, as the gRPC specification does.
GrpcStatus status_of_http(int http_status) {
  const auto code = [&]() -> uint32_t {
    switch (http_status) {
      case 400:
        return grpc_code::kInternal;
      case 401:
        return grpc_code::kUnauthenticated;
      case 403:
        return grpc_code::kPermissionDenied;
      case 404:
        return grpc_code::kUnimplemented;
      case 429:
      case 502:
      case 503:
      case 504:
        return grpc_code::kUnavailable;
      default:
        return grpc_code::kUnknown;
    }
  };
  return {.code = code(),
          .message = fmt::format("the server answered with HTTP status {}", http_status),
          .is_error_page = true};
}

// Maps the error code of RST_STREAM to a gRPC status.
GrpcStatus status_of_reset(uint32_t error) {
  const auto code = [&]() -> uint32_t {
    switch (error) {
      case NGHTTP2_REFUSED_STREAM:
        return grpc_code::kUnavailable;
      case NGHTTP2_CANCEL:
        return grpc_code::kCancelled;
      case NGHTTP2_ENHANCE_YOUR_CALM:
        return grpc_code::kResourceExhausted;
      case NGHTTP2_INADEQUATE_SECURITY:
        return grpc_code::kPermissionDenied;
      default:
        return grpc_code::kInternal;
    }
  };
  return {.code = code(), .message = fmt::format("the stream was reset: {}", nghttp2_http2_strerror(error))};
}

class Session;

// One call. The session owns it until nghttp2 closes the stream.
class Stream {
 public:
  explicit Stream(Session& session) : session_(session) {}
  Stream(const Stream&) = delete;
  Stream& operator=(const Stream&) = delete;
  virtual ~Stream() = default;

  void add_header(std::string_view name, std::string_view value);
  virtual void on_data(ByteView piece);
  // Called when the server has ended the stream.
  virtual void on_end();
  void on_closed(uint32_t error);
  // Reports the final status to the caller. Later calls do nothing.
  void finish(const GrpcStatus& status);
  // Suppresses all further callbacks.
  void detach() { finished_ = true; }
  void reset();

  void send(std::string_view message);
  void half_close();
  [[nodiscard]] ssize_t read(size_t length, uint32_t* flags);
  OutboundMessages& out() { return out_; }
  [[nodiscard]] bool finished() const { return finished_; }

  int32_t id = 0;
  bool is_streaming = false;
  size_t largest_message_bytes = 0;  // of those that were sent
  Stream* next = nullptr;
  Stream* previous = nullptr;

 protected:
  virtual void deliver_message(ByteView message) = 0;
  virtual void deliver_status(const GrpcStatus& status) = 0;
  Session& session() { return session_; }
  [[nodiscard]] int http_status() const { return http_status_; }
  void fail(uint32_t code, std::string message);

 private:
  [[nodiscard]] GrpcStatus final_status() const;

  Session& session_;
  MessageReader reader_{kResponseBytesMax};
  OutboundMessages out_;
  size_t header_list_bytes_ = 0;
  int http_status_ = 0;
  bool is_grpc_ = false;
  std::optional<uint32_t> grpc_status_;
  std::string grpc_message_;
  std::string grpc_reason_;
  Duration retry_after_{};
  bool is_half_closed_ = false;
  bool is_data_deferred_ = false;
  bool finished_ = false;
};

class Session final : public Http2Client, public TcpEvents, public std::enable_shared_from_this<Session> {
 public:
  Session(Loop& loop, const std::string& host, uint16_t port, bool uses_tls);
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;
  ~Session() override;
  void connect(const std::string& host, uint16_t port, const std::shared_ptr<const TlsContext>& tls);

  [[nodiscard]] bool accepts_calls() const override {
    return !dead_ && nghttp2_session_check_request_allowed(session_) != 0;
  }
  [[nodiscard]] bool is_connected() const override { return !dead_ && has_received_settings_; }
  [[nodiscard]] const std::string& goaway_text() const { return goaway_text_; }
  [[nodiscard]] bool requires_tls() const { return requires_tls_; }
  [[nodiscard]] bool is_dead() const override { return dead_; }
  [[nodiscard]] Instant advanced_at() const override { return advanced_at_; }
  void on_advanced() { advanced_at_ = loop_.now(); }
  [[nodiscard]] size_t calls() const override { return call_count_; }
  [[nodiscard]] bool has_room_for_stream() const override {
    return !has_received_settings_ || streaming_count_ < streaming_calls_max();
  }
  void call(std::string_view path, std::string_view request, Duration timeout, Done done) override;
  void get(std::string_view path, Duration timeout, Done done) override;
  [[nodiscard]] std::unique_ptr<ClientCall> open(std::string_view path, ClientCallEvents events) override;
  void set_metadata(const std::string& name, const std::string& value) override {
    metadata_name_ = name;
    metadata_value_ = value;
  }
  void set_cluster(const std::string& name) override { cluster_ = name; }
  void abandon() override;

  void on_connected() override;
  void on_bytes(ByteView bytes) override;
  void on_writable() override { request_flush(); }
  void on_closed(CloseReason end) override;

  Loop& loop() { return loop_; }
  nghttp2_session* session() { return session_; }
  void request_flush();

 private:
  struct Callbacks;
  static Session& self(void* user_data) { return *static_cast<Session*>(user_data); }
  Stream* find(int32_t stream) { return static_cast<Stream*>(nghttp2_session_get_stream_user_data(session_, stream)); }
  void start(std::unique_ptr<Stream> stream, std::string_view path, Duration timeout, Duration heartbeat = {});
  void submit(std::unique_ptr<Stream> stream, std::span<const nghttp2_nv> headers, const nghttp2_data_provider* body);
  [[nodiscard]] std::string_view scheme() const { return socket_->tls() == nullptr ? "http" : "https"; }
  void remove(Stream& stream);
  void on_frame(const nghttp2_frame& frame);
  [[nodiscard]] size_t streaming_calls_max() const;
  void end_surplus_streams();
  [[nodiscard]] Duration ping_patience() const;
  void arm_keep_alive();
  void flush();
  bool send_output();
  void fail_connection(std::string_view message, std::string_view reason = reason::kNoServer);

  Loop& loop_;
  const std::string authority_;
  std::string metadata_name_;
  std::string metadata_value_;
  std::string cluster_;
  nghttp2_session* session_ = nullptr;
  std::unique_ptr<TcpSocket> socket_;
  std::shared_ptr<const TlsContext> tls_;  // null for plaintext
  Stream* streams_ = nullptr;
  size_t call_count_ = 0;
  size_t streaming_count_ = 0;
  std::string unsent_output_;  // output that the kernel has not accepted yet
  std::string scratch_;        // a buffer for flush()
  TimerId connect_timer_ = 0;
  TimerId keep_alive_timer_ = 0;  // runs while there are calls
  Instant last_received_at_{};
  Instant advanced_at_{};
  std::optional<Instant> ping_sent_at_;  // unset unless a keep-alive ping is outstanding
  bool connected_ = false;               // The socket is connected.
  bool has_received_settings_ = false;   // The server's SETTINGS have arrived.
  std::string goaway_text_;              // the debug text of a GOAWAY with an error
  bool requires_tls_ = false;            // according to that GOAWAY
  bool flush_scheduled_ = false;
  bool dead_ = false;
};

class UnaryStream : public Stream {
 public:
  UnaryStream(Session& session, Http2Client::Done done) : Stream(session), done_(std::move(done)) {}
  UnaryStream(const UnaryStream&) = delete;
  UnaryStream& operator=(const UnaryStream&) = delete;
  ~UnaryStream() override { session().loop().cancel(timer_); }

  void set_timeout(Duration timeout) {
    timer_ = session().loop().call_at(session().loop().now() + timeout, [this] {
      timer_ = 0;
      reset();
      finish({.code = grpc_code::kDeadlineExceeded, .message = "deadline exceeded", .reason = reason::kTimedOut});
    });
  }

 protected:
  void deliver_message(ByteView message) override {
    if (++message_count_ == 1) response_.assign(message);
  }
  void deliver_status(const GrpcStatus& status) override {
    session().loop().cancel(std::exchange(timer_, 0));
    Http2Client::Done done = std::move(done_);
    if (status.ok() && message_count_ != 1) {
      done({.code = grpc_code::kInternal,
            .message = fmt::format("{} answers to one request", message_count_),
            .reason = reason::kUnreadable},
           {});
    } else {
      done(status, status.ok() ? ByteView(response_) : ByteView());
    }
  }

 private:
  Http2Client::Done done_;
  std::string response_;
  size_t message_count_ = 0;
  TimerId timer_ = 0;
};

// A plain GET. The whole body is its one message.
class PageStream final : public UnaryStream {
 public:
  using UnaryStream::UnaryStream;

  void on_data(ByteView piece) override {
    if (finished()) return;
    if (body_.size() + piece.size() > kPageBytesMax)
      return fail(grpc_code::kResourceExhausted, "the answer is too large");
    body_.append(piece);
  }
  void on_end() override {
    if (http_status() != 200) return finish(status_of_http(http_status()));
    deliver_message(body_);
    finish({});
  }

 private:
  std::string body_;
};

// The state shared by a stream and the caller's handle, either of which may be destroyed first.
struct CallState {
  Stream* stream = nullptr;  // null once the stream is closed
  ClientCallEvents events;
};

class StreamingCallStream final : public Stream {
 public:
  StreamingCallStream(Session& session, std::shared_ptr<CallState> link)
      : Stream(session), call_state_(std::move(link)) {
    call_state_->stream = this;
    is_streaming = true;
  }
  StreamingCallStream(const StreamingCallStream&) = delete;
  StreamingCallStream& operator=(const StreamingCallStream&) = delete;
  ~StreamingCallStream() override { call_state_->stream = nullptr; }

 protected:
  void deliver_message(ByteView message) override {
    if (call_state_->events.on_message) call_state_->events.on_message(message);
  }
  void deliver_status(const GrpcStatus& status) override {
    if (call_state_->events.on_finished) call_state_->events.on_finished(status);
  }

 private:
  const std::shared_ptr<CallState> call_state_;
};

class StreamingCall final : public ClientCall {
 public:
  explicit StreamingCall(std::shared_ptr<CallState> link) : call_state_(std::move(link)) {}
  StreamingCall(const StreamingCall&) = delete;
  StreamingCall& operator=(const StreamingCall&) = delete;
  ~StreamingCall() override {
    Stream* const stream = call_state_->stream;
    if (stream == nullptr || stream->finished()) return;
    stream->detach();
    stream->reset();
  }
  void send(std::string_view message) override {
    if (call_state_->stream != nullptr) call_state_->stream->send(message);
  }
  void half_close() override {
    if (call_state_->stream != nullptr) call_state_->stream->half_close();
  }
  [[nodiscard]] size_t queued_bytes() const override {
    return call_state_->stream == nullptr ? 0 : call_state_->stream->out().size();
  }

 private:
  const std::shared_ptr<CallState> call_state_;
};

void Stream::add_header(std::string_view name, std::string_view value) {
  header_list_bytes_ += name.size() + value.size() + 32;
  if (header_list_bytes_ > kAnswerHeaderBytesMax) return fail(grpc_code::kInternal, "response headers are too large");
  if (name == ":status") {
    (void)std::from_chars(value.data(), value.data() + value.size(), http_status_);
  } else if (name == "content-type") {
    is_grpc_ = value.starts_with("application/grpc");
  } else if (name == "grpc-status") {
    uint32_t code = grpc_code::kUnknown;
    (void)std::from_chars(value.data(), value.data() + value.size(), code);
    grpc_status_ = code;
  } else if (name == "grpc-message") {
    grpc_message_ = percent_decode(value);
  } else if (name == "grpc-status-details-bin") {
    grpc_reason_ = parse_status_reason(value);
  } else if (name == "grpc-retry-pushback-ms") {
    retry_after_ = parse_pushback(value).value_or(Duration::zero());
  }
}

void Stream::on_data(ByteView piece) {
  if (finished_ || !is_grpc_) return;
  reader_.feed(piece);
  for (;;) {
    ByteView message;
    switch (reader_.next(message)) {
      case MessageReader::Next::kMessage:
        deliver_message(message);
        if (finished_) return;
        break;
      case MessageReader::Next::kNeedMoreInput:
        if (reader_.has_partial_message()) session_.on_advanced();
        return;
      case MessageReader::Next::kTooLarge:
        return fail(grpc_code::kResourceExhausted, "response message is too large");
      case MessageReader::Next::kCompressed:
      case MessageReader::Next::kMalformed:
        return fail(grpc_code::kInternal, "malformed response message");
    }
  }
}

GrpcStatus Stream::final_status() const {
  if (grpc_status_) {
    if (*grpc_status_ == 0 && reader_.has_partial_message()) {
      return {
          .code = grpc_code::kInternal, .message = "the response ends within a message", .reason = reason::kUnreadable};
    }
    return {.code = *grpc_status_, .message = grpc_message_, .retry_after = retry_after_, .reason = grpc_reason_};
  }
  if (http_status_ != 200) return status_of_http(http_status_);
  return {.code = grpc_code::kUnknown, .message = "the server ended the stream without a status"};
}

void Stream::on_end() {
  finish(final_status());
  // The server has finished, so stop sending.
  if (!is_half_closed_) reset();
}

void Stream::on_closed(uint32_t error) {
  if (finished_) return;
  if (grpc_status_ || error == NGHTTP2_NO_ERROR) return finish(final_status());
  GrpcStatus status = status_of_reset(error);
  // nginx refuses the streams behind the thousandth of each connection. Our servers also end a half-sent answer this
  // way.
  status.was_refused = error == NGHTTP2_REFUSED_STREAM && http_status_ == 0;
  if (!session_.goaway_text().empty()) status.message = session_.goaway_text();
  if (session_.requires_tls()) status.reason = reason::kTlsRequired;
  finish(status);
}

void Stream::finish(const GrpcStatus& status) {
  if (std::exchange(finished_, true)) return;
  deliver_status(with_reason(status));
}

void Stream::fail(uint32_t code, std::string message) {
  reset();
  finish({.code = code, .message = std::move(message), .reason = reason::kUnreadable});
}

void Stream::reset() {
  if (session_.is_dead()) return;
  nghttp2_submit_rst_stream(session_.session(), NGHTTP2_FLAG_NONE, id, NGHTTP2_CANCEL);
  session_.request_flush();
}

void Stream::send(std::string_view message) {
  if (is_half_closed_ || finished_ || session_.is_dead()) return;
  out_.add(message);
  largest_message_bytes = std::max(largest_message_bytes, message.size());
  if (std::exchange(is_data_deferred_, false)) nghttp2_session_resume_data(session_.session(), id);
  session_.request_flush();
}

void Stream::half_close() {
  if (std::exchange(is_half_closed_, true) || session_.is_dead()) return;
  if (std::exchange(is_data_deferred_, false)) nghttp2_session_resume_data(session_.session(), id);
  session_.request_flush();
}

ssize_t Stream::read(size_t length, uint32_t* flags) {
  const size_t count = std::min(length, out_.size());
  if (count == 0 && !is_half_closed_) {
    is_data_deferred_ = true;
    return NGHTTP2_ERR_DEFERRED;
  }
  *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
  if (is_half_closed_ && count == out_.size()) *flags |= NGHTTP2_DATA_FLAG_EOF;
  return static_cast<ssize_t>(count);
}

struct Session::Callbacks {
  Callbacks() {
    nghttp2_session_callbacks_new(&callbacks);
    nghttp2_session_callbacks_set_on_header_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name, size_t name_size,
                      const uint8_t* value, size_t value_size, uint8_t, void* user_data) {
          if (Stream* stream = self(user_data).find(frame->hd.stream_id)) {
            stream->add_header(text_view(name, name_size), text_view(value, value_size));
          }
          return 0;
        });
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(
        callbacks, [](nghttp2_session*, uint8_t, int32_t id, const uint8_t* data, size_t size, void* user_data) {
          if (Stream* stream = self(user_data).find(id)) stream->on_data(text_view(data, size));
          return 0;
        });
    nghttp2_session_callbacks_set_on_frame_recv_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame* frame, void* user_data) {
          self(user_data).on_frame(*frame);
          return 0;
        });
    nghttp2_session_callbacks_set_on_stream_close_callback(
        callbacks, [](nghttp2_session*, int32_t id, uint32_t error, void* user_data) {
          if (Stream* stream = self(user_data).find(id)) {
            stream->on_closed(error);
            self(user_data).remove(*stream);
          }
          return 0;
        });
    nghttp2_session_callbacks_set_send_data_callback(
        callbacks, [](nghttp2_session*, nghttp2_frame*, const uint8_t* head, size_t length, nghttp2_data_source* source,
                      void* user_data) {
          self(user_data).scratch_.append(text_view(head, 9));
          static_cast<Stream*>(source->ptr)->out().take(length, self(user_data).scratch_);
          return 0;
        });
    nghttp2_option_new(&option);
    nghttp2_option_set_no_closed_streams(option, 1);
    // Without TLS, calls wait for the server's SETTINGS, which lift this limit. If the CA was forgotten, a port with
    // TLS answers with a GOAWAY, and no password has crossed the network by then.
    nghttp2_option_new(&plain_text_option);
    nghttp2_option_set_no_closed_streams(plain_text_option, 1);
    nghttp2_option_set_peer_max_concurrent_streams(plain_text_option, 0);
  }
  ~Callbacks() {
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_option_del(option);
    nghttp2_option_del(plain_text_option);
  }
  Callbacks(const Callbacks&) = delete;
  Callbacks& operator=(const Callbacks&) = delete;

  nghttp2_session_callbacks* callbacks = nullptr;
  nghttp2_option* option = nullptr;
  nghttp2_option* plain_text_option = nullptr;
};

Session::Session(Loop& loop, const std::string& host, uint16_t port, bool uses_tls)
    : loop_(loop),
      authority_(host.starts_with(kUnixPrefix) ? "localhost" : Address{.host = host, .port = port}.text()) {
  static const Callbacks kCallbacks;
  const int failed = nghttp2_session_client_new2(&session_, kCallbacks.callbacks, this,
                                                 uses_tls ? kCallbacks.option : kCallbacks.plain_text_option);
  ASSERT_CMP(failed, ==, 0);
  const std::array<nghttp2_settings_entry, 3> settings = {
      {{NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
       {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, static_cast<uint32_t>(kStreamWindowBytes)},
       {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, static_cast<uint32_t>(kAnswerHeaderBytesMax)}}};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings.data(), settings.size());
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kClientWindowBytes);
}

Session::~Session() {
  loop_.cancel(connect_timer_);
  loop_.cancel(keep_alive_timer_);
  while (streams_ != nullptr) delete std::exchange(streams_, streams_->next);
  nghttp2_session_del(session_);
}

void Session::connect(const std::string& host, uint16_t port, const std::shared_ptr<const TlsContext>& tls) {
  tls_ = tls;
  socket_ = tls ? connect_tls(loop_, *this, host, port, tls, host) : TcpSocket::connect(loop_, *this, host, port);
  // The timeout runs until the server's SETTINGS arrive, in case the peer accepts but never responds.
  connect_timer_ = loop_.call_at(loop_.now() + kConnectTimeout, [at = weak_from_this()] {
    const std::shared_ptr<Session> session = at.lock();
    if (!session) return;
    session->connect_timer_ = 0;
    session->fail_connection("the connection attempt timed out");
  });
}

void Session::call(std::string_view path, std::string_view request, Duration timeout, Done done) {
  auto stream = std::make_unique<UnaryStream>(*this, std::move(done));
  stream->send(request);
  stream->half_close();
  if (timeout > Duration::zero()) stream->set_timeout(timeout);
  start(std::move(stream), path, timeout);
}

void Session::get(std::string_view path, Duration timeout, Done done) {
  auto stream = std::make_unique<PageStream>(*this, std::move(done));
  if (timeout > Duration::zero()) stream->set_timeout(timeout);
  const std::array headers = {static_header(":method", "GET"), static_header(":scheme", scheme()),
                              header(":path", path, NGHTTP2_NV_FLAG_NO_COPY_NAME),
                              static_header(":authority", authority_)};
  submit(std::move(stream), headers, nullptr);
}

std::unique_ptr<ClientCall> Session::open(std::string_view path, ClientCallEvents events) {
  auto link = std::make_shared<CallState>();
  link->events = std::move(events);
  start(std::make_unique<StreamingCallStream>(*this, link), path, Duration::zero(), link->events.heartbeat);
  return std::make_unique<StreamingCall>(std::move(link));
}

void Session::start(std::unique_ptr<Stream> stream, std::string_view path, Duration timeout, Duration heartbeat) {
  // The last one makes a server that has long had no leader say so, instead of letting the call time out.
  std::array<nghttp2_nv, 11> headers = {static_header(":method", "POST"),
                                        static_header(":scheme", scheme()),
                                        header(":path", path, NGHTTP2_NV_FLAG_NO_COPY_NAME),
                                        static_header(":authority", authority_),
                                        static_header("content-type", "application/grpc"),
                                        static_header("te", "trailers"),
                                        static_header(kFailFastHeader, "true")};
  size_t count = 7;
  if (!metadata_value_.empty()) headers[count++] = header(metadata_name_, metadata_value_, NGHTTP2_NV_FLAG_NONE);
  if (!cluster_.empty()) headers[count++] = header(kClusterHeader, cluster_, NGHTTP2_NV_FLAG_NO_COPY_NAME);
  std::string timeout_text;
  if (timeout > Duration::zero()) {
    timeout_text = format_grpc_timeout(timeout);
    headers[count++] = header("grpc-timeout", timeout_text, NGHTTP2_NV_FLAG_NO_COPY_NAME);
  }
  std::string heartbeat_text;
  if (heartbeat > Duration::zero()) {
    heartbeat_text = std::to_string(to_milliseconds(heartbeat));
    headers[count++] = header(kHeartbeatHeader, heartbeat_text, NGHTTP2_NV_FLAG_NO_COPY_NAME);
  }
  nghttp2_data_provider provider;
  provider.source.ptr = stream.get();
  provider.read_callback = [](nghttp2_session*, int32_t, uint8_t*, size_t length, uint32_t* flags,
                              nghttp2_data_source* source,
                              void*) { return static_cast<Stream*>(source->ptr)->read(length, flags); };
  submit(std::move(stream), std::span(headers).first(count), &provider);
}

void Session::submit(std::unique_ptr<Stream> stream, std::span<const nghttp2_nv> headers,
                     const nghttp2_data_provider* body) {
  // This fails only if accepts_calls() is false or memory runs out.
  const int32_t id = nghttp2_submit_request(session_, nullptr, headers.data(), headers.size(), body, stream.get());
  ASSERT_CMP(id, >, 0);
  Stream* const raw = stream.release();
  raw->id = id;
  raw->next = streams_;
  if (streams_ != nullptr) streams_->previous = raw;
  streams_ = raw;
  ++call_count_;
  if (raw->is_streaming) ++streaming_count_;
  if (keep_alive_timer_ == 0) arm_keep_alive();
  request_flush();
}

// A ping waits behind an upload.
Duration Session::ping_patience() const {
  size_t bytes = 0;
  for (const Stream* stream = streams_; stream != nullptr; stream = stream->next)
    bytes = std::max(bytes, stream->largest_message_bytes);
  return std::max(kChannelPingInterval, time_on_slow_link(bytes));
}

void Session::arm_keep_alive() {
  keep_alive_timer_ = loop_.call_at(loop_.now() + kChannelPingInterval / 2, [this] {
    keep_alive_timer_ = 0;
    if (streams_ == nullptr) return;
    const Instant now = loop_.now();
    if (ping_sent_at_ && now - *ping_sent_at_ >= ping_patience()) {
      return fail_connection("the server does not answer any more");
    }
    if (has_received_settings_ && !ping_sent_at_ && now - last_received_at_ >= kChannelPingInterval) {
      ping_sent_at_ = now;
      nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
      request_flush();
    }
    arm_keep_alive();
  });
}

void Session::remove(Stream& stream) {
  if (stream.previous != nullptr) {
    stream.previous->next = stream.next;
  } else {
    streams_ = stream.next;
  }
  if (stream.next != nullptr) stream.next->previous = stream.previous;
  --call_count_;
  if (stream.is_streaming) --streaming_count_;
  delete &stream;
}

size_t Session::streaming_calls_max() const {
  const size_t limit = nghttp2_session_get_remote_settings(session_, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
  return std::max<size_t>(1, limit - std::min(limit / 2, kStreamsKeptForUnaryCalls));
}

// They would wait for watches that never end. Their callers try again, and then get another connection.
void Session::end_surplus_streams() {
  std::vector<Stream*> surplus;
  for (Stream* stream = streams_; stream != nullptr; stream = stream->next) {
    if (stream->is_streaming && streaming_count_ - surplus.size() > streaming_calls_max()) surplus.push_back(stream);
  }
  for (Stream* const stream : surplus) {
    if (dead_) return;
    stream->reset();
    stream->finish({.code = grpc_code::kUnavailable, .message = "the connection has too many streams"});
  }
}

void Session::on_frame(const nghttp2_frame& frame) {
  // nghttp2 reports a GOAWAY before it closes the refused streams, so their errors can include its text.
  if (frame.hd.type == NGHTTP2_GOAWAY && frame.goaway.error_code != NGHTTP2_NO_ERROR) {
    goaway_text_ =
        text_view(frame.goaway.opaque_data, std::min<size_t>(frame.goaway.opaque_data_len, kGoawayTextBytesMax));
    while (!goaway_text_.empty() && goaway_text_.back() == '\n') goaway_text_.pop_back();
    requires_tls_ = frame.goaway.error_code == NGHTTP2_INADEQUATE_SECURITY && socket_->tls() == nullptr;
  }
  if (frame.hd.type == NGHTTP2_SETTINGS && (frame.hd.flags & NGHTTP2_FLAG_ACK) == 0 && !has_received_settings_) {
    has_received_settings_ = true;
    loop_.cancel(std::exchange(connect_timer_, 0));
    end_surplus_streams();
  }
  if (frame.hd.type != NGHTTP2_HEADERS && frame.hd.type != NGHTTP2_DATA) return;
  if ((frame.hd.flags & NGHTTP2_FLAG_END_STREAM) == 0) return;
  if (Stream* stream = find(frame.hd.stream_id)) stream->on_end();
}

void Session::request_flush() {
  if (flush_scheduled_ || dead_) return;
  flush_scheduled_ = true;
  loop_.at_turn_end([at = weak_from_this()] {
    if (const std::shared_ptr<Session> session = at.lock()) session->flush();
  });
}

void Session::on_connected() {
  if (socket_->tls() != nullptr && socket_->tls()->protocol() != kChannelProtocol) {
    return fail_connection("TLS: the server does not offer HTTP/2", reason::kTlsFailed);
  }
  connected_ = true;
  socket_->set_ack_timeout(kServerAckTimeout);
  // Calls take turns only until their bytes are in the kernel, where a renewal would wait behind all of them.
  socket_->set_unsent_max(kClientBatchBytes);
  socket_->read_next();
  request_flush();
}

void Session::on_bytes(ByteView bytes) {
  const std::shared_ptr<Session> alive = shared_from_this();
  request_flush();  // Reading resumes only after the flush.
  last_received_at_ = loop_.now();
  ping_sent_at_.reset();
  const ssize_t used = nghttp2_session_mem_recv(session_, reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size());
  if (used < 0) fail_connection(fmt::format("not HTTP/2: {}", nghttp2_strerror(static_cast<int>(used))));
}

void Session::on_closed(CloseReason end) {
  if (end == CloseReason::kTls) {
    return fail_connection(fmt::format("TLS: {}", socket_->tls()->failure()), socket_->tls()->failure_reason());
  }
  fail_connection(to_string(end), end == CloseReason::kRefused ? reason::kConnectionRefused : reason::kNoServer);
}

bool Session::send_output() {
  size_t flushed = 0;
  if (!unsent_output_.empty()) {
    const ByteView piece = unsent_output_;
    const size_t taken = socket_->write({&piece, 1});
    unsent_output_.erase(0, taken);
    if (!unsent_output_.empty()) return true;
    flushed = taken;
  }
  while (flushed < kClientFlushBytesMax) {
    scratch_.clear();
    while (scratch_.size() < kClientBatchBytes) {
      const uint8_t* data = nullptr;
      const ssize_t size = nghttp2_session_mem_send(session_, &data);
      if (size < 0) return false;
      if (size == 0) break;
      scratch_.append(text_view(data, static_cast<size_t>(size)));
    }
    if (scratch_.empty() || dead_) return true;
    const ByteView piece = scratch_;
    const size_t taken = socket_->write({&piece, 1});
    flushed += taken;
    if (taken < piece.size()) {
      unsent_output_.assign(piece.substr(taken));
      return true;
    }
    if (piece.size() < kClientBatchBytes) return true;
  }
  request_flush();  // Send the rest in the next turn.
  return true;
}

void Session::flush() {
  flush_scheduled_ = false;
  if (dead_ || !connected_) return;
  if (!send_output()) return fail_connection("the connection broke");
  if (dead_) return;
  if (nghttp2_session_want_read(session_) == 0 && nghttp2_session_want_write(session_) == 0 && unsent_output_.empty()) {
    if (requires_tls_) return fail_connection(goaway_text_, reason::kTlsRequired);
    return fail_connection("the server closes the connection");
  }
  socket_->read_next();
}

void Session::fail_connection(std::string_view message, std::string_view reason) {
  if (std::exchange(dead_, true)) return;
  GrpcStatus status{.code = grpc_code::kUnavailable, .message = std::string(message), .reason = std::string(reason)};
  // With TLS 1.3 the server refuses a certificate after the client's handshake, and its alert may be lost to a reset.
  if (const auto missed = tls_ && !has_received_settings_ ? missed_renewal_of(*tls_) : std::nullopt;
      missed && missed->has_expired) {
    status.message += "; " + missed->text;
  }
  const std::shared_ptr<Session> alive = shared_from_this();
  socket_->close();
  loop_.cancel(std::exchange(connect_timer_, 0));
  loop_.cancel(std::exchange(keep_alive_timer_, 0));
  // A callback may end other calls, which only marks them. No stream is freed here, because one may still be in use
  // further up the stack.
  for (Stream* stream = streams_; stream != nullptr; stream = stream->next) stream->finish(status);
  call_count_ = 0;
}

void Session::abandon() {
  if (std::exchange(dead_, true)) return;
  socket_->close();
  loop_.cancel(std::exchange(connect_timer_, 0));
  loop_.cancel(std::exchange(keep_alive_timer_, 0));
  for (Stream* stream = streams_; stream != nullptr; stream = stream->next) stream->detach();
}

}  // namespace

std::shared_ptr<Http2Client> Http2Client::connect(Loop& loop, const std::string& host, uint16_t port,
                                                  const std::shared_ptr<const TlsContext>& tls) {
  auto session = std::make_shared<Session>(loop, host, port, tls != nullptr);
  session->connect(host, port, tls);
  return session;
}

}  // namespace conclave::net
