// Server listens on one address, either with or without TLS, and speaks HTTP/2 and HTTP/1.1. It detects the protocol by
// ALPN or from the first bytes. gRPC calls use HTTP/2; plain requests (JSON, /health, /metrics) may use either. The
// server handles framing only and knows no methods. It runs on the loop's thread, and sends each turn's output at the
// end of that turn.
//
// A connection ends with its client's certificate, in the same way as when the server stops.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/error.h"
#include "base/time.h"
#include "net/grpc/grpc.h"
#include "net/grpc/status_reason.h"
#include "net/loop/loop.h"
#include "net/port_counts.h"
#include "net/tls/client_certificates.h"
#include "net/tls/tls.h"

namespace conclave::net {

class AnswerShare;

// What a request's connection says about its sender. The string views are valid for the duration of the call.
struct ClientIdentity {
  // The connection came through ServerOptions::socket_path, from root or from the server's own user.
  bool is_local = false;
  CertificateKind certificate = CertificateKind::kNone;
  // The user that the verified certificate names, if any (CertificateNames).
  std::string_view certificate_name;
  std::string_view why_no_name;
  // True if the certificate is a peer certificate of a cluster member.
  bool is_member = false;
  // The request says that a proxy has passed it on, so the other fields describe that proxy and not the caller.
  bool is_forwarded = false;

  [[nodiscard]] ClientIdentity of_request(bool has_forwarding_header) const {
    ClientIdentity identity = *this;
    identity.is_forwarded = has_forwarding_header;
    return identity;
  }
};

// `name` must be in lower case. The header counts even if its value is empty.
[[nodiscard]] inline bool is_forwarding_header(std::string_view name) {
  return name == "forwarded" || name == "x-forwarded-for";
}

// The handler's interface to one gRPC call. It is valid until finish() is called or on_cancel() returns.
class ServerCall {
 public:
  virtual ~ServerCall() = default;
  [[nodiscard]] virtual std::string_view path() const = 0;  // for example "/etcdserverpb.KV/Put"
  // Returns the value of a request header, or an empty string. `name` must be in lower case.
  [[nodiscard]] virtual std::string_view header(std::string_view name) const = 0;
  // Returns the deadline from grpc-timeout, or kNever. The server cancels the call when it passes.
  [[nodiscard]] virtual Instant deadline() const = 0;
  // Queues one serialised message.
  virtual void send(std::string message) = 0;
  // Begins a message of `bytes` bytes, which send_part() then queues piece by piece, so that it is never in memory as a
  // whole. If the call ends before the last piece, the client sees no part of the message. By default the pieces are
  // collected for send().
  virtual void begin_message(size_t bytes) { message_bytes_missing_ = bytes; }
  virtual void send_part(std::string part) {
    message_bytes_missing_ -= part.size();
    collected_parts_.append(part);
    if (message_bytes_missing_ == 0) send(std::exchange(collected_parts_, {}));
  }
  // Returns the memory that a message of this size takes if it must be complete before it can leave, or else zero.
  [[nodiscard]] virtual size_t bytes_to_collect(size_t /*message_bytes*/) const { return 0; }
  // Returns the size above which a message cannot be sent.
  [[nodiscard]] virtual size_t message_bytes_max() const { return SIZE_MAX; }
  // Returns the connection's part of the budget (answer_budget.h), or null if the call has no connection.
  [[nodiscard]] virtual AnswerShare* answer_share() const { return nullptr; }
  // Returns false while the call takes no output, whatever the budget has. on_drained() or on_cancel() follows.
  [[nodiscard]] virtual bool has_room() { return true; }
  // Ends the call, which must not be used afterwards. The handler is destroyed later.
  virtual void finish(const GrpcStatus& status) = 0;
  // Returns the number of bytes waiting to be sent. A streaming handler should pause at a limit of its own and resume
  // in on_drained().
  [[nodiscard]] virtual size_t queued_bytes() const = 0;
  // Returns the client's address as "HOST:PORT", or an empty string if it is unknown.
  [[nodiscard]] virtual std::string client() const { return {}; }
  [[nodiscard]] virtual ClientIdentity identity() const { return {}; }

 protected:
  size_t message_bytes_missing_ = 0;  // of the message that begin_message() announced

