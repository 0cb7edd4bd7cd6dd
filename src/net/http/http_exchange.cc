#include "net/http/http_exchange.h"

#include <utility>

namespace conclave::net {

HttpResponse http_refusal(int status) {
  switch (status) {
    case 408:
      return {.status = status, .body = "the request took too long to come\n"};
    case 413:
      return {.status = status, .body = "the body is larger than 4 MiB\n"};
    case 415:
      return {.status = status, .body = "gRPC needs HTTP/2, but this request came over HTTP/1\n"};
    case 431:
      return {.status = status, .body = "the header fields are larger than 16 KiB\n"};
    case 503:
      return {.status = status, .body = "too many requests\n", .retry_after = kRetryAfter};
    default:
      return {.status = status, .body = "bad request\n"};
  }
}

std::string format_retry_after(const HttpResponse& response) {
  if (response.retry_after == Duration::zero()) return "";
  return std::to_string(std::chrono::ceil<std::chrono::seconds>(response.retry_after).count());
}

void HttpExchange::begin(Service& service, const HttpRequest& request, HttpResponder& answer) {
  const auto open = std::make_shared<HttpResponder*>(&answer);
  responder_ = open;
  std::unique_ptr<HttpHandler> handler = service.open_http(request, answer);
  if (*open == nullptr) {
    finished_handler_ = std::move(handler);  // The handler has already responded.
    return;
  }
  handler_ = std::move(handler);
  if (handler_) return;
  service.on_http(request, [open](const HttpResponse& response) {
    if (*open != nullptr) (*open)->answer(response);
  });
}

void HttpExchange::end() {
  *responder_ = nullptr;
  finished_handler_ = std::move(handler_);
}

void HttpExchange::cancel() {
  if (!is_open()) return;
  end();
  if (finished_handler_) finished_handler_->on_cancel();
}

}  // namespace conclave::net
