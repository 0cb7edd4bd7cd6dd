// The internal interface between tcp_listener.cc and tcp.cc.
#pragma once

#include <memory>

#include <asio/ip/tcp.hpp>

#include "net/loop/loop.h"
#include "net/tcp/tcp.h"

namespace conclave::net {

[[nodiscard]] std::unique_ptr<TcpSocket> wrap_accepted(Loop& loop, asio::ip::tcp::socket accepted);
// `accepted` holds the descriptor of a Unix socket.
[[nodiscard]] std::unique_ptr<TcpSocket> wrap_accepted_unix(Loop& loop, asio::ip::tcp::socket accepted);

}  // namespace conclave::net
