// RequestQueue serves the plain HTTP requests of one HTTP/2 connection, one per turn of the loop. A client that sends
// many requests at once therefore cannot starve other connections.
#pragma once

#include <cstdint>
#include <list>
#include <memory>

namespace conclave::net {

class Http2Server;

class RequestQueue {
 public:
  explicit RequestQueue(Http2Server& connection) : connection_(connection) {}
  RequestQueue(const RequestQueue&) = delete;
  RequestQueue& operator=(const RequestQueue&) = delete;

  // Calls Http2Stream::serve() in a later turn, unless the stream is closed before then.
  void push(int32_t stream);
  // Stops serving, because the connection has ended.
  void close() { alive_.reset(); }

 private:
  void schedule();
  void serve_next();

  Http2Server& connection_;
  std::list<int32_t> waiting_streams_;
  std::shared_ptr<RequestQueue*> alive_;  // Posted callbacks hold this weakly. It is allocated on first use.
};

}  // namespace conclave::net
