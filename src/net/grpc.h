// Definitions shared by the gRPC client and server.
#pragma once

#include <cstdint>
#include <string>

#include "base/time.h"

namespace conclave::net {

// The result of a call. The code is the value of the grpc-status trailer.
struct GrpcStatus {
  uint32_t code = 0;  // 0 is OK
  std::string message;
  // How long the client should wait before retrying an overloaded server; zero gives no hint. It is sent as
  // grpc-retry-pushback-ms, which gRPC's own retries obey, and as google.rpc.RetryInfo.
  Duration retry_after{};
  // An optional, stable, machine-readable reason. It is sent as google.rpc.ErrorInfo.
  std::string reason;
  [[nodiscard]] bool ok() const { return code == 0; }
};

// With a healthy disk, a full queue drains within tens of milliseconds. A longer delay would leave the server idle.
inline constexpr Duration kRetryAfter = std::chrono::milliseconds(200);

// A larger request is refused with RESOURCE_EXHAUSTED before it is buffered. This is etcd's limit of 1.5 MiB plus
// overhead. Responses may be larger.
inline constexpr size_t kRequestBytesMax = (size_t{3} << 20) / 2 + (size_t{512} << 10);

}  // namespace conclave::net
