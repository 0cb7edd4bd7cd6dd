// The server side of an HTTP/1.1 connection. It handles one request at a time, so responses stay in order.
#include <optional>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "net/http1.h"
#include "net/http_exchange.h"
#include "net/protocol.h"

namespace conclave::net {
namespace {

constexpr Duration kIdlePatience = std::chrono::seconds(60);
// The limit for pipelined input that arrives while a response is pending.
constexpr size_t kAheadBytesMax = size_t{160} << 10;
constexpr size_t kInputBytesMax = kHttp1HeaderBytesMax + kHttpBodyBytesMax + kAheadBytesMax;

class Http1Server final : public Protocol, private HttpAnswer {
 public:
  Http1Server(ProtocolHost& host, const ProtocolWorld& world)
      : host_(host),
        loop_(world.loop),
        service_(world.service),
        guard_(world.guard),
        held_(world.held),
        patience_(loop_.now() + kHttpRequestPatience) {}
  Http1Server(const Http1Server&) = delete;
  Http1Server& operator=(const Http1Server&) = delete;
  ~Http1Server() override {
    held_.requests -= counted_input_;
    held_.responses -= counted_output_;
  }

  void on_bytes(ByteView bytes) override {
    if (over_) return;
    exchange_.forget();
    if (input_.size() + bytes.size() > (answering_ ? kAheadBytesMax : kInputBytesMax)) return refuse(400);
    input_.append(bytes);
    count();
    if (held_.requests > kRequestBytesHeldMax) {
      REACHED(net_http1_requests_full);
      return refuse(503);
    }
    // Do not parse again until the whole body has arrived.
    if (!answering_ && input_.size() >= wanted_) serve();
  }

  void pump(std::string& out, size_t bytes_max) override {
    exchange_.forget();
    const size_t taken = std::min(queued_bytes(), bytes_max - std::min(bytes_max, out.size()));
    out.append(output_, sent_, taken);
    sent_ += taken;
    if (sent_ == output_.size()) {
      output_.clear();
      sent_ = 0;
      if (output_.capacity() > kHttp1HeaderBytesMax) output_ = std::string();
    }
    count();
    if (above_ && queued_bytes() < kHttpDrainedBytes) {
      above_ = false;
      exchange_.on_drained();
    }
  }
  [[nodiscard]] bool is_over() const override { return over_ && queued_bytes() == 0; }
  [[nodiscard]] size_t queued_bytes() const override { return output_.size() - sent_; }
  [[nodiscard]] std::string client() const override { return host_.client(); }
  [[nodiscard]] ClientIdentity identity() const override { return host_.identity(); }
  [[nodiscard]] Instant patience() const override { return patience_; }
  [[nodiscard]] Presence presence() const override {
    if (answering_) return Presence::kBusy;
    return asked_ && !over_ ? Presence::kIdle : Presence::kGreeting;
  }
  void take_leave() override { over_ = true; }
  void drain() override {
    draining_ = true;
    if (!answering_) over_ = true;
    host_.touch();
  }
  void end() override {
    over_ = true;
    exchange_.cancel();
  }

 private:
  void refuse(int status) {
    over_ = true;
    exchange_.cancel();
    // An error response cannot be sent in the middle of another response.
    if (!answering_) format_http1(http_refusal(status), false, false, output_);
    host_.touch();
  }

  // Updates the server-wide count of buffered bytes.
  void count() {
    const size_t input = input_.size() + parsed_.request.body.size();
    held_.requests += input - counted_input_;
    held_.responses += queued_bytes() - counted_output_;
    counted_input_ = input;
    counted_output_ = queued_bytes();
  }

  void serve() {
    if (!(chunks_ ? take_chunks() : take_request())) return;
    chunks_.reset();
    const Http1Request asked = std::exchange(parsed_, {});
    if (input_.capacity() > kInputBytesMax / 2) input_.shrink_to_fit();
    count();
    if (held_.responses > kResponseBytesHeldMax) {
      REACHED(net_http1_answers_full);
      return refuse(503);
    }
    answering_ = true;
    asked_ = true;
    patience_ = kNever;
    keep_alive_ = asked.keep_alive;
    is_head_ = asked.request.method == "HEAD";
    is_1_1_ = asked.is_1_1;
    if (const std::optional<HttpResponse> refused = guard_.refusal(asked.request)) return answer(*refused);
    exchange_.begin(service_, asked.request, *this);
  }

