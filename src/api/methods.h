// Lists every method that the server implements, with its gRPC path. Any other path gets UNIMPLEMENTED.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

namespace google::protobuf {
class MethodDescriptor;
}

namespace conclave::api {

// Identifies the source file in this folder that handles a method.
enum class ServedBy : uint8_t {
  kKv,
  kWatch,
  kLease,
  kCluster,
  kServerCalls,
  kMaintenance,
  kAuth,
  kGrpcServices,
  kLock,
  kElection,
  kSessions,  // session operations and their event streams
  kGroups,
  kGroupList,
  kHandOver,
  kInspection,
  kPools,   // the operators' calls for pools
  kQueues,  // the operators' calls for queues
};

// Specifies who may call a method while access control is enabled.
enum class Access : uint8_t {
  kOpen,  // anybody, though a session's secret may still be needed
  kUser,  // any user; a list shows only what that user may see
  kRoot,  // users with the role root
  kKeys,  // the needed permissions depend on the request; see needs.cc
};

// Each row is X(identifier, path, ServedBy, Access).
#define CONCLAVE_API_METHODS(X)                                                                               \
  X(kRange, "/etcdserverpb.KV/Range", kKv, kKeys)                                                             \
  X(kRangeStream, "/etcdserverpb.KV/RangeStream", kKv, kKeys)                                                 \
  X(kPut, "/etcdserverpb.KV/Put", kKv, kKeys)                                                                 \
  X(kDeleteRange, "/etcdserverpb.KV/DeleteRange", kKv, kKeys)                                                 \
  X(kTxn, "/etcdserverpb.KV/Txn", kKv, kKeys)                                                                 \
  X(kCompact, "/etcdserverpb.KV/Compact", kKv, kRoot)                                                         \
  X(kWatch, "/etcdserverpb.Watch/Watch", kWatch, kKeys)                                                       \
  X(kLeaseGrant, "/etcdserverpb.Lease/LeaseGrant", kLease, kUser)                                             \
  X(kLeaseRevoke, "/etcdserverpb.Lease/LeaseRevoke", kLease, kKeys)                                           \
  X(kLeaseKeepAlive, "/etcdserverpb.Lease/LeaseKeepAlive", kLease, kKeys)                                     \
  X(kLeaseTimeToLive, "/etcdserverpb.Lease/LeaseTimeToLive", kLease, kKeys)                                   \
  X(kLeaseLeases, "/etcdserverpb.Lease/LeaseLeases", kLease, kUser)                                           \
  X(kMemberAdd, "/etcdserverpb.Cluster/MemberAdd", kCluster, kRoot)                                           \
  X(kMemberRemove, "/etcdserverpb.Cluster/MemberRemove", kCluster, kRoot)                                     \
  X(kMemberUpdate, "/etcdserverpb.Cluster/MemberUpdate", kCluster, kRoot)                                     \
  X(kMemberList, "/etcdserverpb.Cluster/MemberList", kCluster, kUser)                                         \
  X(kMemberPromote, "/etcdserverpb.Cluster/MemberPromote", kCluster, kRoot)                                   \
  X(kAddMember, "/conclave.v1.Cluster/AddMember", kCluster, kRoot)                                            \
  X(kReplaceMember, "/conclave.v1.Cluster/ReplaceMember", kCluster, kRoot)                                    \
  X(kGetSettings, "/conclave.v1.Cluster/GetSettings", kCluster, kUser)                                        \
  X(kChangeSettings, "/conclave.v1.Cluster/ChangeSettings", kCluster, kRoot)                                  \
  X(kClusterStatus, "/conclave.v1.Cluster/Status", kServerCalls, kUser)                                       \
  X(kClusterLog, "/conclave.v1.Cluster/Log", kServerCalls, kRoot)                                             \
  X(kAlarm, "/etcdserverpb.Maintenance/Alarm", kMaintenance, kKeys)                                           \
  X(kStatus, "/etcdserverpb.Maintenance/Status", kMaintenance, kUser)                                         \
  X(kDefragment, "/etcdserverpb.Maintenance/Defragment", kMaintenance, kRoot)                                 \
  X(kHash, "/etcdserverpb.Maintenance/Hash", kMaintenance, kRoot)                                             \
  X(kHashKv, "/etcdserverpb.Maintenance/HashKV", kMaintenance, kRoot)                                         \
  X(kSnapshot, "/etcdserverpb.Maintenance/Snapshot", kMaintenance, kRoot)                                     \
  X(kMoveLeader, "/etcdserverpb.Maintenance/MoveLeader", kMaintenance, kRoot)                                 \
  X(kDowngrade, "/etcdserverpb.Maintenance/Downgrade", kMaintenance, kRoot)                                   \
  X(kAuthEnable, "/etcdserverpb.Auth/AuthEnable", kAuth, kRoot)                                               \
  X(kAuthDisable, "/etcdserverpb.Auth/AuthDisable", kAuth, kRoot)                                             \
  X(kAuthStatus, "/etcdserverpb.Auth/AuthStatus", kAuth, kOpen)                                               \
  X(kAuthenticate, "/etcdserverpb.Auth/Authenticate", kAuth, kOpen)                                           \
  X(kUserAdd, "/etcdserverpb.Auth/UserAdd", kAuth, kRoot)                                                     \
  X(kUserGet, "/etcdserverpb.Auth/UserGet", kAuth, kKeys)                                                     \
  X(kUserList, "/etcdserverpb.Auth/UserList", kAuth, kRoot)                                                   \
  X(kUserDelete, "/etcdserverpb.Auth/UserDelete", kAuth, kRoot)                                               \
  X(kUserChangePassword, "/etcdserverpb.Auth/UserChangePassword", kAuth, kRoot)                               \
  X(kUserGrantRole, "/etcdserverpb.Auth/UserGrantRole", kAuth, kRoot)                                         \
  X(kUserRevokeRole, "/etcdserverpb.Auth/UserRevokeRole", kAuth, kRoot)                                       \
  X(kRoleAdd, "/etcdserverpb.Auth/RoleAdd", kAuth, kRoot)                                                     \
  X(kRoleGet, "/etcdserverpb.Auth/RoleGet", kAuth, kKeys)                                                     \
  X(kRoleList, "/etcdserverpb.Auth/RoleList", kAuth, kRoot)                                                   \
  X(kRoleDelete, "/etcdserverpb.Auth/RoleDelete", kAuth, kRoot)                                               \
  X(kRoleGrantPermission, "/etcdserverpb.Auth/RoleGrantPermission", kAuth, kRoot)                             \
  X(kRoleRevokePermission, "/etcdserverpb.Auth/RoleRevokePermission", kAuth, kRoot)                           \
  X(kAuthInit, "/conclave.v1.Auth/Init", kAuth, kRoot)                                                        \
  X(kAuthSignOut, "/conclave.v1.Auth/SignOut", kAuth, kRoot)                                                  \
  X(kAuthExplain, "/conclave.v1.Auth/Explain", kAuth, kKeys)                                                  \
  X(kReflection, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", kGrpcServices, kOpen)           \
  X(kReflectionAlpha, "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", kGrpcServices, kOpen) \
  X(kHealthWatch, "/grpc.health.v1.Health/Watch", kGrpcServices, kOpen)                                       \
  X(kHealthCheck, "/grpc.health.v1.Health/Check", kGrpcServices, kOpen)                                       \
  X(kLock, "/v3lockpb.Lock/Lock", kLock, kKeys)                                                               \
  X(kUnlock, "/v3lockpb.Lock/Unlock", kLock, kKeys)                                                           \
  X(kCampaign, "/v3electionpb.Election/Campaign", kElection, kKeys)                                           \
  X(kProclaim, "/v3electionpb.Election/Proclaim", kElection, kKeys)                                           \
  X(kLeader, "/v3electionpb.Election/Leader", kElection, kKeys)                                               \
  X(kObserve, "/v3electionpb.Election/Observe", kElection, kKeys)                                             \
  X(kResign, "/v3electionpb.Election/Resign", kElection, kKeys)                                               \
  X(kSessionsSession, "/conclave.v1.Sessions/Session", kSessions, kOpen)                                      \
  X(kSessionsOpen, "/conclave.v1.Sessions/Open", kSessions, kUser)                                            \
  X(kSessionsKeepAlive, "/conclave.v1.Sessions/KeepAlive", kSessions, kKeys)                                  \
  X(kSessionsClose, "/conclave.v1.Sessions/Close", kSessions, kKeys)                                          \
  X(kSessionsEvents, "/conclave.v1.Sessions/Events", kSessions, kKeys)                                        \
  X(kSessionsAttach, "/conclave.v1.Sessions/Attach", kSessions, kKeys)                                        \
  X(kSessionsCancel, "/conclave.v1.Sessions/Cancel", kSessions, kOpen)                                        \
  X(kSessionsDescribe, "/conclave.v1.Sessions/Describe", kInspection, kKeys)                                  \
  X(kSessionsList, "/conclave.v1.Sessions/List", kInspection, kUser)                                          \
  X(kSessionsKill, "/conclave.v1.Sessions/Kill", kInspection, kKeys)                                          \
  X(kLocksAcquire, "/conclave.v1.Locks/Acquire", kSessions, kKeys)                                            \
  X(kLocksRelease, "/conclave.v1.Locks/Release", kSessions, kOpen)                                            \
  X(kLocksValidate, "/conclave.v1.Locks/Validate", kInspection, kKeys)                                        \
  X(kLocksDescribe, "/conclave.v1.Locks/Describe", kInspection, kKeys)                                        \
  X(kLocksList, "/conclave.v1.Locks/List", kInspection, kKeys)                                                \
  X(kLocksForceRelease, "/conclave.v1.Locks/ForceRelease", kInspection, kKeys)                                \
  X(kLocksRequestRelease, "/conclave.v1.Locks/RequestRelease", kInspection, kKeys)                            \
  X(kElectionsCampaign, "/conclave.v1.Elections/Campaign", kSessions, kKeys)                                  \
  X(kElectionsProclaim, "/conclave.v1.Elections/Proclaim", kSessions, kKeys)                                  \
  X(kElectionsResign, "/conclave.v1.Elections/Resign", kSessions, kOpen)                                      \
  X(kElectionsTransfer, "/conclave.v1.Elections/Transfer", kSessions, kKeys)                                  \
  X(kElectionsLeader, "/conclave.v1.Elections/Leader", kInspection, kKeys)                                    \
  X(kElectionsObserve, "/conclave.v1.Elections/Observe", kSessions, kKeys)                                    \
  X(kElectionsDescribe, "/conclave.v1.Elections/Describe", kInspection, kKeys)                                \
  X(kElectionsList, "/conclave.v1.Elections/List", kInspection, kKeys)                                        \
  X(kElectionsHandOver, "/conclave.v1.Elections/HandOver", kHandOver, kKeys)                                  \
  X(kGroupsJoin, "/conclave.v1.Groups/Join", kSessions, kKeys)                                                \
  X(kGroupsUpdate, "/conclave.v1.Groups/Update", kSessions, kKeys)                                            \
  X(kGroupsLeave, "/conclave.v1.Groups/Leave", kSessions, kOpen)                                              \
  X(kGroupsView, "/conclave.v1.Groups/View", kGroups, kKeys)                                                  \
  X(kGroupsWatch, "/conclave.v1.Groups/Watch", kGroups, kKeys)                                                \
  X(kGroupsList, "/conclave.v1.Groups/List", kGroupList, kKeys)                                               \
  X(kPoolsServe, "/conclave.v1.Pools/Serve", kSessions, kKeys)                                                \
  X(kPoolsStopServing, "/conclave.v1.Pools/StopServing", kSessions, kOpen)                                    \
  X(kPoolsGiveBack, "/conclave.v1.Pools/GiveBack", kSessions, kOpen)                                          \
  X(kPoolsCreate, "/conclave.v1.Pools/Create", kPools, kKeys)                                                 \
  X(kPoolsDelete, "/conclave.v1.Pools/Delete", kPools, kKeys)                                                 \
  X(kPoolsDescribe, "/conclave.v1.Pools/Describe", kPools, kKeys)                                             \
  X(kPoolsList, "/conclave.v1.Pools/List", kPools, kUser)                                                     \
  X(kPoolsItems, "/conclave.v1.Pools/Items", kPools, kKeys)                                                   \
  X(kPoolsMove, "/conclave.v1.Pools/Move", kPools, kKeys)                                                     \
  X(kPoolsDrain, "/conclave.v1.Pools/Drain", kPools, kKeys)                                                   \
  X(kQueuesConsume, "/conclave.v1.Queues/Consume", kSessions, kKeys)                                          \
  X(kQueuesDone, "/conclave.v1.Queues/Done", kSessions, kOpen)                                                \
  X(kQueuesFailed, "/conclave.v1.Queues/Failed", kSessions, kOpen)                                            \
  X(kQueuesEnqueue, "/conclave.v1.Queues/Enqueue", kSessions, kKeys)                                          \
  X(kQueuesTake, "/conclave.v1.Queues/Take", kSessions, kKeys)                                                \
  X(kQueuesDescribe, "/conclave.v1.Queues/Describe", kQueues, kKeys)                                          \
  X(kQueuesList, "/conclave.v1.Queues/List", kQueues, kUser)                                                  \
  X(kQueuesTasks, "/conclave.v1.Queues/Tasks", kQueues, kKeys)                                                \
  X(kQueuesRetry, "/conclave.v1.Queues/Retry", kQueues, kKeys)                                                \
  X(kQueuesDelete, "/conclave.v1.Queues/Delete", kQueues, kKeys)

enum class Method : uint8_t {
#define X(identifier, path, served_by, access) identifier,
  CONCLAVE_API_METHODS(X)
#undef X
};

#define X(identifier, path, served_by, access) +1
inline constexpr size_t kMethodCount = 0 CONCLAVE_API_METHODS(X);
#undef X

[[nodiscard]] std::optional<Method> method_of(std::string_view path);
[[nodiscard]] std::string_view path_of(Method method);
[[nodiscard]] ServedBy served_by(Method method);
[[nodiscard]] Access access_of(Method method);
// Returns whether the method belongs to conclave.v1 rather than to etcd's API.
[[nodiscard]] bool is_native(Method method);
// Returns null if the method's service is not linked into this binary.
[[nodiscard]] const google::protobuf::MethodDescriptor* descriptor_of(Method method);

}  // namespace conclave::api
