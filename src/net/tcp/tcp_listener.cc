#include "net/tcp/tcp_listener.h"

#include <unistd.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "net/tcp/address.h"
#include "net/tcp/unix_socket.h"

namespace conclave::net {
namespace {

using asio::ip::tcp;

constexpr Duration kAcceptPause = std::chrono::milliseconds(100);

// Resolves the host's addresses synchronously.
Result<std::vector<tcp::endpoint>> resolve_host(Loop& loop, const std::string& host, uint16_t port) {
  asio::error_code error;
  tcp::resolver resolver(loop.context());
  const auto found =
      resolver.resolve(host, std::to_string(port), tcp::resolver::passive | tcp::resolver::numeric_service, error);
  std::vector<tcp::endpoint> endpoints;
  for (const auto& entry : found) {
    if (std::ranges::find(endpoints, entry.endpoint()) == endpoints.end()) endpoints.push_back(entry.endpoint());
  }
  if (!error && !endpoints.empty()) return endpoints;
  return fail(ErrorCode::kNotFound, "cannot listen on {}: {}", host,
              error ? error.message() : "the name has no address");
}

asio::error_code bind(tcp::acceptor& acceptor, const tcp::endpoint& endpoint) {
  asio::error_code error;
  acceptor.open(endpoint.protocol(), error);
  if (!error) acceptor.set_option(tcp::acceptor::reuse_address(true), error);
  if (!error) acceptor.bind(endpoint, error);
  return error;
}

// Calls `open` for each address of the host. Addresses that are not local, such as ::1 without IPv6, are skipped as
// long as one address works.
Status open_each(Loop& loop, const std::string& host, uint16_t port,
                 const std::function<asio::error_code(const tcp::endpoint&)>& open) {
  ASSIGN_OR_RETURN(const std::vector<tcp::endpoint> endpoints, resolve_host(loop, host, port));
  asio::error_code absent;
  size_t opened = 0;
  for (const tcp::endpoint& endpoint : endpoints) {
    const asio::error_code error = open(endpoint);
    if (!error) {
      ++opened;
    } else if (error == asio::error::address_family_not_supported || error == std::errc::address_not_available) {
      absent = error;
    } else {
      return fail(ErrorCode::kIo, "cannot listen on {}: {}", Address{.host = host, .port = port}.text(),
                  error.message());
    }
  }
  if (opened > 0) return {};
  return fail(ErrorCode::kIo, "cannot listen on {}: {}", Address{.host = host, .port = port}.text(), absent.message());
}

class Acceptor : public std::enable_shared_from_this<Acceptor> {
 public:
  Acceptor(Loop& loop, TcpListener::OnAccept on_accept)
      : loop_(loop), acceptor_(loop.context()), on_accept_(std::move(on_accept)) {}

  asio::error_code open(const tcp::endpoint& endpoint) {
    asio::error_code error = bind(acceptor_, endpoint);
    if (!error) acceptor_.listen(asio::socket_base::max_listen_connections, error);
    if (!error) acceptor_.non_blocking(true, error);
    if (error) return error;
    port_ = acceptor_.local_endpoint(error).port();
    accept_next();
    return {};
  }

  Status open_unix_socket(const std::string& path) {
    ASSIGN_OR_RETURN(const int socket, listen_unix(path));
    path_ = path;
    asio::error_code error;
    // Asio never needs this socket's address, so its TCP acceptor also works for a Unix socket.
    acceptor_.assign(tcp::v4(), socket, error);
    if (error) ::close(socket);
    if (!error) acceptor_.non_blocking(true, error);
    if (error) {
      close();
      return fail(ErrorCode::kIo, "cannot listen on {}: {}", path, error.message());
    }
    accept_next();
    return {};
  }

  void close() {
    // Unlink the file before closing, because afterwards it might belong to a new server.
    if (!path_.empty()) (void)::unlink(path_.c_str());
    asio::error_code ignored;
    acceptor_.close(ignored);
    loop_.cancel(pause_timer_);
  }
  [[nodiscard]] uint16_t port() const { return port_; }
  [[nodiscard]] uint64_t failures() const { return failures_; }

 private:
  void accept_next() {
    acceptor_.async_wait(tcp::acceptor::wait_read, [self = shared_from_this()](const asio::error_code& error) {
      self->loop_.enter_low_priority();
      if (!error) self->loop_.post_low_priority([self] { self->accept(); });
    });
  }