 private:
  std::string collected_parts_;
};

// Removes the reason unless the caller is our own client. etcd's errors have no details, and its clients may compare
// whole statuses.
[[nodiscard]] inline GrpcStatus as_etcd_error(const ServerCall& call, GrpcStatus status) {
  if (call.header(kFailFastHeader) != "true") status.reason.clear();
  return status;
}

// Handles one gRPC call. Service::open() creates it, and the server destroys it after finish() or on_cancel().
class CallHandler {
 public:
  virtual ~CallHandler() = default;
  // Receives one complete message. The view is valid only during this call.
  virtual void on_message(ByteView message) = 0;
  // Called when the client has finished sending.
  virtual void on_half_close() = 0;
  // Called when the client cancels, the deadline passes or the connection closes. The ServerCall must not be used
  // afterwards.
  virtual void on_cancel() = 0;
  // Called when queued_bytes() drops back below 64 KiB, or has_room() has become true.
  virtual void on_drained() {}
  // Returns false while a large first message had better stay with the client (http2/upload_queue.h).
  [[nodiscard]] virtual bool wants_upload() { return true; }
  // Returns the caller's namespace, or zero if it is not known before the request.
  [[nodiscard]] virtual uint64_t namespace_of_caller() { return 0; }
};

// A plain HTTP request, meaning any request that is not a gRPC call.
struct HttpRequest {
  std::string method;
  std::string target;  // path and query as sent
  std::string body;
  std::vector<std::pair<std::string, std::string>> fields;  // names in lower case, in the order sent
  std::string authority;                                    // the requested HOST or HOST:PORT; may be empty
};
struct HttpResponse {
  int status = 200;
  std::string content_type = "text/plain; charset=utf-8";
  std::string body;
  // Sent as Retry-After, rounded up to whole seconds. Zero omits the header.
  Duration retry_after{};
  std::string allow;  // the Allow header of a 405 response
  // Further headers, with names in lower case. A streamed response cannot have any.
  std::vector<std::pair<std::string, std::string>> fields;
};

// Writes a delayed or streamed response to a plain request. It is valid until answer() or finish() is called, or
// on_cancel() returns.
class HttpResponder {
 public:
  virtual ~HttpResponder() = default;
  // Sends the complete response.
  virtual void answer(const HttpResponse& response) = 0;
  // Sends the headers of a streamed response. Follow with any number of send() calls, and then finish().
  virtual void begin(const HttpResponse& head) = 0;
  virtual void send(std::string_view piece) = 0;
  virtual void finish() = 0;
  // These behave like the functions of the same names in ServerCall.
  [[nodiscard]] virtual AnswerShare* answer_share() const { return nullptr; }
  [[nodiscard]] virtual size_t queued_bytes() const = 0;
  [[nodiscard]] virtual std::string client() const { return {}; }
  [[nodiscard]] virtual ClientIdentity identity() const { return {}; }
};

// Receives the events of a delayed or streamed response. The server destroys it after the response ends or is
// cancelled.
class HttpHandler {
 public:
  virtual ~HttpHandler() = default;
  // The connection is gone. HttpResponder must not be used afterwards.
  virtual void on_cancel() = 0;
  // Called when queued_bytes() drops back below 64 KiB.
  virtual void on_drained() {}
};

class Service {
 public:
  virtual ~Service() = default;
  // Returns null for an unknown method, and the server then responds with UNIMPLEMENTED.
  [[nodiscard]] virtual std::unique_ptr<CallHandler> open(ServerCall& call) = 0;
  // Called first for each plain request. If it returns null, the request goes to on_http().
  [[nodiscard]] virtual std::unique_ptr<HttpHandler> open_http(const HttpRequest& /*request*/,
                                                               HttpResponder& /*answer*/) {
    return nullptr;
  }
  // Handles a plain request by calling `answer` once, now or later, on the loop's thread. The call is ignored if the
  // connection has closed.
  virtual void on_http(const HttpRequest& request, std::function<void(HttpResponse)> answer) = 0;
  // Returns how many bytes of large gRPC requests the service wants now. Further ones wait (http2/upload_queue.h).
  [[nodiscard]] virtual size_t upload_room() { return SIZE_MAX; }
  // Returns how many bytes of answers the service has memory for (answer_budget.h).
  [[nodiscard]] virtual size_t answer_room() { return SIZE_MAX; }
};

// The time that a connection's calls get to finish, once the server stops or the client's certificate has expired.
inline constexpr Duration kDrainTimeout = std::chrono::seconds(2);

// HTTP/2 keep-alive settings, with etcd's defaults.
struct KeepAlive {
  // The server pings a connection with open streams after this much silence. Zero disables pings.
  Duration interval = std::chrono::hours(2);
  // The server closes the connection if it stays silent for this long after a ping.
  Duration timeout = std::chrono::seconds(20);
  // The minimum interval between a client's pings (ping_strikes.h).
  Duration min_client_ping_interval = std::chrono::seconds(5);
};

struct ServerOptions {
  std::string address = "127.0.0.1";  // a host name or IP address
  uint16_t port = 0;                  // 0 selects a free port
  // If set, the server listens on a Unix socket of mode 0600 at this path instead, and removes it when it stops
  // listening. Only root and the server's own user may connect; ServerCall::client() calls them "local".
  std::string socket_path;
  // Returns whether a cluster member has this name. It is called once per connection, to recognize peer certificates by
  // their DNS name. May be null.
  std::function<bool(std::string_view name)> is_member_name;
  // At this limit, a new connection evicts the longest-silent connection that never sent a request, or else an idle
  // one. If all are busy, the new connection is closed.
  size_t connections_max = 10'000;
  KeepAlive keep_alive;
  uint32_t streams_per_connection_max = 10'000;
  // The host names that browsers may use, in addition to IP addresses and "localhost" (origin_guard.h).
  std::vector<std::string> browser_hosts;
  // If set, TLS is required, and plaintext clients get an error message. The context must have TlsRole::kServer.
  std::shared_ptr<const TlsContext> tls;
  // The limit on unfinished TLS handshakes. Beyond it the oldest is closed, so stalled handshakes cannot lock clients
  // out.
  size_t handshakes_max = 1'000;
  // The time allowed for the TLS handshake and for the first bytes that identify the protocol.
  Duration handshake_timeout = std::chrono::seconds(10);
  // Called when a TLS handshake fails, or only one side uses TLS. May be null.
  OnTlsRefused on_tls_refused;
  // May be null. Otherwise it must outlive the server.
  ClientCertificates* client_certificates = nullptr;
};

// Returns the ALPN protocols that a server offers, in order of preference.
[[nodiscard]] inline std::vector<std::string> server_protocols() {
  return {"h2", "http/1.1"};
}

struct TlsCounts {
  uint64_t handshakes = 0;  // completed handshakes
  uint64_t failures = 0;    // failed handshakes, whatever the cause and the side
  uint64_t evictions = 0;   // the failures that were caused by handshakes_max
};

class Server {
 public:
  // Binds the port and listens. Calls are served once the loop runs.
  [[nodiscard]] static Result<std::unique_ptr<Server>> listen(Loop& loop, Service& service,
                                                              const ServerOptions& options);
  virtual ~Server() = default;
  [[nodiscard]] virtual uint16_t port() const = 0;
  // Sends the queued output of all connections. The owner calls this last in each turn.
  virtual void flush() = 0;
  // Stops accepting connections and sends GOAWAY. Calls in flight may finish.
  virtual void drain() = 0;
  // Does the same to the connections that have made a request, but goes on accepting new ones.
  virtual void ask_clients_to_reconnect() = 0;
  // Call this after drain(). It cancels the remaining calls, and closes each connection when its client does, or after
  // a second. Unlike destroying the server, this lets sent responses arrive.
  virtual void hang_up() = 0;
  [[nodiscard]] virtual size_t connections() const = 0;
  // Returns the number of response bytes not yet written to a socket.
  [[nodiscard]] virtual size_t queued_bytes() const = 0;
  // The timeouts in the result cover late first bytes, late headers, idle HTTP/1.1 connections, unanswered pings and
  // unread answers.
  [[nodiscard]] virtual PortCounts port_counts() const = 0;
  // Replaces the TLS context for new connections. The server must have been started with TLS.
  virtual void set_tls(std::shared_ptr<const TlsContext> tls) = 0;
  [[nodiscard]] virtual TlsCounts tls_counts() const = 0;
};

}  // namespace conclave::net
