// A minimal HTTP/1.1 client that sends one request at a time and can stream the response. It connects on demand and
// runs on the event loop's thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "net/loop/loop.h"
#include "net/tcp/tcp.h"

namespace conclave::differential {

struct HttpReply {
  int status = 0;                             // zero if no valid response arrived
  std::map<std::string, std::string> fields;  // names in lower case
  std::string body;                           // the bytes received so far
  bool whole = false;
};

class HttpClient final : private net::TcpEvents {
 public:
  // Called for each piece of the response, and finally on completion or failure.
  using OnReply = std::function<void(HttpReply& reply)>;
  HttpClient(net::Loop& loop, uint16_t port) : loop_(loop), port_(port) {}
  HttpClient(const HttpClient&) = delete;
  HttpClient& operator=(const HttpClient&) = delete;
  ~HttpClient() override = default;

  void send(std::string_view method, std::string_view target, std::string_view body, OnReply on_reply);

 private:
  void on_connected() override;
  void on_bytes(ByteView bytes) override;
  void on_writable() override { write(); }
  void on_closed(net::CloseReason end) override;
  void write();
  void take();
  bool take_head();
  bool take_chunk();
  void fail();
  void finish();

  net::Loop& loop_;
  const uint16_t port_;
  std::unique_ptr<net::TcpSocket> socket_;
  bool connected_ = false;
  std::string output_;
  std::string input_;
  OnReply on_reply_;
  HttpReply reply_;
  bool headed_ = false;
  bool chunked_ = false;
  size_t left_ = 0;  // the remaining bytes of the body or the current chunk
};

}  // namespace conclave::differential
