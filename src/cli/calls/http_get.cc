#include "cli/calls/http_get.h"

#include <netdb.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <array>
#include <cerrno>
#include <memory>
#include <system_error>
#include <utility>

#include "cli/framework/descriptor.h"

namespace conclave::cli {
namespace {

constexpr size_t kResponseBytesMax = size_t{16} << 20;

std::unexpected<Error> system_failure() {
  const bool is_timeout = errno == EAGAIN || errno == EINPROGRESS;
  return fail(ErrorCode::kIo, "{}", std::generic_category().message(is_timeout ? ETIMEDOUT : errno));
}

Result<Descriptor> connect_to_address(const sockaddr* address, socklen_t size, Duration timeout) {
  Descriptor connection(::socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const timeval limit{.tv_sec = std::chrono::ceil<std::chrono::seconds>(timeout).count()};
  ::setsockopt(connection.get(), SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));
  ::setsockopt(connection.get(), SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
  if (::connect(connection.get(), address, size) != 0) return system_failure();
  return connection;
}

Result<Descriptor> connect_to(const net::Endpoint& endpoint, Duration timeout) {
  if (constexpr std::string_view kLocal = "unix:"; endpoint.host.starts_with(kLocal)) {
    sockaddr_un address{.sun_family = AF_UNIX};
    endpoint.host.copy(&address.sun_path[0], sizeof(address.sun_path) - 1, kLocal.size());
    return connect_to_address(reinterpret_cast<const sockaddr*>(&address), sizeof(address), timeout);
  }
  const addrinfo hints{.ai_socktype = SOCK_STREAM};
  addrinfo* found = nullptr;
  if (const int error = ::getaddrinfo(endpoint.host.c_str(), std::to_string(endpoint.port).c_str(), &hints, &found)) {
    return fail(ErrorCode::kIo, "{}", ::gai_strerror(error));
  }
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> owner(found, ::freeaddrinfo);
  for (const addrinfo* address = found;; address = address->ai_next) {
    Result<Descriptor> connection = connect_to_address(address->ai_addr, address->ai_addrlen, timeout);
    if (connection || address->ai_next == nullptr) return connection;
  }
}

// Sends the request, and returns all that arrives until the server closes the connection.
Result<std::string> exchange(const Descriptor& connection, net::TlsSession* tls, std::string request) {
  std::string response;
  std::string outgoing;
  if (tls != nullptr) {
    tls->receive({}, response, outgoing);
  } else {
    outgoing.swap(request);
  }
  std::array<char, 16'384> buffer{};
  while (response.size() < kResponseBytesMax) {
    if (tls != nullptr && tls->phase() == net::TlsSession::Phase::kOpen && !request.empty()) {
      (void)tls->send(std::exchange(request, {}), outgoing);
    }
    if (tls != nullptr && tls->phase() == net::TlsSession::Phase::kFailed) {
      return fail(ErrorCode::kIo, "TLS: {}", tls->failure());
    }
    if (!outgoing.empty() && ::send(connection.get(), outgoing.data(), outgoing.size(), MSG_NOSIGNAL) < 0) {
      return system_failure();
    }
    outgoing.clear();
    const ssize_t size = ::recv(connection.get(), buffer.data(), buffer.size(), 0);
    if (size < 0) return system_failure();
    if (size == 0) return response;
    const std::string_view received(buffer.data(), static_cast<size_t>(size));
    if (tls != nullptr) {
      tls->receive(received, response, outgoing);
    } else {
      response += received;
    }
  }
  return fail(ErrorCode::kIo, "the answer is too large");
}

}  // namespace

Result<std::string> http_get(const net::Endpoint& endpoint, const net::TlsFiles& tls_files, const std::string& path,
                             Duration timeout) {
  std::unique_ptr<net::TlsSession> tls;
  if (endpoint.tls) {
    // The endpoint's own context offers only HTTP/2.
    ASSIGN_OR_RETURN(auto context, net::TlsContext::load(net::TlsRole::kClient, tls_files, {"http/1.1"}));
    tls = net::TlsSession::connect(std::move(context), endpoint.host);
  }
  std::string request = fmt::format("GET {} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n", path,
                                    endpoint.host.contains(':') ? "localhost" : endpoint.host);
  ASSIGN_OR_RETURN(const Descriptor connection, connect_to(endpoint, timeout));
  ASSIGN_OR_RETURN(const std::string response, exchange(connection, tls.get(), std::move(request)));
  const size_t head_end = response.find("\r\n\r\n");
  if (!response.starts_with("HTTP/1.1 200") || head_end == std::string::npos) {
    return fail(ErrorCode::kIo, "the server answered '{}'", response.substr(0, response.find('\r')));
  }
  return response.substr(head_end + 4);
}

}  // namespace conclave::cli
