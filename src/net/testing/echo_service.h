// An echo service for tests, which counts the events it receives.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/answer_budget.h"
#include "net/server.h"

namespace conclave::net {

struct EchoCounts {
  size_t opened = 0;
  size_t half_closed = 0;
  size_t cancelled = 0;
  size_t destroyed = 0;
  size_t drained = 0;
  size_t queued_bytes_max = 0;  // the largest queued_bytes() seen after a send
};

// The methods are:
// - Unary echoes the message, and Stream echoes each message with backpressure.
// - Flood sends one MiB for each byte of the message.
// - Huge sends 65 MiB at once.
// - FourParts announces four bytes, and sends each byte of the message as a part. It fails if there are too few.
// - Never does not respond. Nor does Join, which puts its connection into a team.
// - Refuse fails with status 9, and Reason does so with a reason.
// - Busy echoes any message and then fails with status 8 and a retry hint.
// - Header returns the value of x-test.
class EchoHandler final : public CallHandler {
 public:
  EchoHandler(ServerCall& call, EchoCounts& counts) : call_(call), counts_(counts), path_(call.path()) {
    ++counts_.opened;
  }
  EchoHandler(const EchoHandler&) = delete;
  EchoHandler& operator=(const EchoHandler&) = delete;
  ~EchoHandler() override { ++counts_.destroyed; }

  void on_message(ByteView message) override {
    if (path_ == "/test.Echo/Stream") {
      pending_responses_.emplace_back(message);
    } else if (path_ == "/test.Echo/Flood") {
      for (size_t i = 0; i < message.size() * 16; ++i) pending_responses_.emplace_back(size_t{64} << 10, 'f');
    } else {
      last_message_ = message;
      return;
    }
    send_pending();
  }
  void on_half_close() override {
    ++counts_.half_closed;
    half_closed_ = true;
    if (path_ == "/test.Echo/Unary") {
      call_.send(std::move(last_message_));
      call_.finish({});
    } else if (path_ == "/test.Echo/Huge") {
      call_.send(std::string(size_t{65} << 20, 'h'));
      call_.finish({});
    } else if (path_ == "/test.Echo/FourParts") {
      call_.begin_message(4);
      for (const char byte : last_message_) call_.send_part(std::string(1, byte));
      call_.finish({.code = last_message_.size() == 4 ? grpc_code::kOk : grpc_code::kUnavailable});
    } else if (path_ == "/test.Echo/Refuse") {
      call_.finish({.code = grpc_code::kFailedPrecondition, .message = "etcdserver: not today, 100 % sure\n"});
    } else if (path_ == "/test.Echo/Reason") {
      call_.finish(
          {.code = grpc_code::kFailedPrecondition, .message = "NOT_TODAY: ask tomorrow", .reason = "NOT_TODAY"});
    } else if (path_ == "/test.Echo/Busy") {
      if (!last_message_.empty()) call_.send(std::move(last_message_));
      call_.finish({.code = grpc_code::kResourceExhausted,
                    .message = "too many requests",
                    .retry_after = std::chrono::milliseconds(130)});
    } else if (path_ == "/test.Echo/Header") {
      call_.send(std::string(call_.header("x-test")));
      call_.finish({});
    } else if (path_ == "/test.Echo/Join") {
      call_.answer_share()->join(1);
    } else if (path_ != "/test.Echo/Never") {
      send_pending();
    }
  }
  void on_cancel() override { ++counts_.cancelled; }
  void on_drained() override {
    ++counts_.drained;
    send_pending();
  }

 private:
  void send_pending() {
    while (next_response_index_ < pending_responses_.size() && call_.queued_bytes() < (size_t{128} << 10)) {
      call_.send(std::move(pending_responses_[next_response_index_++]));
      counts_.queued_bytes_max = std::max(counts_.queued_bytes_max, call_.queued_bytes());
    }
    if (half_closed_ && next_response_index_ == pending_responses_.size()) call_.finish({});
  }

  ServerCall& call_;
  EchoCounts& counts_;
  const std::string path_;
  std::string last_message_;
  std::vector<std::string> pending_responses_;
  size_t next_response_index_ = 0;
  bool half_closed_ = false;
};

class StreamedResponseHandler final : public HttpHandler {
 public:
  explicit StreamedResponseHandler(EchoCounts& counts) : counts_(counts) {}
  StreamedResponseHandler(const StreamedResponseHandler&) = delete;
  StreamedResponseHandler& operator=(const StreamedResponseHandler&) = delete;
  ~StreamedResponseHandler() override { ++counts_.destroyed; }
  void on_cancel() override { ++counts_.cancelled; }
  void on_drained() override { ++counts_.drained; }

 private:
  EchoCounts& counts_;
};

class EchoService final : public Service {
 public:
  std::unique_ptr<CallHandler> open(ServerCall& call) override {
    if (!call.path().starts_with("/test.Echo/")) return nullptr;
    return std::make_unique<EchoHandler>(call, counts);
  }
  std::unique_ptr<HttpHandler> open_http(const HttpRequest& request, HttpResponder& answer) override {
    if (request.target != "/pieces") return nullptr;
    pieces = &answer;
    return std::make_unique<StreamedResponseHandler>(counts);
  }
  void on_http(const HttpRequest& request, std::function<void(HttpResponse)> answer) override {
    ++http_requests;
    if (request.target == "/later") {
      later = std::move(answer);
    } else {
      answer({.body = request.method + " " + request.target + " " + request.body});
    }
  }
  size_t upload_room() override { return room; }
  size_t answer_room() override { return room_for_answers; }
  size_t room_for_answers = SIZE_MAX;

  EchoCounts counts;
  size_t room = SIZE_MAX;
  size_t http_requests = 0;
  std::function<void(HttpResponse)> later;
  HttpResponder* pieces = nullptr;  // the response of the last request for /pieces
};

}  // namespace conclave::net
