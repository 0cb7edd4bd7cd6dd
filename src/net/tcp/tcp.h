// Non-blocking TCP sockets for the rest of this folder; tls_socket.h adds TLS. They read on request, write as much as
// the kernel accepts and have no queue of their own. They are used on the loop's thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/error.h"
#include "base/time.h"
#include "net/loop/loop.h"

namespace conclave::net {

enum class CloseReason : uint8_t {
  kClosed,        // the peer closed the connection cleanly
  kReset,         // the connection was reset or timed out
  kRefused,       // nobody listens there
  kNameNotFound,  // the host name did not resolve
  kUnreachable,   // there is no route or no response
  kForbidden,     // the permissions of a Unix socket, or of its directory, keep this user out
  kTls            // TLS failed; TcpSocket::tls() says why
};
[[nodiscard]] std::string_view to_string(CloseReason end);

class TlsSession;

class TcpEvents {
 public:
  virtual ~TcpEvents() = default;
  // Called when connect() has succeeded. With TLS it is called after the handshake, also for accepted sockets.
  virtual void on_connected() {}
  // The view is valid only during this call.
  virtual void on_bytes(ByteView bytes) = 0;
  // Called when the socket can accept more after a partial write().
  virtual void on_writable() = 0;
  // Called once, as the last event, unless close() was called first.
  virtual void on_closed(CloseReason end) = 0;
};

// A socket may be destroyed from within its own callbacks. Its functions never invoke a callback directly.
class TcpSocket {
 public:
  // `host` is an IP address, a name or "unix:PATH". A name is resolved without blocking, and all its addresses are
  // tried (dialer.h). The caller must enforce a timeout.
  [[nodiscard]] static std::unique_ptr<TcpSocket> connect(Loop& loop, TcpEvents& events, const std::string& host,
                                                          uint16_t port);
  virtual ~TcpSocket() = default;
  // Returns whether connect() is still resolving the host name.
  [[nodiscard]] virtual bool is_resolving() const { return false; }

  // An accepted socket delivers no events until this is called.
  virtual void set_events(TcpEvents& events) = 0;
  // Makes reads run as low-priority work of the loop.
  virtual void set_low_priority(bool low_priority) = 0;
  // Requests one read of up to a few hundred KiB, as soon as data is available.
  virtual void read_next() = 0;
  // Gives the pieces to the kernel, in order, and returns how many bytes it took. If that is not all, on_writable()
  // follows.
  virtual size_t write(std::span<const ByteView> pieces) = 0;
  // Shuts down the sending side. The socket can still be read.
  virtual void shutdown_write() = 0;
  virtual void close() = 0;

  // Closes the connection if sent data stays unacknowledged for this long. The kernel's default is about 15 minutes.
  virtual void set_ack_timeout(Duration unacknowledged_max) = 0;
  // Limits how many unsent bytes the kernel accepts from write().
  virtual void set_unsent_max(uint32_t bytes) = 0;

  // Returns null for a plaintext socket.
  [[nodiscard]] virtual const TlsSession* tls() const { return nullptr; }
  // Returns the peer's "HOST:PORT", "local" for a Unix socket, or an empty string after a disconnect.
  [[nodiscard]] virtual std::string remote() const = 0;
};

class TcpListener {
 public:
  using OnAccept = std::function<void(std::unique_ptr<TcpSocket>)>;
  // Listens on every local address that `address` resolves to. Fails with kNotFound if it does not resolve, or with
  // kIo.
  [[nodiscard]] static Result<std::unique_ptr<TcpListener>> listen(Loop& loop, const std::string& address,
                                                                   uint16_t port, OnAccept on_accept);
  // Listens on a Unix socket (see ServerOptions::socket_path), whose port() is 0. Fails with kIo.
  [[nodiscard]] static Result<std::unique_ptr<TcpListener>> listen_on_unix_socket(Loop& loop, const std::string& path,
                                                                                  OnAccept on_accept);
  virtual ~TcpListener() = default;  // stops accepting connections
  [[nodiscard]] virtual uint16_t port() const = 0;
  // Returns how often accept() failed for lack of descriptors or memory. The connection stays in the backlog, and is
  // retried ten times a second.
  [[nodiscard]] virtual uint64_t failures() const = 0;
};

// Binds a port without listening, to detect a conflict early. Connections are still refused. listen() on the same
// address succeeds while the reservation exists.
class PortReservation {
 public:
  [[nodiscard]] static Result<std::unique_ptr<PortReservation>> take(Loop& loop, const std::string& address,
                                                                     uint16_t port);
  virtual ~PortReservation() = default;
  // Returns whether the port is bound only to loopback addresses.
  [[nodiscard]] virtual bool is_loopback() const = 0;
};

}  // namespace conclave::net
