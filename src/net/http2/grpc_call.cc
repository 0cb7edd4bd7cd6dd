// Implements a gRPC call on an HTTP/2 stream: message framing, flow control, the deadline and the final status.
//
// A call may have to wait twice before its handler sees a message. While the connection has too much unread output, the
// call is not opened. If its first message is large, the client may send it only when the service has room.
#include <array>
#include <optional>
#include <span>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "base/reasons.h"
#include "net/grpc/gzip.h"
#include "net/http2/http2_server.h"

namespace conclave::net {
namespace {

// A call is cancelled about this long after its deadline.
constexpr Duration kDeadlineGrace = std::chrono::milliseconds(10);

constexpr std::string_view kEncodings = "identity,gzip";

// The gRPC status codes that this file produces.
class GrpcCall final : public Http2Stream, public ServerCall {
 public:
  GrpcCall(Http2Server& connection, int32_t id, RequestHead head)
      : Http2Stream(connection, id), head_(std::move(head)) {}
  GrpcCall(const GrpcCall&) = delete;
  GrpcCall& operator=(const GrpcCall&) = delete;
  ~GrpcCall() override;

  // ---- ServerCall ----
  [[nodiscard]] std::string_view path() const override { return head_.path(); }
  [[nodiscard]] std::string_view header(std::string_view name) const override { return head_.header(name); }
  [[nodiscard]] Instant deadline() const override { return deadline_; }
  void send(std::string message) override;
  void begin_message(size_t bytes) override;
  void send_part(std::string part) override;
  [[nodiscard]] AnswerShare* answer_share() const override { return &connection_.answers(); }
  void finish(const GrpcStatus& status) override;
  [[nodiscard]] size_t queued_bytes() const override { return out_.size(); }
  [[nodiscard]] std::string client() const override { return connection_.client(); }
  [[nodiscard]] ClientIdentity identity() const override {
    return connection_.identity().of_request(head_.is_forwarded());
  }

  // ---- Http2Stream ----
  void begin() override;
  void on_data(ByteView piece) override;
  void on_half_close() override;
  void cancel() override;
  void notify_drained() override;
  void on_room() override;

 private:
  // What the client has sent before the call was opened.
  struct EarlyInput {
    std::string bytes;
    bool is_half_closed = false;
  };

  void open_when_room();
  void open();
  void manage_window(size_t received);
  void queue_upload();
  void stop_waiting();
  void set_end_of_data_flags(uint32_t& flags) override;
  void start_deadline(Duration timeout);
  void on_deadline();
  void read_messages(ByteView piece);
  void read_compressed(ByteView message);
  void abort_with_status(uint32_t code, std::string message, Duration retry_after = {}, std::string reason = {});
  void abort_as_too_large(std::string message) {
    abort_with_status(grpc_code::kResourceExhausted, std::move(message), {}, reason::kMessageTooLarge);
  }
  void submit_trailers_only();
  void submit_trailers();
  void start_response();

