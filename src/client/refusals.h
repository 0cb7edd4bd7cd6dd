// Recognises the refusals of access control, which etcd's methods and ours word differently.
#pragma once

#include <string_view>

#include "net/grpc.h"

namespace conclave::client {

inline constexpr std::string_view kUnauthenticatedReason = "UNAUTHENTICATED";
inline constexpr std::string_view kPermissionDeniedReason = "PERMISSION_DENIED";

[[nodiscard]] inline bool is_access_refusal(std::string_view reason) {
  return reason == kUnauthenticatedReason || reason == kPermissionDeniedReason;
}

[[nodiscard]] inline bool is_wrong_password(const net::GrpcStatus& status) {
  return status.message.contains(": authentication failed, ");
}

// The call named no user, or its token or password is not valid. Only the text tells: etcd uses three codes for this.
[[nodiscard]] inline bool is_unauthenticated(const net::GrpcStatus& status) {
  return status.message.starts_with(kUnauthenticatedReason) || is_wrong_password(status) ||
         status.message.ends_with("etcdserver: user name is empty") ||
         status.message.ends_with("etcdserver: invalid auth token");
}

[[nodiscard]] inline bool is_permission_denied(const net::GrpcStatus& status) {
  return status.message.starts_with(kPermissionDeniedReason) ||
         status.message.ends_with("etcdserver: permission denied");
}

[[nodiscard]] inline bool is_access_refusal(const net::GrpcStatus& status) {
  return is_unauthenticated(status) || is_permission_denied(status);
}

}  // namespace conclave::client
