// The table of all errors of the keyspace and of etcd's API, each with its gRPC code and exact text. Clients match
// these texts, so do not reword them.
#pragma once

#include <cstdint>
#include <string_view>

namespace conclave::keyspace {

// The standard gRPC status codes.
enum class GrpcCode : uint8_t {
  kOk = 0,
  kCanceled = 1,
  kUnknown = 2,
  kInvalidArgument = 3,
  kDeadlineExceeded = 4,
  kNotFound = 5,
  kAlreadyExists = 6,
  kPermissionDenied = 7,
  kResourceExhausted = 8,
  kFailedPrecondition = 9,
  kAborted = 10,
  kOutOfRange = 11,
  kUnimplemented = 12,
  kInternal = 13,
  kUnavailable = 14,
  kDataLoss = 15,
  kUnauthenticated = 16,
};

// CONCLAVE_KEYSPACE_ERRORS(X): X(identifier, gRPC code, text).
#define CONCLAVE_KEYSPACE_ERRORS(X)                                                                                 \
  X(kNone, kOk, "")                                                                                                 \
  X(kEmptyKey, kInvalidArgument, "etcdserver: key is not provided")                                                 \
  X(kKeyNotFound, kInvalidArgument, "etcdserver: key not found")                                                    \
  X(kValueProvided, kInvalidArgument, "etcdserver: value is provided")                                              \
  X(kLeaseProvided, kInvalidArgument, "etcdserver: lease is provided")                                              \
  X(kTooManyOperations, kInvalidArgument, "etcdserver: too many operations in txn request")                         \
  X(kDuplicateKey, kInvalidArgument, "etcdserver: duplicate key given in txn request")                              \
  X(kInvalidClientApiVersion, kInvalidArgument, "etcdserver: invalid client api version")                           \
  X(kInvalidSortOption, kInvalidArgument, "etcdserver: invalid sort option")                                        \
  X(kInvalidMemberUrls, kInvalidArgument, "etcdserver: given member URLs are invalid")                              \
  X(kRequestTooLarge, kInvalidArgument, "etcdserver: request is too large")                                         \
  X(kUserEmpty, kInvalidArgument, "etcdserver: user name is empty")                                                 \
  X(kRoleEmpty, kInvalidArgument, "etcdserver: role name is empty")                                                 \
  X(kAuthFailed, kInvalidArgument, "etcdserver: authentication failed, invalid user ID or password")                \
  X(kPermissionNotGiven, kInvalidArgument, "etcdserver: permission not given")                                      \
  X(kInvalidAuthManagement, kInvalidArgument, "etcdserver: invalid auth management")                                \
  X(kAuthOldRevision, kInvalidArgument, "etcdserver: revision of auth store is old")                                \
  X(kWrongDowngradeFormat, kInvalidArgument, "etcdserver: wrong downgrade target version format")                   \
  X(kInvalidDowngradeTarget, kInvalidArgument, "etcdserver: invalid downgrade target version")                      \
  X(kCompacted, kOutOfRange, "etcdserver: mvcc: required revision has been compacted")                              \
  X(kFutureRevision, kOutOfRange, "etcdserver: mvcc: required revision is a future revision")                       \
  X(kLeaseTtlTooLarge, kOutOfRange, "etcdserver: too large lease TTL")                                              \
  X(kNoSpace, kResourceExhausted, "etcdserver: mvcc: database space exceeded")                                      \
  X(kTooManyRequests, kResourceExhausted, "etcdserver: too many requests")                                          \
  X(kLeaseNotFound, kNotFound, "etcdserver: requested lease not found")                                             \
  X(kMemberNotFound, kNotFound, "etcdserver: member not found")                                                     \
  X(kLeaseExists, kFailedPrecondition, "etcdserver: lease already exists")                                          \
  X(kMemberExists, kFailedPrecondition, "etcdserver: member ID already exist")                                      \
  X(kPeerUrlExists, kFailedPrecondition, "etcdserver: Peer URLs already exists")                                    \
  X(kTooFewStartedMembers, kFailedPrecondition,                                                                     \
    "etcdserver: re-configuration failed due to not enough started members")                                        \
  X(kNotLearner, kFailedPrecondition, "etcdserver: can only promote a learner member")                              \
  X(kLearnerNotReady, kFailedPrecondition,                                                                          \
    "etcdserver: can only promote a learner member which is in sync with leader")                                   \
  X(kTooManyLearners, kFailedPrecondition, "etcdserver: too many learner members in cluster")                       \
  X(kClusterIdMismatch, kFailedPrecondition, "etcdserver: cluster ID mismatch")                                     \
  X(kRootUserMissing, kFailedPrecondition, "etcdserver: root user does not exist")                                  \
  X(kRootRoleMissing, kFailedPrecondition, "etcdserver: root user does not have root role")                         \
  X(kUserExists, kFailedPrecondition, "etcdserver: user name already exists")                                       \
  X(kUserNotFound, kFailedPrecondition, "etcdserver: user name not found")                                          \
  X(kRoleExists, kFailedPrecondition, "etcdserver: role name already exists")                                       \
  X(kRoleNotFound, kFailedPrecondition, "etcdserver: role name not found")                                          \
  X(kRoleNotGranted, kFailedPrecondition, "etcdserver: role is not granted to the user")                            \
  X(kPermissionNotGranted, kFailedPrecondition, "etcdserver: permission is not granted to the role")                \
  X(kAuthNotEnabled, kFailedPrecondition, "etcdserver: authentication is not enabled")                              \
  X(kNotLeader, kFailedPrecondition, "etcdserver: not leader")                                                      \
  X(kNotCapable, kFailedPrecondition, "etcdserver: not capable")                                                    \
  X(kLearnerUnsupported, kFailedPrecondition, "etcdserver: rpc not supported for learner")                          \
  X(kBadTransferee, kFailedPrecondition, "etcdserver: bad leader transferee")                                       \
  X(kClusterVersionNotFound, kFailedPrecondition, "etcdserver: cluster version not found during downgrade")         \
  X(kDowngradeInProgress, kFailedPrecondition, "etcdserver: cluster has a downgrade job in progress")               \
  X(kNoDowngrade, kFailedPrecondition, "etcdserver: no inflight downgrade job")                                     \
  X(kPermissionDenied, kPermissionDenied, "etcdserver: permission denied")                                          \
  X(kInvalidAuthToken, kUnauthenticated, "etcdserver: invalid auth token")                                          \
  X(kWatchCanceled, kCanceled, "etcdserver: watch canceled")                                                        \
  X(kRequestCanceled, kCanceled, "etcdserver: request canceled")                                                    \
  X(kDeadlineExceeded, kDeadlineExceeded, "etcdserver: context deadline exceeded")                                  \
  X(kCorrupt, kDataLoss, "etcdserver: corrupt cluster")                                                             \
  X(kNoLeader, kUnavailable, "etcdserver: no leader")                                                               \
  X(kLeaderChanged, kUnavailable, "etcdserver: leader changed")                                                     \
  X(kStopped, kUnavailable, "etcdserver: server stopped")                                                           \
  X(kTimeout, kUnavailable, "etcdserver: request timed out")                                                        \
  X(kTimeoutLeaderFailure, kUnavailable, "etcdserver: request timed out, possibly due to previous leader failure")  \
  X(kTimeoutConnectionLost, kUnavailable, "etcdserver: request timed out, possibly due to connection lost")         \
  X(kTimeoutWaitingForApply, kUnavailable,                                                                          \
    "etcdserver: request timed out, waiting for the applied index took too long")                                   \
  X(kUnhealthy, kUnavailable, "etcdserver: unhealthy cluster")                                                      \
  /* Texts of watch cancellations; they travel as cancel_reason, without a status. */                               \
  X(kWatchDuplicateId, kInvalidArgument, "mvcc: duplicate watch ID provided on the WatchStream")                    \
  X(kWatchEmptyRange, kInvalidArgument, "mvcc: watcher range is empty")                                             \
  X(kTooManyWatchers, kResourceExhausted, "mvcc: too many watchers on this stream")                                 \
  /* Errors that etcd does not have. */                                                                             \
  X(kMalformed, kInvalidArgument, "MALFORMED_REQUEST")                                                              \
  X(kUnknownEnum, kInvalidArgument, "UNKNOWN_ENUM_VALUE")                                                           \
  X(kUnknownCommand, kUnimplemented, "UNKNOWN_COMMAND")                                                             \
  X(kSessionExpired, kNotFound, "SESSION_EXPIRED")                                                                  \
  X(kSessionExists, kAlreadyExists, "SESSION_EXISTS")                                                               \
  X(kStaleIncarnation, kFailedPrecondition, "STALE_INCARNATION")                                                    \
  X(kAlreadyApplied, kAlreadyExists, "ALREADY_APPLIED")                                                             \
  X(kPastTerm, kAborted, "PAST_TERM")                                                                               \
  X(kGuardFailed, kFailedPrecondition, "GUARD_FAILED")                                                              \
  X(kTooManyMembers, kFailedPrecondition, "TOO_MANY_MEMBERS")                                                       \
  X(kDiskFull, kResourceExhausted, "the leader's disk is full; nothing was done")                                   \
  /* Despite this error, the command took effect. */                                                                \
  X(kAppliedButResponseTooLarge, kOutOfRange, "APPLIED_BUT_ANSWER_TOO_LARGE")                                       \
  X(kReservedKeys, kPermissionDenied,                                                                               \
    "keys below /.conclave/ are written by the services they belong to, and by nobody else")                        \
  /* Access control; the first two are etcd's. */                                                                   \
  X(kNoPasswordUser, kUnknown, "auth: authentication failed, password was given for no password user")              \
  X(kPasswordTooLong, kUnknown, "bcrypt: password length exceeds 72 bytes")                                         \
  X(kPasswordInvalid, kInvalidArgument, "a password cannot contain a zero byte")                                    \
  X(kPasswordEmpty, kInvalidArgument, "the password is empty, and an empty password never logs in")                 \
  X(kPasswordHashInvalid, kInvalidArgument, "hashedPassword is not a bcrypt hash of cost 4 to 14 in base64")        \
  X(kAuthNameTooLong, kInvalidArgument, "the name of a user or role has at most 256 bytes")                         \
  X(kTooManyUsers, kFailedPrecondition, "a cluster has at most 10,000 users")                                       \
  X(kTooManyRoles, kFailedPrecondition, "a cluster has at most 10,000 roles, and a user at most 1,000")             \
  X(kTooManyPermissions, kFailedPrecondition, "a role has at most 1,000 permissions, of 1 MiB together")            \
  /* Namespaces, with the texts that etcd's clients know. */                                                        \
  X(kNamespaceStoredBytes, kResourceExhausted, "etcdserver: mvcc: database space exceeded")                         \
  X(kNamespaceSessions, kResourceExhausted, "etcdserver: mvcc: database space exceeded")                            \
  X(kNamespaceLeases, kResourceExhausted, "etcdserver: mvcc: database space exceeded")                              \
  X(kNamespaceWriteRate, kResourceExhausted, "etcdserver: too many requests")                                       \
  X(kNamespaceWatches, kResourceExhausted, "etcdserver: too many requests")                                         \
  X(kNamespaceWaiters, kResourceExhausted, "etcdserver: too many requests")                                         \
  X(kNamespaceClosed, kPermissionDenied, "etcdserver: permission denied")                                           \
  X(kKeyWouldTakeLock, kFailedPrecondition,                                                                         \
    "with a lease, this key would displace the holder of the lock or election above it; delete the key first")      \
  X(kPutWouldAlterClaim, kFailedPrecondition,                                                                       \
    "this key is a claim on a lock or election, so a put must keep its lease, and the value of a shared lock")      \
  X(kKeyIsNoClaim, kFailedPrecondition,                                                                             \
    "the key that this lease would claim exists without a lease, so it holds no lock or election; delete it first") \
  /* Conflicts of names (commands/name_owner.h). A client gets a longer text, which names the key. */               \
  X(kPutBelowQueue, kFailedPrecondition, "NAME_TAKEN: the key would become a task")                                 \
  X(kPutWouldExpelMember, kFailedPrecondition, "NAME_TAKEN: the key is a group's member")                           \
  X(kWouldDeleteClaim, kFailedPrecondition, "NAME_TAKEN: the delete would free a lock or election")                 \
  X(kWouldExpelMember, kFailedPrecondition, "NAME_TAKEN: the delete would expel a group's member")                  \
  X(kWouldDeleteTask, kFailedPrecondition, "NAME_TAKEN: the delete would complete a task")                          \
  X(kPlainKeyBelowName, kFailedPrecondition, "NAME_TAKEN: plain keys lie below the name")                           \
  X(kGrantsPaused, kResourceExhausted,                                                                              \
    "this cluster was just restored, and grants nothing for 15 seconds, so that the old holders stop first; retry")

enum class ErrorId : uint8_t {
#define X(identifier, code, text) identifier,
  CONCLAVE_KEYSPACE_ERRORS(X)
#undef X
};

[[nodiscard]] GrpcCode grpc_code(ErrorId error);
[[nodiscard]] std::string_view error_text(ErrorId error);

}  // namespace conclave::keyspace