  const RequestHead head_;
  std::unique_ptr<CallHandler> handler_;  // null before begin() and once finished
  MessageReader reader_{kRequestBytesMax};
  GrpcStatus status_;
  Instant deadline_ = kNever;
  TimerId timer_ = 0;
  TimerId patience_timer_ = 0;                   // refuses a call that has waited for too long
  std::unique_ptr<EarlyInput> early_input_;      // set while the call waits to be opened
  std::unique_ptr<UploadQueue::Ticket> upload_;  // set until a large first message has arrived
  size_t received_bytes_ = 0;
  bool has_message_ = false;
  bool has_first_window_ = true;  // The window is neither widened nor waiting for that.
  bool awaits_room_ = false;
  bool sends_accept_encoding_ = false;  // set if the client used an unsupported encoding
};

GrpcCall::~GrpcCall() {
  connection_.loop().cancel(timer_);
  stop_waiting();
  (void)connection_.quota().resize_request(reader_.buffered_size(), 0);
}

void GrpcCall::begin() {
  if (head_.is_too_large()) return abort_with_status(grpc_code::kResourceExhausted, "request headers are too large");
  if (const std::string_view encoding = header("grpc-encoding"); encoding == "gzip") {
    reader_.allow_compressed();
  } else if (!encoding.empty() && encoding != "identity") {
    sends_accept_encoding_ = true;
    return abort_with_status(grpc_code::kUnimplemented, "messages may be compressed by gzip only");
  }
  if (const std::string_view text = header("grpc-timeout"); !text.empty()) {
    const std::optional<Duration> timeout = parse_grpc_timeout(text);
    if (!timeout) return abort_with_status(grpc_code::kInternal, "malformed grpc-timeout");
    if (*timeout == Duration::zero()) return on_deadline();
    start_deadline(*timeout);
  }
  if (connection_.answers().takes_calls()) return open();
  early_input_ = std::make_unique<EarlyInput>();
  freeze_window();
  open_when_room();
}

// The call must not end before its client's own deadline: etcd's Go client would then send it again, even if it is a
// write that has taken effect. The loop's time is that of the turn's start, which can be long before the client sent
// the request. So the timeout counts from a later turn, and most calls have ended by then.
void GrpcCall::start_deadline(Duration timeout) {
  Loop& loop = connection_.loop();
  deadline_ = loop.now() + timeout;
  timer_ = loop.call_at(loop.now() + kDeadlineGrace, [this, timeout] {
    timer_ = connection_.loop().call_at(connection_.loop().now() + timeout, [this] {
      timer_ = 0;
      on_deadline();
    });
  });
}

void GrpcCall::open_when_room() {
  connection_.loop().cancel(std::exchange(patience_timer_, 0));
  if (!connection_.answers().takes_calls() && connection_.stops_reading_at() <= connection_.loop().now()) {
    return abort_with_status(grpc_code::kResourceExhausted, "too many unread answers on this connection");
  }
  if (!connection_.answers().takes_calls()) {
    if (!std::exchange(awaits_room_, true)) connection_.wait_for_room(id_);
    patience_timer_ = connection_.loop().call_at(connection_.stops_reading_at(), [this] {
      patience_timer_ = 0;
      open_when_room();
    });
    return;
  }
  const std::unique_ptr<EarlyInput> input = std::move(early_input_);
  (void)connection_.quota().resize_request(input->bytes.size(), 0);
  open();
  if (!input->bytes.empty()) on_data(input->bytes);
  if (input->is_half_closed) return on_half_close();
  if (std::exchange(has_first_window_, false)) widen_window();
}

void GrpcCall::open() {
  std::unique_ptr<CallHandler> handler = connection_.service().open(*this);
  if (finished_) {
    if (handler) connection_.destroy_later(std::move(handler));
    return;
  }
  if (!handler) return abort_with_status(grpc_code::kUnimplemented, "unknown method");
  handler_ = std::move(handler);
}

void GrpcCall::on_room() {
  awaits_room_ = false;
  if (early_input_) open_when_room();
}

void GrpcCall::stop_waiting() {
  connection_.loop().cancel(std::exchange(patience_timer_, 0));
  upload_.reset();
  if (early_input_) (void)connection_.quota().resize_request(early_input_->bytes.size(), 0);
  early_input_.reset();
}

void GrpcCall::on_data(ByteView piece) {
  bool fits = true;
  if (early_input_) {
    std::string& bytes = early_input_->bytes;
    fits = connection_.quota().resize_request(bytes.size(), bytes.size() + piece.size());
    bytes.append(piece);
  } else if (handler_ != nullptr) {
    const size_t held_before = reader_.buffered_size();
    read_messages(piece);
    fits = connection_.quota().resize_request(held_before, reader_.buffered_size());
    if (fits && !finished_) manage_window(piece.size());
  }
  if (fits || finished_) return;
  REACHED(net_partial_requests_full);
  abort_with_status(grpc_code::kResourceExhausted, "too many unfinished request messages", kRetryAfter);
}

// Only a first message waits for room. Holding up a later one would hold up the renewals behind it.
void GrpcCall::manage_window(size_t received) {
  if (upload_ && has_message_) stop_waiting();
  if (!has_first_window_) return;
  received_bytes_ += received;
  if (!has_message_ && reader_.expected_size() > kFirstWindowBytes) {
    has_first_window_ = false;
    queue_upload();
  } else if (received_bytes_ > kFirstWindowBytes / 4) {
    has_first_window_ = false;
    widen_window();
  }
}

void GrpcCall::queue_upload() {
  Loop& loop = connection_.loop();
  freeze_window();
  // If the call waited until its deadline, its client could not know that nothing was done.
  if (deadline_ != kNever) {
    patience_timer_ = loop.call_at(loop.now() + (deadline_ - loop.now()) / 2, [this] {
      patience_timer_ = 0;
      abort_with_status(grpc_code::kResourceExhausted,
                        "the server is busy with other large requests; nothing was done: try again later", kRetryAfter);
    });
  }
  upload_ = std::make_unique<UploadQueue::Ticket>(connection_.uploads(), connection_.upload_sender(), *handler_,
                                                  reader_.expected_size(), [this] {
                                                    connection_.loop().cancel(std::exchange(patience_timer_, 0));
                                                    widen_window();
                                                  });
  connection_.uploads().admit();
}

void GrpcCall::read_messages(ByteView piece) {
  reader_.feed(piece);
  for (;;) {
    ByteView message;
    switch (reader_.next(message)) {
      case MessageReader::Next::kMessage:
        on_stream_active();
        has_message_ = true;
        if (reader_.is_compressed()) {
          read_compressed(message);
        } else {
          handler_->on_message(message);
        }
        if (finished_) return;
        break;
      case MessageReader::Next::kNeedMoreInput:
        return;
      case MessageReader::Next::kTooLarge:
        return abort_as_too_large("request message is too large");
      case MessageReader::Next::kCompressed:
        // gRPC requires a grpc-encoding header for compressed messages.
        return abort_with_status(grpc_code::kInternal, "a compressed message without grpc-encoding");
      case MessageReader::Next::kMalformed:
        return abort_with_status(grpc_code::kInternal, "malformed message prefix");
    }
  }
}

void GrpcCall::read_compressed(ByteView message) {
  std::string inflated;
  const GunzipResult how = gunzip(message, kRequestBytesMax, inflated);
  connection_.charge_decompression(message.size(), inflated.size());
  switch (how) {
    case GunzipResult::kDone:
      return handler_->on_message(inflated);
    case GunzipResult::kTooLarge:
      REACHED(net_gzip_bomb);
      return abort_as_too_large("request message is too large once it is decompressed");
    case GunzipResult::kMalformed:
      return abort_with_status(grpc_code::kInternal, "request message is not gzip");
  }
}

void GrpcCall::on_half_close() {
  if (early_input_) early_input_->is_half_closed = true;
  if (handler_ == nullptr) return;
  on_stream_active();
  if (reader_.has_partial_message())
    return abort_with_status(grpc_code::kInternal, "the request ends within a message");
  handler_->on_half_close();
}

void GrpcCall::cancel() {
  if (finished_) return;
  finished_ = true;
  stop_waiting();
  if (handler_ == nullptr) return;
  handler_->on_cancel();
  connection_.destroy_later(std::move(handler_));
}

void GrpcCall::on_deadline() {
  abort_with_status(grpc_code::kDeadlineExceeded, "context deadline exceeded");
}

// Cancels the handler and fails the call with a status from the server itself.
void GrpcCall::abort_with_status(uint32_t code, std::string message, Duration retry_after, std::string reason) {
  if (handler_ != nullptr) {
    handler_->on_cancel();
    connection_.destroy_later(std::move(handler_));
  }
  finish(as_etcd_error(
      *this, {.code = code, .message = std::move(message), .retry_after = retry_after, .reason = std::move(reason)}));
}

void GrpcCall::send(std::string message) {
  ASSERT(!finished_);
  const size_t before = out_.size();
  out_.add(std::move(message));
  on_output_queued(before);
  start_response();
}

void GrpcCall::begin_message(size_t bytes) {
  ASSERT(!finished_ && message_bytes_missing_ == 0);
  message_bytes_missing_ = bytes;
  const size_t before = out_.size();
  out_.begin_message(bytes);
  on_output_queued(before);
  start_response();
}

void GrpcCall::send_part(std::string part) {
  ASSERT(!finished_);
  ASSERT_CMP(part.size(), <=, message_bytes_missing_);
  message_bytes_missing_ -= part.size();
  const size_t before = out_.size();
  out_.add_bytes(std::move(part));
  on_output_queued(before);
  resume();
}

void GrpcCall::finish(const GrpcStatus& status) {
  ASSERT(!finished_);
  finished_ = true;
  status_ = status;
  connection_.loop().cancel(std::exchange(timer_, 0));
  stop_waiting();
  if (handler_) connection_.destroy_later(std::move(handler_));
  if (message_bytes_missing_ > 0) {
    // Clients take trailers within a message for a protocol error. They report these resets as UNAVAILABLE, which they
    // retry, and as CANCELLED.
    ASSERT(!status.ok());
    const uint32_t error = status.code == grpc_code::kUnavailable ? NGHTTP2_REFUSED_STREAM : NGHTTP2_CANCEL;
    nghttp2_submit_rst_stream(connection_.session(), NGHTTP2_FLAG_NONE, id_, error);
    connection_.request_flush();
  } else if (started_) {
    start_response();
  } else {
    submit_trailers_only();
  }
}

void GrpcCall::start_response() {
  if (started_) return resume();
  const std::array<nghttp2_nv, 2> headers = {http2_static_header(":status", "200"),
                                             http2_static_header("content-type", "application/grpc")};
  start(headers);
}

void GrpcCall::set_end_of_data_flags(uint32_t& flags) {
  flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
  submit_trailers();
}

// Formats a status code, capped at 99.
std::string_view code_text(uint32_t code, std::array<char, 2>& buffer) {
  if (code == 0) return "0";
  const uint32_t known = std::min(code, uint32_t{99});
  if (known < 10) {
    buffer[0] = static_cast<char>('0' + known);
    return {buffer.data(), 1};
  }
  buffer[0] = static_cast<char>('0' + known / 10);
  buffer[1] = static_cast<char>('0' + known % 10);
  return {buffer.data(), 2};
}

// The optional trailers that carry a status's reason and retry delay.
class DetailTrailers {
 public:
  explicit DetailTrailers(const GrpcStatus& status) : details_(format_status_details(status)) {
    if (status.retry_after != Duration::zero()) pushback_ = format_pushback(status.retry_after);
  }
  // Appends the trailers after the first `count` entries and returns the new count. The span must have room.
  [[nodiscard]] size_t add(std::span<nghttp2_nv> trailers, size_t count) const {
    constexpr uint8_t kFlags = NGHTTP2_NV_FLAG_NO_COPY_NAME;
    if (!pushback_.empty()) trailers[count++] = http2_header("grpc-retry-pushback-ms", pushback_, kFlags);
    if (!details_.empty()) trailers[count++] = http2_header("grpc-status-details-bin", details_, kFlags);
    return count;
  }