  // Accepts one connection, and further ones as time allows.
  void accept() {
    if (!acceptor_.is_open()) return;
    asio::error_code error;
    tcp::socket socket(loop_.context());
    acceptor_.accept(socket, error);
    if (error == asio::error::would_block || error == asio::error::try_again) return accept_next();
    if (error && error != asio::error::connection_aborted) {
      // Descriptors or memory have run out. Pause instead of spinning, and leave the connections in the backlog.
      ++failures_;
      pause_timer_ = loop_.call_at(loop_.now() + kAcceptPause, [this] {
        pause_timer_ = 0;
        accept_next();
      });
      return;
    }
    if (!error && path_.empty()) {
      on_accept_(wrap_accepted(loop_, std::move(socket)));
    } else if (!error && is_from_owner_or_root(socket.native_handle())) {
      on_accept_(wrap_accepted_unix(loop_, std::move(socket)));
    }
    loop_.post_low_priority([self = shared_from_this()] { self->accept(); });
  }

  Loop& loop_;
  tcp::acceptor acceptor_;
  TcpListener::OnAccept on_accept_;
  std::string path_;  // empty unless it is a Unix socket
  TimerId pause_timer_ = 0;
  uint64_t failures_ = 0;
  uint16_t port_ = 0;
};

class Listener final : public TcpListener {
 public:
  explicit Listener(std::vector<std::shared_ptr<Acceptor>> acceptors) : acceptors_(std::move(acceptors)) {}
  ~Listener() override {
    for (const auto& acceptor : acceptors_) acceptor->close();
  }
  Listener(const Listener&) = delete;
  Listener& operator=(const Listener&) = delete;
  [[nodiscard]] uint16_t port() const override { return acceptors_.front()->port(); }
  [[nodiscard]] uint64_t failures() const override {
    uint64_t failures = 0;
    for (const auto& acceptor : acceptors_) failures += acceptor->failures();
    return failures;
  }

 private:
  std::vector<std::shared_ptr<Acceptor>> acceptors_;  // one for each address of the host; never empty
};

class BoundPortReservation final : public PortReservation {
 public:
  BoundPortReservation(std::vector<tcp::acceptor> sockets, bool is_loopback)
      : sockets_(std::move(sockets)), is_loopback_(is_loopback) {}
  [[nodiscard]] bool is_loopback() const override { return is_loopback_; }

 private:
  std::vector<tcp::acceptor> sockets_;
  const bool is_loopback_;
};

}  // namespace

Result<std::unique_ptr<TcpListener>> TcpListener::listen(Loop& loop, const std::string& address, uint16_t port,
                                                         OnAccept on_accept) {
  std::vector<std::shared_ptr<Acceptor>> acceptors;
  RETURN_IF_ERROR(open_each(loop, address, port, [&](tcp::endpoint endpoint) {
    // With port 0, all addresses use the port that the first one was given.
    if (port == 0 && !acceptors.empty()) endpoint.port(acceptors.front()->port());
    auto acceptor = std::make_shared<Acceptor>(loop, on_accept);
    const asio::error_code error = acceptor->open(endpoint);
    if (!error) acceptors.push_back(std::move(acceptor));
    return error;
  }));
  return std::make_unique<Listener>(std::move(acceptors));
}

Result<std::unique_ptr<TcpListener>> TcpListener::listen_on_unix_socket(Loop& loop, const std::string& path,
                                                                        OnAccept on_accept) {
  const auto acceptor = std::make_shared<Acceptor>(loop, std::move(on_accept));
  RETURN_IF_ERROR(acceptor->open_unix_socket(path));
  return std::make_unique<Listener>(std::vector{acceptor});
}

Result<std::unique_ptr<PortReservation>> PortReservation::take(Loop& loop, const std::string& address, uint16_t port) {
  std::vector<tcp::acceptor> sockets;
  bool is_loopback = true;
  RETURN_IF_ERROR(open_each(loop, address, port, [&](const tcp::endpoint& endpoint) {
    tcp::acceptor socket(loop.context());
    const asio::error_code error = bind(socket, endpoint);
    if (!error) {
      is_loopback = is_loopback && endpoint.address().is_loopback();
      sockets.push_back(std::move(socket));
    }
    return error;
  }));
  return std::make_unique<BoundPortReservation>(std::move(sockets), is_loopback);
}

}  // namespace conclave::net
