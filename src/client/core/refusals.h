// Classifies the errors of refused requests by their reasons.
#pragma once

#include <string>
#include <string_view>

#include "base/reasons.h"
#include "conclave/error.h"
#include "net/grpc/grpc.h"
#include "net/grpc/status_reason.h"

namespace conclave::client {

// The library's own code also sees the classes, and the reasons that have no public constant.
namespace reason {
using namespace conclave::reason;  // NOLINT(google-build-using-namespace)
}

// Returns the reason that programs see, which may say less than the status's own.
[[nodiscard]] inline std::string reason_of(const net::GrpcStatus& status) {
  const std::string_view reported = reason::reported_as(status.reason);
  return reported.empty() ? net::reason_of_code(status.code) : std::string(reported);
}

// Returns NO_QUORUM, NO_SPACE or OVERLOADED if a server has refused the call like that, and otherwise NO_SERVER.
[[nodiscard]] inline std::string reason_of_temporary_failure(const net::GrpcStatus& status) {
  return reason::is_transient(status.reason) ? reason_of(status) : reason::kNoServer;
}

[[nodiscard]] inline bool is_access_refusal(std::string_view name) {
  return reason::reported_as(name) == reason::kUnauthenticated || reason::is_denial(name);
}

[[nodiscard]] inline bool is_access_refusal(const net::GrpcStatus& status) {
  return is_access_refusal(status.reason);
}

[[nodiscard]] inline bool is_wrong_password(const net::GrpcStatus& status) {
  return status.reason == reason::kWrongPassword;
}

// Returns whether the call had no valid credentials. etcd reports that case with three different gRPC codes.
[[nodiscard]] inline bool is_unauthenticated(const net::GrpcStatus& status) {
  return reason::reported_as(status.reason) == reason::kUnauthenticated;
}

[[nodiscard]] inline bool is_permission_denied(const net::GrpcStatus& status) {
  return status.reason == reason::kPermissionDenied;
}

[[nodiscard]] inline bool do_clusters_differ(const net::GrpcStatus& status) {
  return status.reason == reason::kClustersDiffer;
}

[[nodiscard]] inline Error clusters_differ_error(const net::GrpcStatus& status) {
  return {ErrorKind::kRejected, reason::kClustersDiffer, status.message};
}

// Returns whether the server lacks the method. A proxy's error page says nothing about that.
[[nodiscard]] inline bool is_unknown_call(const net::GrpcStatus& status) {
  return status.reason == net::reason_of_code(net::grpc_code::kUnimplemented) && !status.is_error_page;
}

[[nodiscard]] inline Error unknown_call_error(std::string_view server) {
  return {ErrorKind::kRejected, reason::kNotYet,
          std::string(server) + ": NOT_YET: the server is too old for this call; upgrade all servers of the cluster"};
}

// Returns whether a long-running loop should stop retrying. The CORRUPT alarm is no reason to stop, because an operator
// will clear it.
[[nodiscard]] inline bool is_permanent(const Error& error) {
  return (error.kind == ErrorKind::kRejected && error.reason != reason::kCorrupt) ||
         error.reason == reason::kClientClosed;
}

}  // namespace conclave::client
