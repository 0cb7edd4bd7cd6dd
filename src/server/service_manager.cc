#include "server/service_manager.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <charconv>
#include <cstddef>
#include <cstdlib>

namespace conclave::server {
namespace {

// Several messages are sent per watchdog timeout, so that a late or lost one does not make systemd kill the server.
constexpr int kMessagesPerWatchdogTimeout = 4;

std::string_view variable(const char* name) {
  const char* const value = std::getenv(name);  // NOLINT(concurrency-mt-unsafe): nothing changes the environment
  return value == nullptr ? "" : value;
}

}  // namespace

ServiceManager::ServiceManager() : socket_path_(variable("NOTIFY_SOCKET")) {
  if (socket_path_.size() >= sizeof(sockaddr_un::sun_path)) socket_path_.clear();
  // "@" stands for the zero byte of an abstract socket.
  if (socket_path_.starts_with('@')) socket_path_.front() = '\0';
  const std::string_view timeout = variable("WATCHDOG_USEC");
  int64_t microseconds = 0;
  std::from_chars(timeout.data(), timeout.data() + timeout.size(), microseconds);
  if (microseconds > 0) watchdog_interval_ = std::chrono::microseconds(microseconds) / kMessagesPerWatchdogTimeout;
}

void ServiceManager::notify(std::string_view state) const {
  if (socket_path_.empty()) return;
  const int socket = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (socket < 0) return;
  sockaddr_un address{.sun_family = AF_UNIX};
  socket_path_.copy(address.sun_path, socket_path_.size());
  const auto length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + socket_path_.size());
  ::sendto(socket, state.data(), state.size(), MSG_NOSIGNAL, reinterpret_cast<const sockaddr*>(&address), length);
  ::close(socket);
}

}  // namespace conclave::server
