// HttpExchange dispatches one plain request to the service, for both HTTP/1.1 and HTTP/2. It ensures that the request
// is answered or cancelled exactly once.
#pragma once

#include <memory>

#include "net/server.h"

namespace conclave::net {

// This is enough for a 1.5 MiB request after base64 encoding and JSON escaping.
inline constexpr size_t kHttpBodyBytesMax = size_t{4} << 20;
// The time allowed for receiving a whole request. With HTTP/1.1 it applies to the first request of a connection.
inline constexpr Duration kHttpRequestTimeout = std::chrono::seconds(10);
// The threshold for HttpHandler::on_drained().
inline constexpr size_t kHttpDrainThresholdBytes = size_t{64} << 10;

// Returns the server's own error response for status 400, 408, 413, 431 or 503.
[[nodiscard]] HttpResponse http_refusal(int status);
// Returns the value of the Retry-After header, or an empty string if there is none.
[[nodiscard]] std::string format_retry_after(const HttpResponse& response);

class HttpExchange {
 public:
  // The service may use `answer` immediately, and until end() or cancel() is called.
  void begin(Service& service, const HttpRequest& request, HttpResponder& answer);
  [[nodiscard]] bool is_open() const { return responder_ != nullptr && *responder_ != nullptr; }
  // Marks the request as answered.
  void end();
  // Cancels the request because the client has gone.
  void cancel();
  void on_drained() {
    if (handler_) handler_->on_drained();
  }
  // Destroys the finished handler. None of its functions may be running.
  void destroy_finished_handler() { finished_handler_.reset(); }

 private:
  // shared with the response callback; points to null once the exchange has ended
  std::shared_ptr<HttpResponder*> responder_;
  std::unique_ptr<HttpHandler> handler_;
  std::unique_ptr<HttpHandler> finished_handler_;
};

}  // namespace conclave::net
