// The values of Error::reason. They are stable, so programs may compare against them:
//
//   if (!hold && hold.error().reason == conclave::client::reason::kWouldBlock) ...
//
// A newer server may send reasons that are not listed here; Error::kind still says how to handle them. A gRPC error
// without a reason of its own is reported as "GRPC_" followed by its numeric status code.
#pragma once

namespace conclave::client::reason {

// ---- Invalid requests ----

// The name of a lock, election, group, pool or queue is not valid.
inline constexpr char kInvalidName[] = "INVALID_NAME";
// The client's options are not valid.
inline constexpr char kInvalidOptions[] = "INVALID_OPTIONS";
// The request is malformed or exceeds a limit.
inline constexpr char kInvalidRequest[] = "INVALID_REQUEST";
// A session's TTL must be between one second and 30 days.
inline constexpr char kInvalidTtl[] = "INVALID_TTL";
// A blocking function was called from a callback on the client's thread.
inline constexpr char kOnClientThread[] = "ON_CLIENT_THREAD";

// ---- Access control ----

// The request names no user, or its token or password is not valid.
inline constexpr char kUnauthenticated[] = "UNAUTHENTICATED";
// The user lacks a permission that the request needs.
inline constexpr char kPermissionDenied[] = "PERMISSION_DENIED";

// ---- The cluster and the connection ----

// The caller cancelled the operation.
inline constexpr char kCancelled[] = "CANCELLED";
// The Client was destroyed.
inline constexpr char kClientClosed[] = "CLIENT_CLOSED";
// The endpoints belong to two live clusters, and the client does not choose between them. CONCLAVE_CLUSTER_ID pins one.
inline constexpr char kClustersDiffer[] = "CLUSTERS_DIFFER";
// The revision that a listing continues from has been compacted. Start again at the first page.
inline constexpr char kCompacted[] = "COMPACTED";
// The cluster has the CORRUPT alarm, and refuses new sessions and claims until an operator clears it.
inline constexpr char kCorrupt[] = "CORRUPT";
// An operator has closed the namespace, usually because it is moving to another cluster.
inline constexpr char kNamespaceClosed[] = "NAMESPACE_CLOSED";
// The cluster had no leader in time.
inline constexpr char kNoQuorum[] = "NO_QUORUM";
// No server could be reached in time.
inline constexpr char kNoServer[] = "NO_SERVER";
// The cluster has no space for more data.
inline constexpr char kNoSpace[] = "NO_SPACE";
// Some servers do not support this feature yet, as during an upgrade.
inline constexpr char kNotYet[] = "NOT_YET";
// Too many requests are pending in the client or the server.
inline constexpr char kOverloaded[] = "OVERLOADED";
// The client has seen a revision or log index that this cluster never reached.
inline constexpr char kPlaceUnknown[] = "PLACE_UNKNOWN";
// The operation's timeout expired.
inline constexpr char kTimedOut[] = "TIMED_OUT";
// The request was sent, and it is not known whether it was applied.
inline constexpr char kUnknownOutcome[] = "UNKNOWN_OUTCOME";
// The server's response is malformed.
inline constexpr char kUnreadable[] = "UNREADABLE";
// The server belongs to another cluster than the call names. Clients go on to their next endpoint.
inline constexpr char kWrongCluster[] = "WRONG_CLUSTER";

// ---- Sessions ----

// The session was closed while the operation was pending.
inline constexpr char kClosed[] = "CLOSED";
// The session was not renewed in time, and may have expired.
inline constexpr char kInJeopardy[] = "IN_JEOPARDY";
// The session stayed in jeopardy for longer than SessionOptions::jeopardy_max. In Java, an Error may also have damaged
// it.
inline constexpr char kJeopardy[] = "JEOPARDY";
// The id belongs to a plain lease, not to a session.
inline constexpr char kNotASession[] = "NOT_A_SESSION";
// The session is not attached to the stream. The library attaches it and retries.
inline constexpr char kNotAttached[] = "NOT_ATTACHED";
// The claim ended because the application closed its session.
inline constexpr char kSessionClosed[] = "SESSION_CLOSED";
// Another session or lease has the same id.
inline constexpr char kSessionExists[] = "SESSION_EXISTS";
// The session has ended, or does not exist.
inline constexpr char kSessionExpired[] = "SESSION_EXPIRED";
// A newer incarnation of the client has attached the session.
inline constexpr char kTakenOver[] = "TAKEN_OVER";
// The session has reached its limit of locks and candidacies that it holds or waits for.
inline constexpr char kTooManyClaims[] = "TOO_MANY_CLAIMS";
// The client has reached its limit of sessions.
inline constexpr char kTooManySessions[] = "TOO_MANY_SESSIONS";
// The secret does not match the session.
inline constexpr char kWrongSecret[] = "WRONG_SECRET";

// ---- Locks and elections ----

// The session already holds or waits for that name.
inline constexpr char kAlreadyHeld[] = "ALREADY_HELD";
// A guarded write was applied, but the session was in jeopardy when the response arrived.
inline constexpr char kAppliedInJeopardy[] = "APPLIED_IN_JEOPARDY";
// A guarded write was applied, but the claim was lost by the time the response arrived.
inline constexpr char kAppliedThenLost[] = "APPLIED_THEN_LOST";
// The claim was removed before the client learned of a grant.
inline constexpr char kClaimLost[] = "CLAIM_LOST";
// The claim's key was deleted.
inline constexpr char kDeleted[] = "DELETED";
// The claim was revoked, for example by an operator.
inline constexpr char kForced[] = "FORCED";
// Clients of etcd's API wait in the election, and a transfer cannot skip them.
inline constexpr char kForeignWaiters[] = "FOREIGN_WAITERS";
// Acquiring several locks while the session has other claims could deadlock; see LockOptions::while_holding.
inline constexpr char kHoldsOthers[] = "HOLDS_OTHERS";
// The target of a transfer is not a candidate in the election.
inline constexpr char kNoCandidate[] = "NO_CANDIDATE";
// The record of a periodic job's last success is from a later period than the caller's clock shows. One clock is wrong.
inline constexpr char kFutureRecord[] = "FUTURE_RECORD";
// The lock or election has no holder.
inline constexpr char kNotHeld[] = "NOT_HELD";
// The token no longer owns the term, item or task.
inline constexpr char kNotOwner[] = "NOT_OWNER";
// The application has released the claim.
inline constexpr char kReleased[] = "RELEASED";
// The term was transferred to another candidate.
inline constexpr char kTransferred[] = "TRANSFERRED";
// The lock could not be acquired without waiting.
inline constexpr char kWouldBlock[] = "WOULD_BLOCK";

// ---- Groups ----

// The session has already joined under that name, or is waiting to join.
inline constexpr char kAlreadyMember[] = "ALREADY_MEMBER";
// The name is in use by something of another kind: a plain key, a lock, an election or a group's member.
inline constexpr char kNameTaken[] = "NAME_TAKEN";
// The session is not a member under that name.
inline constexpr char kNotMember[] = "NOT_MEMBER";
// Another session has joined under the same name.
inline constexpr char kReplaced[] = "REPLACED";
// The session has reached its limit of group memberships.
inline constexpr char kTooManyGroups[] = "TOO_MANY_GROUPS";

// ---- Pools and queues ----

// The session already serves the pool under another name.
inline constexpr char kAlreadyServes[] = "ALREADY_SERVES";
// A guard of the call does not hold, so nothing was enqueued.
inline constexpr char kGuardFailed[] = "GUARD_FAILED";
// The queue has workers and cannot be deleted, or a dead task cannot be retried while a worker or a task has its name.
inline constexpr char kInUse[] = "IN_USE";
// The name belongs to a pool, not to a queue.
inline constexpr char kIsAPool[] = "IS_A_POOL";
// The name belongs to a queue, not to a pool.
inline constexpr char kIsAQueue[] = "IS_A_QUEUE";
// The pool does not exist, or is being deleted.
inline constexpr char kNoPool[] = "NO_POOL";
// The queue does not exist.
inline constexpr char kNoQueue[] = "NO_QUEUE";
// The queue has no task of that name or, for a retry, none that has failed.
inline constexpr char kNoTask[] = "NO_TASK";
// No worker serves the pool under that name.
inline constexpr char kNoWorker[] = "NO_WORKER";
// The item is not held back.
inline constexpr char kNotHeldBack[] = "NOT_HELD_BACK";
// The item has no owner.
inline constexpr char kNotOwned[] = "NOT_OWNED";
// The pool already exists with a different definition.
inline constexpr char kPoolDiffers[] = "POOL_DIFFERS";
// The queue already exists with different settings.
inline constexpr char kQueueDiffers[] = "QUEUE_DIFFERS";
// The queue has reached its limit of tasks.
inline constexpr char kQueueFull[] = "QUEUE_FULL";
// The namespace has reached its limit of pools.
inline constexpr char kTooManyPools[] = "TOO_MANY_POOLS";
// The namespace has reached its limit of queues.
inline constexpr char kTooManyQueues[] = "TOO_MANY_QUEUES";

}  // namespace conclave::client::reason
