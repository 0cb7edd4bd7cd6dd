// Implements a plain request on an HTTP/2 stream. The body is buffered and then served like an HTTP/1.1 request. The
// body of a rejected request is discarded, and the error is sent only after it has arrived, because clients do not show
// a response that comes while they are still sending.
#include <charconv>
#include <optional>
#include <utility>
#include <vector>

#include "base/assert.h"
#include "base/mark.h"
#include "net/http/http_exchange.h"
#include "net/http2/http2_server.h"

namespace conclave::net {
namespace {

// Returns an error response if the headers alone make the request invalid.
std::optional<HttpResponse> early_refusal(const RequestHead& head, const HttpRequest& request,
                                          const OriginGuard& guard) {
  if (head.is_too_large()) return http_refusal(431);
  const bool is_path = request.target.starts_with('/') &&
                       std::ranges::all_of(request.target, [](char c) { return c > 0x20 && c < 0x7f; });
  return is_path ? guard.refusal(request) : http_refusal(400);
}

class Http2Request final : public Http2Stream, private HttpResponder {
 public:
  Http2Request(Http2Server& connection, int32_t id, const RequestHead& head)
      : Http2Stream(connection, id),
        request_(head.to_http_request()),
        refusal_(early_refusal(head, request_, connection.guard())),
        head_bytes_(std::min(head.bytes(), kHeaderListBytesMax)),
        is_head_request_(request_.method == "HEAD"),
        is_forwarded_(head.is_forwarded()) {
    if (const std::string_view length = head.header("content-length"); !length.empty()) parse_content_length(length);
    expects_continue_ = head.header("expect") == "100-continue";
    rejects_before_body_ = expects_continue_ || head.is_grpc();
  }
  Http2Request(const Http2Request&) = delete;
  Http2Request& operator=(const Http2Request&) = delete;
  ~Http2Request() override {
    connection_.loop().cancel(timer_);
    (void)reserve_quota(0);
  }

  // ---- Http2Stream ----
  void begin() override {
    // Reject at once if the client is waiting for a response or may never end the stream.
    if (refusal_ && rejects_before_body_) return answer(*refusal_);
    if (!refusal_ && !reserve_quota(head_bytes_)) refuse(503);
    timer_ = connection_.loop().call_at(connection_.loop().now() + kHttpRequestTimeout, [this] {
      timer_ = 0;
      REACHED(net_http2_body_late);
      answer(refusal_ ? *refusal_ : http_refusal(408));
    });
    if (!expects_continue_) return;
    const nghttp2_nv continue_status = http2_static_header(":status", "100");
    nghttp2_submit_headers(connection_.session(), NGHTTP2_FLAG_NONE, id_, nullptr, &continue_status, 1, nullptr);
    connection_.request_flush();
  }
  void on_data(ByteView piece) override {
    if (!std::exchange(has_body_, true)) widen_window();
    if (finished_ || refusal_) return;
    if (request_.body.size() + piece.size() > kHttpBodyBytesMax) return refuse(413);
    request_.body.append(piece);
    if (reserve_quota(head_bytes_ + request_.body.size())) return;
    REACHED(net_http2_bodies_full);
    refuse(503);
  }
  void on_half_close() override {
    if (finished_) return;
    on_stream_active();
    connection_.loop().cancel(std::exchange(timer_, 0));
    if (!refusal_ && content_length_.value_or(request_.body.size()) != request_.body.size()) refuse(400);
    if (refusal_) return answer(*refusal_);
    connection_.request_queue().push(id_);
  }
  void serve() override {
    if (has_too_much_unread()) return answer(http_refusal(503));
    const HttpRequest request = std::exchange(request_, {});
    (void)reserve_quota(head_bytes_);  // The handler may keep the headers, so they stay counted.
    exchange_.begin(connection_.service(), request, *this);
  }
  void cancel() override {
    finished_ = true;
    exchange_.cancel();
  }
  void notify_drained() override { exchange_.on_drained(); }

