// Fetches a page from a server's client port over HTTP/1, for the metrics, which have no gRPC call.
#pragma once

#include <string>

#include "base/error.h"
#include "base/time.h"
#include "net/endpoint.h"
#include "net/tls/tls.h"

namespace conclave::cli {

// Blocks for at most `timeout` at each step. `tls_files` are used if the endpoint has TLS. No password is sent.
[[nodiscard]] Result<std::string> http_get(const net::Endpoint& endpoint, const net::TlsFiles& tls_files,
                                           const std::string& path, Duration timeout);

}  // namespace conclave::cli
