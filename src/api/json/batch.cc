#include "api/json/batch.h"

#include <algorithm>
#include <deque>
#include <expected>
#include <iterator>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <google/protobuf/descriptor.h>

#include "api/common/status.h"
#include "api/json/json.h"
#include "base/assert.h"
#include "base/reasons.h"
#include "conclave/v1/session.pb.h"
#include "net/answer_budget.h"

namespace conclave::api {
namespace {

constexpr std::string_view kBatchContentType = "text/plain; charset=utf-8";

struct BatchLine {
  std::string_view route;
  std::string_view body;
};

// The error says what is wrong with the batch as a whole.
std::expected<std::vector<BatchLine>, std::string> parse_batch(std::string_view rest) {
  std::vector<BatchLine> lines;
  while (!rest.empty()) {
    const std::string_view line = rest.substr(0, rest.find('\n'));
    rest.remove_prefix(std::min(line.size() + 1, rest.size()));
    if (line.empty() || line == "\r") continue;
    if (lines.size() == kBatchCallsMax) return std::unexpected(fmt::format("it has over {} calls", kBatchCallsMax));
    const size_t space = line.find(' ');
    if (!line.starts_with('/') || space == std::string_view::npos) {
      return std::unexpected(fmt::format("call {} is not a route, a space and JSON, all on one line", lines.size()));
    }
    lines.push_back({.route = line.substr(0, space), .body = line.substr(space + 1)});
  }
  return lines;
}

net::HttpResponse invalid_request(std::string_view why) {
  return json_error(status_of(native_error(keyspace::GrpcCode::kInvalidArgument, reason::kInvalidRequest, why)));
}

class Batch final : public net::HttpHandler, public TimerTarget {
 public:
  Batch(Context& context, net::HttpResponder& answer) : context_(context), responder_(&answer) {}
  Batch(const Batch&) = delete;
  Batch& operator=(const Batch&) = delete;
  ~Batch() override { ASSERT(responder_ == nullptr); }

  void begin(net::Service& service, const net::HttpRequest& request, const std::vector<BatchLine>& lines) {
    const auto fields = std::make_shared<const HeaderFields>(request.fields);
    unanswered_ = lines.size();
    if (lines.empty()) return finish();
    for (const BatchLine& line : lines) {
      Part& part = parts_.emplace_back(*this, parts_.size());
      const Method* const method = json_method_of(line.route);
      if (method == nullptr) {
        part.answer({.status = 404, .body = R"({"message":"no such route"})"});
      } else if (method->descriptor()->server_streaming() || method->descriptor()->client_streaming()) {
        part.answer(invalid_request("a stream cannot be part of a batch"));
      } else {
        part.call = make_json_call(context_, service, fields, line.body, part, *method);
        if (part.has_ended) part.call.reset();
      }
    }
  }

  // ---- net::HttpHandler ----
  void on_cancel() override {
    responder_ = nullptr;
    context_.timers().stop(*this);
    // Cancelling one call may end another.
    for (Part& part : parts_) {
      if (!std::exchange(part.has_ended, true)) part.call->on_cancel();
    }
  }

  void on_drained() override {
    for (Part& part : parts_) {
      if (!part.has_ended) part.call->on_drained();
    }
  }

  // ---- TimerTarget ----
  // The small answers of one turn leave in one piece, which the client reads at once.
  void on_timer(Instant) override {
    has_timer_ = false;
    send_answers();
    // A call that has ended may still have what it built its answer from.
    for (Part& part : parts_) {
      if (part.has_ended) part.call.reset();
    }
  }

 private:
  // Stands in for the connection of one call.
  class Part final : public net::HttpResponder {
   public:
    Part(Batch& batch, size_t index) : batch_(batch), index_(index) {}

    void answer(const net::HttpResponse& response) override {
      has_ended = true;
      batch_.add_answer(index_, response);
    }
    void begin(const net::HttpResponse&) override { UNREACHABLE(); }
    void send(std::string_view) override { UNREACHABLE(); }
    void finish() override { UNREACHABLE(); }
    [[nodiscard]] size_t queued_bytes() const override {
      return batch_.responder_ == nullptr ? 0 : batch_.responder_->queued_bytes();
    }
    [[nodiscard]] net::AnswerShare* answer_share() const override {
      return batch_.responder_ == nullptr ? nullptr : batch_.responder_->answer_share();
    }
    [[nodiscard]] std::string client() const override {
      return batch_.responder_ == nullptr ? std::string() : batch_.responder_->client();
    }
    [[nodiscard]] net::ClientIdentity identity() const override {
      return batch_.responder_ == nullptr ? net::ClientIdentity() : batch_.responder_->identity();
    }

    std::unique_ptr<net::HttpHandler> call;
    bool has_ended = false;

   private:
    Batch& batch_;
    const size_t index_;
  };

  void add_answer(size_t index, const net::HttpResponse& response) {
    if (responder_ == nullptr) return;
    fmt::format_to(std::back_inserter(answers_), "{} {} ", index, response.status);
    answers_ += response.body;
    answers_ += '\n';
    if (--unanswered_ == 0) return finish();
    // The budget counts an answer once the connection has it.
    if (answers_.size() > net::kSmallAnswerBytesMax) send_answers();
    if (!std::exchange(has_timer_, true)) context_.timers().set(*this, context_.now());
  }

  void send_answers() {
    if (answers_.empty()) return;
    if (!std::exchange(has_begun_, true)) responder_->begin(stream_head(kBatchContentType));
    responder_->send(std::exchange(answers_, {}));
  }

  void finish() {
    context_.timers().stop(*this);
    net::HttpResponder& responder = *std::exchange(responder_, nullptr);
    if (!has_begun_) {
      return responder.answer({.content_type = std::string(kBatchContentType), .body = std::move(answers_)});
    }
    responder.send(std::exchange(answers_, {}));
    responder.finish();
  }

  Context& context_;
  net::HttpResponder* responder_;  // null once the response is complete or cancelled
  std::deque<Part> parts_;         // a deque, because each call points to its part
  size_t unanswered_ = 0;
  std::string answers_;  // the lines that have not been sent yet
  bool has_begun_ = false;
  bool has_timer_ = false;
};

}  // namespace

std::unique_ptr<net::HttpHandler> make_batch(Context& context, net::Service& service, const net::HttpRequest& request,
                                             net::HttpResponder& answer) {
  if (refuse_unless_post(request, answer)) return nullptr;
  const auto lines = parse_batch(request.body);
  if (!lines) {
    answer.answer(invalid_request("nothing of the batch was done, because " + lines.error()));
    return nullptr;
  }
  auto batch = std::make_unique<Batch>(context, answer);
  batch->begin(service, request, *lines);
  return batch;
}

}  // namespace conclave::api