  // This function and the next return true once `parsed_` holds a complete request.
  bool take_request() {
    const Http1Next next = parse_http1(input_, parsed_);
    if (next == Http1Next::kMore) {
      if (wanted_ == 0 && parsed_.bytes > 0) ask_for_body();
      wanted_ = parsed_.bytes;
      return false;
    }
    if (!is_good(next)) return false;
    wanted_ = 0;
    input_.erase(0, parsed_.bytes);
    if (next == Http1Next::kRequest) return true;
    chunks_.emplace();
    if (input_.empty()) ask_for_body();
    return take_chunks();
  }
  bool take_chunks() {
    const Http1Next next = chunks_->take(input_, parsed_.request.body);
    count();
    return next != Http1Next::kMore && is_good(next);
  }

  void ask_for_body() {
    if (!parsed_.expects_continue) return;
    output_.append(kHttp1Continue);
    host_.touch();
  }

  bool is_good(Http1Next next) {
    if (next == Http1Next::kBad) refuse(400);
    if (next == Http1Next::kTooLarge) refuse(413);
    return !over_;
  }

  // ---- HttpAnswer ----

  void answer(const HttpResponse& response) override {
    if (over_) return;
    format_http1(response, keeps_alive(), is_head_, output_);
    answered();
  }
  void begin(const HttpResponse& head) override {
    if (over_) return;
    if (!is_1_1_) keep_alive_ = false;
    format_http1_head(head, keeps_alive(), is_1_1_, output_);
    host_.touch();
  }
  void send(std::string_view piece) override {
    if (over_ || is_head_) return;
    if (is_1_1_) {
      format_http1_chunk(piece, output_);
    } else {
      output_.append(piece);
    }
    count();
    if (queued_bytes() > kHttpDrainedBytes) above_ = true;
    host_.touch();
  }
  void finish() override {
    if (over_) return;
    if (is_1_1_ && !is_head_) output_.append(kHttp1LastChunk);
    answered();
  }

  [[nodiscard]] bool keeps_alive() const { return keep_alive_ && !draining_; }

  void answered() {
    over_ = !keeps_alive();
    answering_ = false;
    if (exchange_.is_open()) exchange_.end();
    patience_ = loop_.now() + kIdlePatience;
    count();
    host_.touch();
    // Serve pipelined requests in a later turn, so that immediate responses do not recurse.
    if (!over_ && !input_.empty()) {
      loop_.post([at = std::weak_ptr(alive_)] {
        const std::shared_ptr<Http1Server*> self = at.lock();
        if (self && !(*self)->answering_ && !(*self)->over_) (*self)->serve();
      });
    }
  }

  ProtocolHost& host_;
  Loop& loop_;
  Service& service_;
  const PageGuard& guard_;
  HeldBytes& held_;
  const std::shared_ptr<Http1Server*> alive_ = std::make_shared<Http1Server*>(this);
  std::string input_;
  size_t wanted_ = 0;  // the input size at which parsing is tried again
  std::string output_;
  size_t sent_ = 0;  // the bytes of output_ that were already sent
  size_t counted_input_ = 0;
  size_t counted_output_ = 0;
  Http1Request parsed_;                // the request whose body is being received
  std::optional<ChunkedBody> chunks_;  // set while a chunked body is being received
  HttpExchange exchange_;              // the request that is being answered
  Instant patience_;
  bool answering_ = false;
  bool asked_ = false;  // At least one complete request has arrived.
  bool keep_alive_ = false;
  bool is_head_ = false;
  bool is_1_1_ = false;
  bool above_ = false;  // queued bytes were above kHttpDrainedBytes since on_drained() was called
  bool draining_ = false;
  bool over_ = false;
};

}  // namespace

std::unique_ptr<Protocol> make_http1_protocol(ProtocolHost& host, const ProtocolWorld& world) {
  return std::make_unique<Http1Server>(host, world);
}

}  // namespace conclave::net
