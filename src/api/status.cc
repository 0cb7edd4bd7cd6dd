#include "api/status.h"

#include "base/assert.h"

namespace conclave::api {

net::GrpcStatus status_of(keyspace::ErrorId error) {
  return {.code = static_cast<uint32_t>(keyspace::grpc_code(error)),
          .message = std::string(keyspace::error_text(error))};
}

net::GrpcStatus status_of(keyspace::GrpcCode code, std::string_view text) {
  return {.code = static_cast<uint32_t>(code), .message = std::string(text)};
}

keyspace::ErrorId error_of(node::RequestRefusal refusal) {
  switch (refusal) {
    case node::RequestRefusal::kNoLeader:
      return keyspace::ErrorId::kNoLeader;
    case node::RequestRefusal::kOverloaded:
      return keyspace::ErrorId::kTooManyRequests;
    case node::RequestRefusal::kTooLarge:
      return keyspace::ErrorId::kRequestTooLarge;
    case node::RequestRefusal::kNoSpace:
      return keyspace::ErrorId::kDiskFull;
    case node::RequestRefusal::kTimedOut:
      return keyspace::ErrorId::kTimeout;
  }
  UNREACHABLE();
}

keyspace::ErrorId error_of(node::ChangeRefusal refusal) {
  switch (refusal) {
    case node::ChangeRefusal::kNone:
      break;
    case node::ChangeRefusal::kNoLeader:
      return keyspace::ErrorId::kNoLeader;
    case node::ChangeRefusal::kOverloaded:
      return keyspace::ErrorId::kTooManyRequests;
    case node::ChangeRefusal::kAlreadyMember:
      return keyspace::ErrorId::kMemberExists;
    case node::ChangeRefusal::kNotMember:
      return keyspace::ErrorId::kMemberNotFound;
    case node::ChangeRefusal::kNotLearner:
      return keyspace::ErrorId::kNotLearner;
    case node::ChangeRefusal::kNotCaughtUp:
      return keyspace::ErrorId::kLearnerNotReady;
    case node::ChangeRefusal::kLastVoter:
      return keyspace::ErrorId::kNotEnoughStarted;
    case node::ChangeRefusal::kTooFewActive:
    case node::ChangeRefusal::kChangePending:  // etcd's clients retry on this error
      return keyspace::ErrorId::kUnhealthy;
    case node::ChangeRefusal::kTooManyMembers:
      return keyspace::ErrorId::kTooManyMembers;
    case node::ChangeRefusal::kTooManyLearners:
      return keyspace::ErrorId::kTooManyLearners;
  }
  UNREACHABLE();
}

net::GrpcStatus status_of(const v1::Error& error) {
  return {.code = error.code(), .message = error.reason() + ": " + error.message(), .reason = error.reason()};
}

v1::Error session_error(keyspace::GrpcCode code, std::string_view reason, std::string_view message) {
  v1::Error error;
  error.set_code(static_cast<uint32_t>(code));
  error.set_reason(std::string(reason));
  error.set_message(std::string(message));
  return error;
}

v1::Error session_error(keyspace::ErrorId error) {
  using keyspace::ErrorId;
  using keyspace::GrpcCode;
  switch (error) {
    case ErrorId::kNoLeader:
    case ErrorId::kTimeout:
      return session_error(GrpcCode::kUnavailable, kNoQuorumReason,
                           "no leader was found in time; nothing was done: ask again");
    case ErrorId::kTooManyRequests:
      return session_error(GrpcCode::kResourceExhausted, kOverloadedReason,
                           "a queue is full; nothing was done: ask again, later");
    case ErrorId::kNoSpace:
      return session_error(GrpcCode::kResourceExhausted, kNoSpaceReason,
                           "the quota is used up; nothing was done: delete something, or raise the quota");
    case ErrorId::kDiskFull:
      return session_error(GrpcCode::kResourceExhausted, kNoSpaceReason,
                           "the leader's disk is full; nothing was done: make room there");
    case ErrorId::kLeaderChanged:
      return session_error(GrpcCode::kUnavailable, kNoQuorumReason,
                           "this server took over a newer state meanwhile; nothing was done: ask again");
    case ErrorId::kPermissionDenied:
    case ErrorId::kUserEmpty:
    case ErrorId::kInvalidAuthToken:
    case ErrorId::kAuthOldRevision: {
      const layers::Refusal denial = denial_of(error);
      return session_error(denial.code, denial.reason, denial.message);
    }
    case ErrorId::kMalformed:
      return session_error(GrpcCode::kInvalidArgument, kInvalidRequestReason, "the bytes are not of such a request");
    default:
      return session_error(keyspace::grpc_code(error), kInvalidRequestReason, keyspace::error_text(error));
  }
}

layers::Refusal denial_of(keyspace::ErrorId error) {
  using enum keyspace::GrpcCode;
  switch (error) {
    case keyspace::ErrorId::kPermissionDenied:
      return {kPermissionDenied, "PERMISSION_DENIED", "the user does not have the permission that this needs"};
    case keyspace::ErrorId::kUserEmpty:
      return {kUnauthenticated, "UNAUTHENTICATED", "access control is enabled, and the call names no user"};
    case keyspace::ErrorId::kAuthOldRevision:
      return {kUnauthenticated, "UNAUTHENTICATED", "users or roles changed during the call: log in and ask again"};
    default:
      return {kUnauthenticated, "UNAUTHENTICATED", "the token or password is not valid: log in again"};
  }
}

v1::Error unknown_outcome() {
  return session_error(keyspace::GrpcCode::kUnavailable, kUnknownOutcomeReason,
                       "no answer came in time; whether it was done is not known: ask again");
}

}  // namespace conclave::api
