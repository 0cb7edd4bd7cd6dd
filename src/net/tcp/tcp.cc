#include "net/tcp/tcp.h"

#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <utility>

#include <asio/ip/tcp.hpp>
#include <asio/post.hpp>

#include "net/tcp/address.h"
#include "net/tcp/dialer.h"
#include "net/tcp/tcp_listener.h"
#include "net/tcp/unix_socket.h"

namespace conclave::net {
namespace {

using asio::ip::tcp;

// This limit keeps a fast sender from starving other connections.
constexpr size_t kReadBytesPerTurn = size_t{256} << 10;
constexpr size_t kReadBytes = size_t{64} << 10;
constexpr size_t kPiecesPerWrite = 64;

// All sockets of a thread share one buffer, so idle connections hold none.
char* read_buffer() {
  thread_local const std::unique_ptr<char[]> buffer = std::make_unique_for_overwrite<char[]>(kReadBytes);
  return buffer.get();
}

template <class T>
void set_option(int socket, int level, int name, T value) {
  // Errors are ignored, because the socket also works without the option.
  (void)::setsockopt(socket, level, name, &value, sizeof(value));
}

class Socket : public std::enable_shared_from_this<Socket> {
 public:
  Socket(Loop& loop, tcp::socket socket) : loop_(loop), socket_(std::move(socket)) {}
  explicit Socket(Loop& loop) : loop_(loop), socket_(loop.context()) {}

  void set_events(TcpEvents* events) { events_ = events; }
  void set_low_priority(bool low_priority) { is_low_priority_ = low_priority; }

  void connect(const std::string& host, uint16_t port) {
    if (host.starts_with(kUnixPrefix)) return connect_unix_socket(host.substr(kUnixPrefix.size()));
    dialer_ =
        std::make_shared<Dialer>(loop_, [self = shared_from_this()](std::expected<tcp::socket, CloseReason> connected) {
          self->dialer_ = nullptr;
          if (!connected) return self->end(connected.error());
          self->socket_ = std::move(*connected);
          self->prepare();
          self->events_->on_connected();
        });
    dialer_->begin(host, port);
  }
  [[nodiscard]] bool is_resolving() const { return dialer_ != nullptr && dialer_->is_resolving(); }

  // Sets the options of a newly connected socket.
  void prepare() {
    asio::error_code ignored;
    socket_.non_blocking(true, ignored);
    const int native = socket_.native_handle();
    set_option(native, IPPROTO_TCP, TCP_NODELAY, 1);
    // An idle peer whose host died is noticed within a minute.
    set_option(native, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(native, IPPROTO_TCP, TCP_KEEPIDLE, 30);
    set_option(native, IPPROTO_TCP, TCP_KEEPINTVL, 10);
    set_option(native, IPPROTO_TCP, TCP_KEEPCNT, 3);
  }

  // Asio's TCP socket class also works for a Unix socket, because we use Asio only to wait on the descriptor.
  void prepare_unix_socket() {
    is_local_ = true;
    asio::error_code ignored;
    socket_.non_blocking(true, ignored);
  }

  void read_next() {
    if (is_read_pending_ || !socket_.is_open()) return;
    is_read_pending_ = true;
    socket_.async_wait(tcp::socket::wait_read, [self = shared_from_this()](const asio::error_code& error) {
      if (self->is_low_priority_ && !error) {
        self->loop_.enter_low_priority();
        self->loop_.post_low_priority([self] { self->read_now(); });
        return;
      }
      self->loop_.enter();
      if (error) {
        self->is_read_pending_ = false;
      } else {
        self->read_now();
      }
    });
  }

  size_t write(std::span<const ByteView> pieces) {
    size_t total = 0;
    while (!pieces.empty() && socket_.is_open()) {
      std::array<iovec, kPiecesPerWrite> vectors;
      const size_t count = std::min(pieces.size(), vectors.size());
      size_t wanted = 0;
      for (size_t i = 0; i < count; ++i) {
        vectors[i] = {.iov_base = const_cast<char*>(pieces[i].data()), .iov_len = pieces[i].size()};
        wanted += pieces[i].size();
      }
      const msghdr message{.msg_iov = vectors.data(), .msg_iovlen = count};
      const ssize_t taken = ::sendmsg(socket_.native_handle(), &message, MSG_NOSIGNAL);
      if (taken < 0 && errno == EINTR) continue;
      if (taken < 0) {
        if (errno == EAGAIN || errno == EWOULDBLOCK) {
          wait_writable();
        } else {
          end_later(CloseReason::kReset);
        }
        return total;
      }
      total += static_cast<size_t>(taken);
      if (static_cast<size_t>(taken) < wanted) {
        wait_writable();
        return total;
      }
      pieces = pieces.subspan(count);
    }
    return total;
  }

  void shutdown_write() {
    asio::error_code ignored;
    socket_.shutdown(tcp::socket::shutdown_send, ignored);
  }

  void close() {
    events_ = nullptr;
    asio::error_code ignored;
    socket_.close(ignored);
    if (const auto dial = std::exchange(dialer_, nullptr)) dial->cancel();
  }

  int native() { return socket_.is_open() ? socket_.native_handle() : -1; }
  [[nodiscard]] std::string remote() const {
    if (is_local_) return "local";
    asio::error_code error;
    const tcp::endpoint end = socket_.remote_endpoint(error);
    return error ? "" : Address{.host = end.address().to_string(), .port = end.port()}.text();
  }

 private:
  void connect_unix_socket(std::string path) {
    asio::post(loop_.context(), [self = shared_from_this(), path = std::move(path)] {
      self->loop_.enter();
      if (self->events_ == nullptr) return;
      const auto connected = connect_unix(path);
      if (!connected) return self->end(connected.error());
      asio::error_code error;
      self->socket_.assign(tcp::v4(), *connected, error);
      if (error) {
        ::close(*connected);
        return self->end(CloseReason::kUnreachable);
      }
      self->prepare_unix_socket();
      self->events_->on_connected();
    });
  }

  void read_now() {
    is_read_pending_ = false;
    read();
  }

  void read() {
    char* const buffer = read_buffer();
    size_t total = 0;
    while (events_ != nullptr && total < kReadBytesPerTurn) {
      const ssize_t got = ::recv(socket_.native_handle(), buffer, kReadBytes, 0);
      if (got < 0 && errno == EINTR) continue;
      if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) {
        if (total == 0) read_next();  // a spurious wake-up
        return;
      }
      if (got < 0) return end(CloseReason::kReset);
      if (got == 0) return end(CloseReason::kClosed);
      total += static_cast<size_t>(got);
      events_->on_bytes(ByteView(buffer, static_cast<size_t>(got)));
      if (static_cast<size_t>(got) < kReadBytes) return;  // A short read has drained the socket.
    }
  }