 private:
  std::string pushback_;
  std::string details_;
};

void GrpcCall::submit_trailers() {
  if (status_.ok() && status_.message.empty()) {
    const nghttp2_nv ok = http2_static_header("grpc-status", "0");
    nghttp2_submit_trailer(connection_.session(), id_, &ok, 1);
    return;
  }
  std::array<char, 2> buffer;
  const std::string message = percent_encode(status_.message);
  const DetailTrailers details(status_);
  std::array<nghttp2_nv, 4> trailers = {
      http2_header("grpc-status", code_text(status_.code, buffer), NGHTTP2_NV_FLAG_NO_COPY_NAME)};
  size_t count = 1;
  if (!message.empty()) trailers[count++] = http2_header("grpc-message", message, NGHTTP2_NV_FLAG_NO_COPY_NAME);
  count = details.add(trailers, count);
  nghttp2_submit_trailer(connection_.session(), id_, trailers.data(), count);
}

void GrpcCall::submit_trailers_only() {
  std::array<char, 2> buffer;
  const std::string message = percent_encode(status_.message);
  const DetailTrailers details(status_);
  std::array<nghttp2_nv, 7> headers = {
      http2_static_header(":status", "200"), http2_static_header("content-type", "application/grpc"),
      http2_header("grpc-status", code_text(status_.code, buffer), NGHTTP2_NV_FLAG_NO_COPY_NAME)};
  size_t count = 3;
  if (!message.empty()) headers[count++] = http2_header("grpc-message", message, NGHTTP2_NV_FLAG_NO_COPY_NAME);
  if (sends_accept_encoding_) headers[count++] = http2_static_header("grpc-accept-encoding", kEncodings);
  count = details.add(headers, count);
  nghttp2_submit_response(connection_.session(), id_, headers.data(), count, nullptr);
  connection_.request_flush();
}

void GrpcCall::notify_drained() {
  if (handler_ != nullptr) handler_->on_drained();
}

}  // namespace

std::unique_ptr<Http2Stream> make_grpc_call(Http2Server& connection, int32_t id, RequestHead head) {
  return std::make_unique<GrpcCall>(connection, id, std::move(head));
}

}  // namespace conclave::net
