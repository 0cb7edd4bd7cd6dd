#include "coordination/common/refusal.h"

#include <fmt/format.h>

#include "base/to_text.h"
#include "conclave/v1/session.pb.h"
#include "keyspace/commands/execution.h"

namespace conclave::coordination {

using keyspace::ErrorId;
using enum keyspace::GrpcCode;

Refusal refusal_of(ErrorId error) {
  switch (error) {
    case ErrorId::kNoLeader:
    case ErrorId::kTimeout:
      return {kUnavailable, reason::kNoQuorum, "no leader was reached in time; nothing was done: try again"};
    case ErrorId::kLeaderChanged:
      return {kUnavailable, reason::kNoQuorum, "this server installed a snapshot; nothing was done: try again"};
    case ErrorId::kTooManyRequests:
      return {kResourceExhausted, reason::kOverloaded, "the server is overloaded; nothing was done: try again later"};
    case ErrorId::kGrantsPaused:
      return {kResourceExhausted, reason::kOverloaded, keyspace::error_text(error)};
    case ErrorId::kNoSpace:
      return {kResourceExhausted, reason::kNoSpace,
              "the quota is used up; nothing was done: delete keys or raise the quota"};
    case ErrorId::kDiskFull:
      return {kResourceExhausted, reason::kNoSpace,
              "too many servers have a full disk or are down; nothing was done: `conclave status` says which"};
    case ErrorId::kNamespaceStoredBytes:
      return {kResourceExhausted, reason::kNoSpace,
              "the namespace's quota is used up; nothing was done: delete keys or have the quota raised"};
    case ErrorId::kNamespaceSessions:
      return {kResourceExhausted, reason::kNoSpace,
              "the namespace has reached its limit of sessions; nothing was done"};
    case ErrorId::kNamespaceLeases:
      return {kResourceExhausted, reason::kNoSpace, "the namespace has reached its limit of leases; nothing was done"};
    case ErrorId::kNamespaceWriteRate:
      return {kResourceExhausted, reason::kOverloaded,
              "the namespace writes faster than its write rate; nothing was done"};
    case ErrorId::kNamespaceWatches:
      return {kResourceExhausted, reason::kOverloaded, "the namespace has reached its limit of watches on this server"};
    case ErrorId::kNamespaceWaiters:
      return {kResourceExhausted, reason::kOverloaded,
              "the namespace has reached its limit of waiters on this server; nothing was done"};
    case ErrorId::kNamespaceClosed:
      return {kPermissionDenied, reason::kNamespaceClosed,
              "the namespace is closed, as it is when it moves to another cluster"};
    case ErrorId::kCorrupt:
      return {kDataLoss, reason::kCorrupt, "the cluster refuses writes until an operator clears its CORRUPT alarm"};
    case ErrorId::kSessionExpired:
    case ErrorId::kLeaseNotFound:
      return {kNotFound, reason::kSessionExpired, "the session has ended"};
    case ErrorId::kStaleIncarnation:
      return {kFailedPrecondition, reason::kTakenOver, "a later incarnation has taken over the session"};
    case ErrorId::kPermissionDenied:
      return {kPermissionDenied, reason::kPermissionDenied, "the user does not have the permission that this needs"};
    case ErrorId::kUserEmpty:
      return {kUnauthenticated, reason::kUnauthenticated, "access control is enabled, and the call names no user"};
    case ErrorId::kAuthOldRevision:
      return {kUnauthenticated, reason::kUnauthenticated,
              "users or roles changed during the call: log in and try again"};
    case ErrorId::kInvalidAuthToken:
      return {kUnauthenticated, reason::kUnauthenticated, "the token or password is not valid: log in again"};
    case ErrorId::kMalformed:
      return invalid_request("the request cannot be decoded");
    default:
      return {keyspace::grpc_code(error), reason::kInvalidRequest, keyspace::error_text(error)};
  }
}

std::optional<DetailedRefusal> name_conflict_of(const keyspace::Reply& reply) {
  const auto refusal = [&reply](fmt::format_string<std::string, std::string> text) {
    const ByteView key = reply.body;
    return DetailedRefusal{reason::kNameTaken,
                           fmt::format(text, to_short_text(key), to_short_text(key.substr(0, reply.owner_size)))};
  };
  switch (reply.error) {
    case ErrorId::kKeyWouldTakeLock:
      return refusal(
          "with a lease, '{0}' would displace the holder of the lock or election '{1}'; delete the key first");
    case ErrorId::kPutWouldAlterClaim:
      return refusal(
          "'{0}' is a claim on the lock or election '{1}', so a put must keep its lease, and the value of a shared "
          "lock");
    case ErrorId::kPutBelowQueue:
      return refusal(
          "'{0}' would be a task of the queue '{1}', which would run and delete it: store data below another name, or "
          "enqueue the task. If every put there is meant as a task, run `conclave queue set {1} --open`");
    case ErrorId::kPutWouldExpelMember:
      return refusal(
          "'{0}' is a member of the group '{1}', and a put that changes its lease would expel it: use another key, or "
          "delete this one first");
    case ErrorId::kWouldDeleteClaim:
      return refusal(
          "'{0}' is a claim on the lock or election '{1}', so deleting it could make two holders; nothing was deleted: "
          "leave that key out, give the lock a name outside the prefix, or use `conclave locks break {1}`");
    case ErrorId::kWouldExpelMember:
      return refusal(
          "'{0}' is a live member of the group '{1}'; nothing was deleted: narrow the prefix, or remove the member "
          "with `conclave group leave`");
    case ErrorId::kWouldDeleteTask:
      return refusal(
          "'{0}' is a task of the queue '{1}', and would count as done; nothing was deleted: narrow the prefix, or "
          "first run `conclave queue purge {1}`, with --dead for dead tasks. A running task must end, or be cancelled");
    case ErrorId::kPlainKeyBelowName:
      return refusal(
          "plain keys lie below '{1}/', such as '{0}', and the queue would take them for its own and delete them: give "
          "it another name. If they are tasks, declare the queue with `conclave queue create {1} --open`");
    default:
      return std::nullopt;
  }
}

Refusal retryable_refusal_of(ErrorId error) {
  const Refusal refusal = refusal_of(error);
  if (refusal.reason == reason::kOverloaded || refusal.reason == reason::kNoSpace) return refusal;
  return {kUnavailable, reason::kNoQuorum, refusal.message};
}

v1::Error native_error(keyspace::GrpcCode code, std::string_view reason, std::string_view message) {
  v1::Error error;
  error.set_code(static_cast<uint32_t>(code));
  error.set_reason(std::string(reason));
  error.set_message(to_text(message));
  return error;
}

v1::Error native_error(const Refusal& refusal) {
  return native_error(refusal.code, refusal.reason, refusal.message);
}

v1::Error native_error(const DetailedRefusal& refusal) {
  return native_error(refusal.view());
}

v1::Error native_error(keyspace::ErrorId error) {
  return native_error(refusal_of(error));
}

}  // namespace conclave::coordination
