// DecidedCall handles a call whose result is known before its request arrives.
#pragma once

#include <string>
#include <utility>

#include "net/server.h"

namespace conclave::server {

class DecidedCall final : public net::CallHandler {
 public:
  // `response` is sent only if the status is OK.
  DecidedCall(net::ServerCall& call, net::GrpcStatus status, std::string response = {})
      : call_(call), status_(std::move(status)), response_(std::move(response)) {}
  // End at the first message, because a streaming client may never half-close.
  void on_message(ByteView) override { on_half_close(); }
  void on_half_close() override {
    if (status_.ok()) call_.send(std::move(response_));
    call_.finish(status_);
  }
  void on_cancel() override {}

 private:
  net::ServerCall& call_;
  net::GrpcStatus status_;
  std::string response_;
};

}  // namespace conclave::server
