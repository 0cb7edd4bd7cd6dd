#include "net/tcp/unix_socket.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>

#include <fmt/format.h>

namespace conclave::net {
namespace {

constexpr mode_t kOwnerOnly = 0600;

// The signature of bind() and connect().
using AddressCall = int (*)(int, const sockaddr*, socklen_t);

// Returns 0 on success and errno on failure, as does call_with_path().
int call_with_short_path(AddressCall call, int socket, const std::string& path) {
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  if (path.size() >= sizeof(address.sun_path)) return ENAMETOOLONG;
  path.copy(address.sun_path, path.size());
  return call(socket, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0 ? 0 : errno;
}

int call_with_path(AddressCall call, int socket, const std::string& path) {
  // An empty path or a zero byte would name an abstract socket, which has no permissions, or a different file.
  if (path.empty() || path.contains('\0')) return EINVAL;
  const int error = call_with_short_path(call, socket, path);
  const size_t slash = path.rfind('/');
  if (error != ENAMETOOLONG || slash == std::string::npos) return error;
  // The path is too long, so reach its directory through /proc/self/fd. chdir() would affect all threads.
  const int directory = ::open(path.substr(0, slash + 1).c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC);
  if (directory < 0) return errno;
  const int result =
      call_with_short_path(call, socket, fmt::format("/proc/self/fd/{}{}", directory, path.substr(slash)));
  ::close(directory);
  return result;
}

int open_socket() {
  return ::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

bool is_stale_socket(const std::string& path) {
  struct stat found{};
  if (::lstat(path.c_str(), &found) != 0 || !S_ISSOCK(found.st_mode)) return false;
  const auto connected = connect_unix(path);
  if (connected) ::close(*connected);
  return !connected && connected.error() == CloseReason::kRefused;
}

int bind_and_listen(int socket, const std::string& path) {
  // Set the mode before bind(), which gives it to the new file on Linux. umask() would affect other threads too.
  if (::fchmod(socket, kOwnerOnly) != 0) return errno;
  if (is_stale_socket(path) && ::unlink(path.c_str()) != 0) return errno;
  if (const int error = call_with_path(::bind, socket, path); error != 0) return error;
  return ::listen(socket, SOMAXCONN) == 0 ? 0 : errno;
}

}  // namespace

Result<int> listen_unix(const std::string& path) {
  const int socket = open_socket();
  const int error = socket < 0 ? errno : bind_and_listen(socket, path);
  if (error == 0) return socket;
  if (socket >= 0) ::close(socket);
  return fail(ErrorCode::kIo, "cannot listen on {}: {}", path, std::generic_category().message(error));
}

std::expected<int, CloseReason> connect_unix(const std::string& path) {
  const int socket = open_socket();
  if (socket < 0) return std::unexpected(CloseReason::kUnreachable);
  // Unlike a TCP connect, connecting to a Unix socket succeeds or fails immediately.
  const int error = call_with_path(::connect, socket, path);
  if (error == 0) return socket;
  ::close(socket);
  if (error == EACCES) return std::unexpected(CloseReason::kForbidden);
  return std::unexpected(error == ECONNREFUSED || error == ENOENT ? CloseReason::kRefused : CloseReason::kUnreachable);
}

bool is_from_owner_or_root(int socket) {
  ucred peer{};
  socklen_t size = sizeof(peer);
  return ::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && (peer.uid == 0 || peer.uid == ::geteuid());
}

}  // namespace conclave::net
