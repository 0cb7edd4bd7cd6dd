// Classifies the errors of refused requests. The etcd API and the native API word access-control errors differently.
#pragma once

#include <string_view>

#include "conclave/error.h"
#include "net/grpc/grpc.h"

namespace conclave::client {

[[nodiscard]] inline bool is_access_refusal(std::string_view reason) {
  return reason == reason::kUnauthenticated || reason == reason::kPermissionDenied ||
         reason == reason::kNamespaceClosed;
}

[[nodiscard]] inline bool is_wrong_password(const net::GrpcStatus& status) {
  return status.message.contains(": authentication failed, ");
}

// Returns whether the call had no valid credentials. It matches the error message, because etcd reports that case with
// three different gRPC codes.
[[nodiscard]] inline bool is_unauthenticated(const net::GrpcStatus& status) {
  return status.message.starts_with(reason::kUnauthenticated) || is_wrong_password(status) ||
         status.message.ends_with("etcdserver: user name is empty") ||
         status.message.ends_with("etcdserver: invalid auth token");
}

[[nodiscard]] inline bool is_permission_denied(const net::GrpcStatus& status) {
  return status.message.starts_with(reason::kPermissionDenied) ||
         status.message.ends_with("etcdserver: permission denied");
}

[[nodiscard]] inline bool is_access_refusal(const net::GrpcStatus& status) {
  return is_unauthenticated(status) || is_permission_denied(status) ||
         status.message.starts_with(reason::kNamespaceClosed);
}

[[nodiscard]] inline bool do_clusters_differ(const net::GrpcStatus& status) {
  return status.message.starts_with(reason::kClustersDiffer);
}

[[nodiscard]] inline Error clusters_differ_error(const net::GrpcStatus& status) {
  return {ErrorKind::kRejected, reason::kClustersDiffer, status.message.substr(status.message.find(' ') + 1)};
}

// Returns whether a long-running loop should stop retrying. The CORRUPT alarm is no reason to stop, because an operator
// will clear it.
[[nodiscard]] inline bool is_permanent(const Error& error) {
  return (error.kind == ErrorKind::kRejected && error.reason != reason::kCorrupt) ||
         error.reason == reason::kClientClosed;
}

}  // namespace conclave::client
