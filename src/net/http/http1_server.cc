// The server side of an HTTP/1.1 connection. It handles one request at a time, so responses stay in order.
#include <algorithm>
#include <optional>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "net/grpc/grpc_framing.h"
#include "net/http/http1.h"
#include "net/http/http_exchange.h"
#include "net/http/origin_guard.h"
#include "net/protocol.h"
#include "net/slow_link.h"

namespace conclave::net {
namespace {

constexpr Duration kIdleTimeout = std::chrono::seconds(60);
// The limit for pipelined input that arrives while a response is pending.
constexpr size_t kPipelinedBytesMax = size_t{160} << 10;
constexpr size_t kInputBytesMax = kHttp1HeaderBytesMax + kHttpBodyBytesMax + kPipelinedBytesMax;

bool asks_for_grpc(const HttpRequest& request) {
  return std::ranges::any_of(request.fields, [](const auto& field) {
    return field.first == "content-type" && field.second.starts_with("application/grpc");
  });
}

class Http1Server final : public Protocol, private HttpResponder {
 public:
  Http1Server(ProtocolHost& host, const ProtocolContext& context)
      : host_(host),
        loop_(context.loop),
        service_(context.service),
        guard_(context.guard),
        buffered_bytes_(context.buffered_bytes),
        answers_(context.buffered_bytes.answers, [&host] { host.close(); }),
        timeout_at_(loop_.now() + kHttpRequestTimeout) {}
  Http1Server(const Http1Server&) = delete;
  Http1Server& operator=(const Http1Server&) = delete;
  ~Http1Server() override { buffered_bytes_.requests -= counted_input_bytes_; }

  void on_bytes(ByteView bytes) override {
    if (finished_) return;
    exchange_.destroy_finished_handler();
    if (input_.size() + bytes.size() > (is_responding_ ? kPipelinedBytesMax : kInputBytesMax)) return refuse(400);
    input_.append(bytes);
    update_buffered_bytes();
    if (!buffered_bytes_.has_room_for_requests(counted_input_bytes_)) {
      REACHED(net_http1_requests_full);
      return refuse(503);
    }
    const size_t before_parsing = counted_input_bytes_;
    // Do not parse again until the whole body has arrived.
    if (!is_responding_ && input_.size() >= bytes_needed_) serve();
    // An upload earns time as it advances, but cannot save any up for a stall. One that is mostly framing earns none.
    const size_t framing =
        before_parsing - std::min(before_parsing, input_.size() + current_request_.request.body.size());
    if (const Instant latest = loop_.now() + kHttpRequestTimeout; timeout_at_ < latest && 2 * framing < bytes.size())
      timeout_at_ = std::min(latest, timeout_at_ + time_on_slow_link(bytes.size() - framing));
  }

  void produce_output(std::string& out, size_t bytes_max) override {
    exchange_.destroy_finished_handler();
    const size_t taken = std::min(queued_bytes(), bytes_max - std::min(bytes_max, out.size()));
    output_.take(taken, out);
    answers_.drop_unread(taken);
    if (taken > 0 && has_received_request_ && !is_responding_) timeout_at_ = loop_.now() + kIdleTimeout;
    if (answers_.takes_calls() && std::exchange(waits_for_reader_, false)) serve_later();
    if (above_drain_threshold_ && queued_bytes() < kHttpDrainThresholdBytes) {
      above_drain_threshold_ = false;
      exchange_.on_drained();
    }
  }
  [[nodiscard]] bool is_finished() const override { return finished_ && queued_bytes() == 0; }
  [[nodiscard]] size_t queued_bytes() const override { return output_.size(); }
  [[nodiscard]] AnswerShare* answer_share() const override { return &answers_; }
  [[nodiscard]] std::string client() const override { return host_.client(); }
  [[nodiscard]] ClientIdentity identity() const override { return host_.identity().of_request(is_forwarded_); }
  [[nodiscard]] Instant timeout_at() const override { return timeout_at_; }
  [[nodiscard]] uint64_t team() const override { return answers_.namespace_id(); }
  [[nodiscard]] Activity activity() const override {
    if (is_responding_) return Activity::kBusy;
    return has_received_request_ && !finished_ ? Activity::kIdle : Activity::kNoRequestYet;
  }
  void send_goaway() override { finished_ = true; }
  void drain() override {
    draining_ = true;
    if (!is_responding_) finished_ = true;
    host_.request_flush();
  }
  // A write that crosses the close of an idle connection has an unknown outcome. A busy client avoids that if it learns
  // of the end from its next response.
  void drain_gently() override { draining_ = true; }
  void end() override {
    finished_ = true;
    exchange_.cancel();
  }

 private:
  void refuse(int status) {
    finished_ = true;
    exchange_.cancel();
    // An error response cannot be sent in the middle of another response.
    if (!is_responding_) queue_formatted(format_http1, http_refusal(status), false, false);
    host_.request_flush();
  }

  void queue(std::string bytes) {
    answers_.add_unread(bytes.size());
    output_.add_bytes(std::move(bytes));
    if (queued_bytes() > kHttpDrainThresholdBytes) above_drain_threshold_ = true;
    host_.request_flush();
  }
  template <class Format, class... Arguments>
  void queue_formatted(Format format, const Arguments&... arguments) {
    std::string bytes;
    format(arguments..., bytes);
    queue(std::move(bytes));
  }

  // Updates the server-wide count of incomplete requests.
  void update_buffered_bytes() {
    const size_t input = input_.size() + current_request_.request.body.size();
    buffered_bytes_.requests += input - counted_input_bytes_;
    counted_input_bytes_ = input;
  }

