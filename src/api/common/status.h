// Converts errors to gRPC statuses. etcd's texts are in keyspace/common/errors.h, and the reasons of conclave.v1 are in
// coordination/common/refusal.h.
#pragma once

#include <string_view>

#include "coordination/common/refusal.h"
#include "keyspace/common/errors.h"
#include "net/grpc/grpc.h"
#include "node/common/replica_types.h"

namespace conclave::api {

[[nodiscard]] net::GrpcStatus status_of(keyspace::ErrorId error);
[[nodiscard]] net::GrpcStatus status_of(keyspace::GrpcCode code, std::string_view text);
[[nodiscard]] keyspace::ErrorId error_of(node::RequestRefusal refusal);
[[nodiscard]] keyspace::ErrorId error_of(node::ChangeRefusal refusal);

// The status of a native call has the text "REASON: message" and repeats the reason in its details.
[[nodiscard]] net::GrpcStatus status_of(const v1::Error& error);
using coordination::native_error;

// etcd's lock and election services send these texts with the code UNKNOWN, and clients match them exactly.
inline constexpr std::string_view kSessionExpiredMessage = "mutex: session is expired";
inline constexpr std::string_view kNoElectionLeaderMessage = "election: no leader";
inline constexpr std::string_view kNotElectionLeaderMessage = "election: not leader";
inline constexpr std::string_view kMissingLeaderKeyMessage = "\"leader\" field must be provided";

}  // namespace conclave::api