 private:
  // ---- HttpResponder ----
  void answer(const HttpResponse& response) override {
    ASSERT(!finished_);
    const std::string length = std::to_string(response.body.size());
    if (!is_head_request_ && !response.body.empty()) {
      out_.add_bytes(response.body);
      on_output_queued(0);
    }
    end();
    submit(response, length);
  }
  void begin(const HttpResponse& head) override { submit(head, ""); }
  void send(std::string_view piece) override {
    ASSERT(!finished_);
    if (is_head_request_) return;
    const size_t before = out_.size();
    out_.add_bytes(std::string(piece));
    on_output_queued(before);
    resume();
  }
  void finish() override {
    ASSERT(!finished_);
    end();
    resume();
  }
  [[nodiscard]] AnswerShare* answer_share() const override { return &connection_.answers(); }
  [[nodiscard]] size_t queued_bytes() const override { return out_.size(); }
  [[nodiscard]] std::string client() const override { return connection_.client(); }
  [[nodiscard]] ClientIdentity identity() const override { return connection_.identity().of_request(is_forwarded_); }

  void end() {
    finished_ = true;
    connection_.loop().cancel(std::exchange(timer_, 0));
    release_request();
    if (exchange_.is_open()) exchange_.end();
  }

  // Large reads fill a connection's share even if its client reads, so that alone is no reason to refuse.
  [[nodiscard]] bool has_too_much_unread() const {
    constexpr size_t kUnreadBytesMax = size_t{64} << 20;
    const AnswerShare& answers = connection_.answers();
    return !answers.takes_calls() &&
           (answers.unread_bytes() > kUnreadBytesMax || !answers.takes_finished(kSmallAnswerBytesMax) ||
            connection_.stops_reading_at() <= connection_.loop().now());
  }

  void release_request() {
    // Move the request out to free its memory. Assigning an empty request would keep the strings' buffers.
    const HttpRequest freed = std::exchange(request_, {});
    (void)reserve_quota(0);
  }

  void refuse(int status) {
    refusal_ = http_refusal(status);
    release_request();
  }

  void submit(const HttpResponse& response, std::string_view length) {
    constexpr uint8_t kFlags = NGHTTP2_NV_FLAG_NO_COPY_NAME;
    const std::string status = std::to_string(response.status);
    const std::string retry_after = format_retry_after(response);
    std::vector<nghttp2_nv> headers = {http2_header(":status", status, kFlags),
                                       http2_header("content-type", response.content_type, kFlags)};
    if (!length.empty()) headers.push_back(http2_header("content-length", length, kFlags));
    if (!retry_after.empty()) headers.push_back(http2_header("retry-after", retry_after, kFlags));
    if (!response.allow.empty()) headers.push_back(http2_header("allow", response.allow, kFlags));
    for (const auto& [name, value] : response.fields)
      headers.push_back(http2_header(name, value, NGHTTP2_NV_FLAG_NONE));
    start(headers);
  }

  // Charges the request's size to the buffer quota. Returns false if the quota is exceeded.
  [[nodiscard]] bool reserve_quota(size_t bytes) {
    return connection_.quota().resize_request(std::exchange(reserved_bytes_, bytes), bytes);
  }

  void parse_content_length(std::string_view text) {
    size_t length = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), length);
    if (error != std::errc() || end != text.data() + text.size()) {
      refusal_ = http_refusal(400);
    } else if (length > kHttpBodyBytesMax) {
      refusal_ = http_refusal(413);
    }
    content_length_ = length;
  }

  HttpRequest request_;  // cleared once the request is dispatched
  std::optional<HttpResponse> refusal_;
  std::optional<size_t> content_length_;  // the value of content-length
  const size_t head_bytes_;
  size_t reserved_bytes_ = 0;
  TimerId timer_ = 0;  // runs until the request is complete
  HttpExchange exchange_;
  const bool is_head_request_;
  const bool is_forwarded_;
  bool expects_continue_ = false;  // The client waits for "100 Continue" before it sends the body.
  bool rejects_before_body_ = false;
  bool has_body_ = false;
};

}  // namespace

std::unique_ptr<Http2Stream> make_http2_request(Http2Server& connection, int32_t id, const RequestHead& head) {
  return std::make_unique<Http2Request>(connection, id, head);
}

}  // namespace conclave::net