  void serve() {
    waits_for_reader_ = !answers_.takes_calls();
    if (waits_for_reader_) return;
    if (!(chunked_body_ ? parse_chunked_body() : parse_next_request())) return;
    chunked_body_.reset();
    const Http1Request asked = std::exchange(current_request_, {});
    if (input_.capacity() > kPipelinedBytesMax) input_.shrink_to_fit();
    update_buffered_bytes();
    is_responding_ = true;
    has_received_request_ = true;
    timeout_at_ = kNever;
    keep_alive_ = asked.keep_alive;
    is_head_request_ = asked.request.method == "HEAD";
    is_http_1_1_ = asked.is_http_1_1;
    is_forwarded_ =
        std::ranges::any_of(asked.request.fields, [](const auto& field) { return is_forwarding_header(field.first); });
    if (const std::optional<HttpResponse> refused = guard_.refusal(asked.request)) return answer(*refused);
    exchange_.begin(service_, asked.request, *this);
  }

  // Returns true once `current_request_` holds a complete request. The function below returns the same.
  bool parse_next_request() {
    const Http1ParseResult next = parse_http1(input_, current_request_);
    // The body of a stream never ends, so its client would have to find out from our silence.
    if (asks_for_grpc(current_request_.request)) {
      refuse(415);
      return false;
    }
    if (next == Http1ParseResult::kNeedMoreInput) {
      if (bytes_needed_ == 0 && current_request_.bytes > 0) send_continue();
      bytes_needed_ = current_request_.bytes;
      return false;
    }
    if (!check_parse_result(next)) return false;
    bytes_needed_ = 0;
    input_.erase(0, current_request_.bytes);
    if (next == Http1ParseResult::kRequest) return true;
    chunked_body_.emplace();
    if (input_.empty()) send_continue();
    return parse_chunked_body();
  }
  bool parse_chunked_body() {
    const Http1ParseResult next = chunked_body_->take(input_, current_request_.request.body);
    update_buffered_bytes();
    return next != Http1ParseResult::kNeedMoreInput && check_parse_result(next);
  }

  void send_continue() {
    if (!current_request_.expects_continue) return;
    queue(std::string(kHttp1Continue));
  }

  bool check_parse_result(Http1ParseResult next) {
    if (next == Http1ParseResult::kBad) refuse(400);
    if (next == Http1ParseResult::kTooLarge) refuse(413);
    return !finished_;
  }

  // ---- HttpResponder ----

  void answer(const HttpResponse& response) override {
    if (finished_) return;
    queue_formatted(format_http1, response, keeps_alive(), is_head_request_);
    on_response_complete();
  }
  void begin(const HttpResponse& head) override {
    if (finished_) return;
    if (!is_http_1_1_) keep_alive_ = false;
    queue_formatted(format_http1_head, head, keeps_alive(), is_http_1_1_);
  }
  void send(std::string_view piece) override {
    if (finished_ || is_head_request_) return;
    if (is_http_1_1_) {
      queue_formatted(format_http1_chunk, piece);
    } else {
      queue(std::string(piece));
    }
  }
  void finish() override {
    if (finished_) return;
    if (is_http_1_1_ && !is_head_request_) queue(std::string(kHttp1LastChunk));
    on_response_complete();
  }

  [[nodiscard]] bool keeps_alive() const { return keep_alive_ && !draining_; }

  void on_response_complete() {
    finished_ = !keeps_alive();
    is_responding_ = false;
    if (exchange_.is_open()) exchange_.end();
    timeout_at_ = loop_.now() + kIdleTimeout;
    update_buffered_bytes();
    host_.request_flush();
    serve_later();
  }

  // Serve pipelined requests in a later turn, so that immediate responses do not recurse.
  void serve_later() {
    if (!finished_ && !input_.empty()) {
      loop_.post([at = std::weak_ptr(alive_)] {
        const std::shared_ptr<Http1Server*> self = at.lock();
        if (self && !(*self)->is_responding_ && !(*self)->finished_) (*self)->serve();
      });
    }
  }

  ProtocolHost& host_;
  Loop& loop_;
  Service& service_;
  const OriginGuard& guard_;
  BufferedBytes& buffered_bytes_;
  mutable AnswerShare answers_;  // the calls of the connection reserve their room in it
  const std::shared_ptr<Http1Server*> alive_ = std::make_shared<Http1Server*>(this);
  std::string input_;
  size_t bytes_needed_ = 0;  // the input size at which parsing is tried again
  OutboundMessages output_;
  size_t counted_input_bytes_ = 0;
  Http1Request current_request_;             // the request whose body is being received
  std::optional<ChunkedBody> chunked_body_;  // set while a chunked body is being received
  HttpExchange exchange_;                    // the request that is being answered
  Instant timeout_at_;
  bool is_responding_ = false;
  bool waits_for_reader_ = false;      // The next request is served when the client has read more.
  bool has_received_request_ = false;  // At least one complete request has arrived.
  bool keep_alive_ = false;
  bool is_head_request_ = false;
  bool is_http_1_1_ = false;
  bool is_forwarded_ = false;
  bool above_drain_threshold_ =
      false;  // queued bytes were above kHttpDrainThresholdBytes since on_drained() was called
  bool draining_ = false;
  bool finished_ = false;
};

}  // namespace

std::unique_ptr<Protocol> make_http1_protocol(ProtocolHost& host, const ProtocolContext& context) {
  return std::make_unique<Http1Server>(host, context);
}

}  // namespace conclave::net
