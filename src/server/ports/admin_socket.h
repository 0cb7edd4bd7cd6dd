// AdminSocket serves the client API on the Unix socket `admin` in the data directory. Its callers count as root, which
// restores access when root's password is lost. Only root and the server's own user can connect, and both could replace
// the server's files anyway. It is used on the loop's thread.
#pragma once

#include <memory>
#include <string>

#include "net/loop/loop.h"
#include "net/server.h"

namespace conclave::server {

class AdminSocket {
 public:
  // The directory must be locked. A failure is only logged, because a server must start on a full disk, and on a file
  // system that has no sockets.
  void open(net::Loop& loop, net::Service& service, const std::string& directory);

  // These forward to net::Server, and do nothing if the socket is not open. drain() and the destructor remove the
  // socket file.
  void flush() {
    if (server_) server_->flush();
  }
  void drain() {
    if (server_) server_->drain();
  }
  void hang_up() {
    if (server_) server_->hang_up();
  }
  [[nodiscard]] size_t connections() const { return server_ ? server_->connections() : 0; }

 private:
  std::unique_ptr<net::Server> server_;
};

}  // namespace conclave::server