  void wait_writable() {
    if (awaits_writable_) return;
    awaits_writable_ = true;
    socket_.async_wait(tcp::socket::wait_write, [self = shared_from_this()](const asio::error_code& error) {
      self->loop_.enter();
      self->awaits_writable_ = false;
      if (!error && self->events_ != nullptr) self->events_->on_writable();
    });
  }

  void end(CloseReason how) {
    TcpEvents* const events = std::exchange(events_, nullptr);
    asio::error_code ignored;
    socket_.close(ignored);
    if (events != nullptr) events->on_closed(how);
  }

  void end_later(CloseReason how) {
    asio::post(loop_.context(), [self = shared_from_this(), how] {
      self->loop_.enter();
      self->end(how);
    });
  }

  Loop& loop_;
  tcp::socket socket_;
  std::shared_ptr<Dialer> dialer_;  // set while connecting
  TcpEvents* events_ = nullptr;     // null before set_events() and after close()
  bool is_local_ = false;
  bool is_low_priority_ = false;
  bool is_read_pending_ = false;
  bool awaits_writable_ = false;
};

// The user owns this handle, while pending completion handlers keep the socket itself alive.
class SocketHandle final : public TcpSocket {
 public:
  explicit SocketHandle(std::shared_ptr<Socket> socket) : socket_(std::move(socket)) {}
  ~SocketHandle() override { socket_->close(); }
  SocketHandle(const SocketHandle&) = delete;
  SocketHandle& operator=(const SocketHandle&) = delete;

  void set_events(TcpEvents& events) override { socket_->set_events(&events); }
  void set_low_priority(bool low_priority) override { socket_->set_low_priority(low_priority); }
  void read_next() override { socket_->read_next(); }
  size_t write(std::span<const ByteView> pieces) override { return socket_->write(pieces); }
  void shutdown_write() override { socket_->shutdown_write(); }
  void close() override { socket_->close(); }
  [[nodiscard]] bool is_resolving() const override { return socket_->is_resolving(); }
  [[nodiscard]] std::string remote() const override { return socket_->remote(); }
  void set_ack_timeout(Duration unacknowledged_max) override {
    set_option(socket_->native(), IPPROTO_TCP, TCP_USER_TIMEOUT,
               static_cast<unsigned>(to_milliseconds(unacknowledged_max)));
  }
  void set_unsent_max(uint32_t bytes) override { set_option(socket_->native(), IPPROTO_TCP, TCP_NOTSENT_LOWAT, bytes); }

 private:
  std::shared_ptr<Socket> socket_;
};

}  // namespace

std::string_view to_string(CloseReason end) {
  switch (end) {
    case CloseReason::kClosed:
      return "connection closed";
    case CloseReason::kReset:
      return "connection reset";
    case CloseReason::kRefused:
      return "connection refused";
    case CloseReason::kNameNotFound:
      return "host's name not known";
    case CloseReason::kUnreachable:
      return "host not reached";
    case CloseReason::kForbidden:
      return "no permission to use the socket";
    case CloseReason::kTls:
      return "TLS failed";
  }
  return "?";
}

std::unique_ptr<TcpSocket> TcpSocket::connect(Loop& loop, TcpEvents& events, const std::string& host, uint16_t port) {
  auto socket = std::make_shared<Socket>(loop);
  socket->set_events(&events);
  socket->connect(host, port);
  return std::make_unique<SocketHandle>(std::move(socket));
}

std::unique_ptr<TcpSocket> wrap_accepted(Loop& loop, tcp::socket accepted) {
  auto socket = std::make_shared<Socket>(loop, std::move(accepted));
  socket->prepare();
  return std::make_unique<SocketHandle>(std::move(socket));
}

std::unique_ptr<TcpSocket> wrap_accepted_unix(Loop& loop, tcp::socket accepted) {
  auto socket = std::make_shared<Socket>(loop, std::move(accepted));
  socket->prepare_unix_socket();
  return std::make_unique<SocketHandle>(std::move(socket));
}

}  // namespace conclave::net
