// The system calls for Unix sockets, which tcp.cc and tcp_listener.cc then use like any other stream. Paths may be
// longer than sockaddr_un allows, as long as /proc is mounted. Descriptors do not block, and the caller owns them.
#pragma once

#include <expected>
#include <string>

#include "base/error.h"
#include "net/tcp/tcp.h"

namespace conclave::net {

// Creates a socket of mode 0600 and listens on it. It replaces a stale socket, but no other file. Fails with kIo.
[[nodiscard]] Result<int> listen_unix(const std::string& path);
[[nodiscard]] std::expected<int, CloseReason> connect_unix(const std::string& path);
// Whether the process that connected ran as root or as this process's user.
[[nodiscard]] bool is_from_owner_or_root(int socket);

}  // namespace conclave::net
