// Wraps a socket in TLS behind the same interface. on_connected() fires after the handshake, and a TLS error closes the
// socket with CloseReason::kTls. The owner must enforce a handshake timeout. A connection buffers at most 512 KiB of
// unsent ciphertext.
#pragma once

#include <memory>
#include <string>

#include "net/tcp/tcp.h"
#include "net/tls/tls.h"

namespace conclave::net {

// The record type of a TLS handshake, which is the first byte of every TLS connection.
inline constexpr char kTlsHandshakeRecord = 22;

// Builds the error response for a plaintext client from its first bytes. An empty result sends a TLS alert instead.
using PlaintextResponder = std::string (*)(ByteView first_bytes);

// `socket` must be newly accepted. After a plaintext error response, the connection stays open until the owner's
// timeout.
[[nodiscard]] std::unique_ptr<TcpSocket> accept_tls(std::unique_ptr<TcpSocket> socket,
                                                    std::shared_ptr<const TlsContext> context,
                                                    PlaintextResponder answer = nullptr);
// `name` is the host that the certificate must be valid for; see TlsSession::connect().
[[nodiscard]] std::unique_ptr<TcpSocket> connect_tls(Loop& loop, TcpEvents& events, const std::string& host,
                                                     uint16_t port, std::shared_ptr<const TlsContext> context,
                                                     const std::string& name);

}  // namespace conclave::net
