#include "api/auth/needs.h"

#include "conclave/v1/auth.pb.h"
#include "coordination/pool/pool_records.h"
#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"
#include "etcd/rpc.pb.h"
#include "keyspace/validate.h"

namespace conclave::api {
namespace {

using access::Check;
using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::KeyRange;

template <class Message>
Message parse_message(ByteView bytes) {
  Message message;
  if (!message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) message.Clear();
  return message;
}

SessionId session_of(int64_t number) {
  return SessionId(static_cast<uint64_t>(number));
}

Check& require_read_write_below(Check& check, ByteView name) {
  return check.require_read_below(name).require_write_below(name);
}

// Like etcd, we report an invalid request before checking permissions, even to an unauthenticated client.
Check& require_command(Check& check, CommandKind kind, ByteView message) {
  std::string storage;
  ByteView canonical;
  if (keyspace::normalise(kind, message, storage, canonical) != ErrorId::kNone) return check;
  return check.require_command(kind, canonical);
}

Check& require_range_access(Check& check, ByteView message) {
  keyspace::RangeRequest range;
  std::string storage;
  ErrorId error = keyspace::parse_and_validate(message, range);
  if (ByteView canonical;
      error == ErrorId::kMalformed && keyspace::normalise_range(message, storage, canonical) == ErrorId::kNone) {
    error = keyspace::parse_and_validate(canonical, range);
  }
  return error == ErrorId::kNone ? check.require_read(KeyRange::of(range.key, range.range_end)) : check;
}

Check& require_watch_access(Check& check, const etcdserverpb::WatchRequest& request) {
  if (!request.has_create_request()) return check;
  return check.require_read(KeyRange::of(request.create_request().key(), request.create_request().range_end()));
}

template <class Request>
Check& require_claim_access(Check& check, const Request& request) {
  return require_read_write_below(check, request.name()).require_write_lease(LeaseId(request.lease()));
}

Check& require_leader_key_access(Check& check, const v3electionpb::LeaderKey& leader) {
  return check.require_read({.begin = leader.key()}).require_write({.begin = leader.key()});
}

Check& require_request_access(Check& check, Method method, ByteView message) {
  switch (method) {
    // ---- etcd's services ----
    case Method::kRange:
    case Method::kRangeStream:
      return require_range_access(check, message);
    case Method::kPut:
      return require_command(check, CommandKind::kPut, message);
    case Method::kDeleteRange:
      return require_command(check, CommandKind::kDeleteRange, message);
    case Method::kTxn:
      return require_command(check, CommandKind::kTxn, message);
    case Method::kWatch:
      return require_watch_access(check, parse_message<etcdserverpb::WatchRequest>(message));
    case Method::kLeaseRevoke:
      return require_command(check, CommandKind::kLeaseRevoke, message);
    case Method::kLeaseKeepAlive:
      return check.require_write_lease(LeaseId(parse_message<etcdserverpb::LeaseKeepAliveRequest>(message).id()));
    case Method::kLeaseTimeToLive: {
      const auto request = parse_message<etcdserverpb::LeaseTimeToLiveRequest>(message);
      return request.keys() ? check.require_read_lease(LeaseId(request.id())) : check.require_user();
    }
    case Method::kAlarm: {
      const bool only_asks =
          parse_message<etcdserverpb::AlarmRequest>(message).action() == etcdserverpb::AlarmRequest::GET;
      return only_asks ? check.require_user() : check.require_root();
    }
    case Method::kUserGet:
      return check.require_user_named(parse_message<etcdserverpb::AuthUserGetRequest>(message).name());
    case Method::kRoleGet:
      return check.require_role(parse_message<etcdserverpb::AuthRoleGetRequest>(message).role());
    case Method::kLock:
      return require_claim_access(check, parse_message<v3lockpb::LockRequest>(message));
    case Method::kUnlock:
      return check.require_write({.begin = parse_message<v3lockpb::UnlockRequest>(message).key()});
    case Method::kCampaign:
      return require_claim_access(check, parse_message<v3electionpb::CampaignRequest>(message));
    case Method::kProclaim: {
      const auto request = parse_message<v3electionpb::ProclaimRequest>(message);
      return require_leader_key_access(check, request.leader()).require_write_lease(LeaseId(request.leader().lease()));
    }
    case Method::kResign:
      return require_leader_key_access(check, parse_message<v3electionpb::ResignRequest>(message).leader());
    case Method::kLeader:
    case Method::kObserve:
      return check.require_read_below(parse_message<v3electionpb::LeaderRequest>(message).name());

    // ---- conclave.v1 ----
    case Method::kAuthExplain:
      return check.require_user_named(parse_message<v1::ExplainAccess>(message).user());
    case Method::kSessionsKeepAlive:
      return check.require_session(session_of(parse_message<v1::KeepSession>(message).identity().session()));
    case Method::kSessionsClose:
    case Method::kSessionsEvents:
      return check.require_session(session_of(parse_message<v1::SessionIdentity>(message).session()));
    case Method::kSessionsAttach:
      return check.require_session(session_of(parse_message<v1::AttachRequest>(message).session()));
    case Method::kSessionsDescribe:
      return check.require_read_lease(LeaseId(parse_message<v1::DescribeSession>(message).session()));
    case Method::kSessionsKill:
      return check.require_write_lease(LeaseId(parse_message<v1::KillSession>(message).session()));
    case Method::kLocksValidate:
      return check.require_read_below(parse_message<v1::ValidateLock>(message).name());
    case Method::kLocksDescribe:
      return check.require_read_below(parse_message<v1::DescribeLock>(message).name());
    case Method::kLocksList:
      return check.require_read_prefix(parse_message<v1::ListLocks>(message).prefix());
    case Method::kLocksForceRelease:
      return check.require_write_below(parse_message<v1::ForceReleaseLock>(message).name());
    case Method::kLocksRequestRelease:
      return check.require_write_below(parse_message<v1::RequestReleaseOfLock>(message).name());
    case Method::kElectionsLeader:
      return check.require_read_below(parse_message<v1::GetLeader>(message).name());
    case Method::kElectionsObserve:
      return check.require_read_below(parse_message<v1::ObserveElection>(message).name());
    case Method::kElectionsDescribe:
      return check.require_read_below(parse_message<v1::DescribeElection>(message).name());
    case Method::kElectionsList:
      return check.require_read_prefix(parse_message<v1::ListElections>(message).prefix());
    case Method::kElectionsHandOver:
      return require_read_write_below(check, parse_message<v1::HandOverElection>(message).name());
    case Method::kGroupsList:
      return check.require_read_prefix(parse_message<v1::ListGroups>(message).prefix());
    case Method::kGroupsView:
      return check.require_read_below(parse_message<v1::ViewGroup>(message).group());
    case Method::kGroupsWatch:
      return check.require_read_below(parse_message<v1::WatchGroup>(message).group());
    case Method::kPoolsCreate:
      return check.require_write_below(parse_message<v1::CreatePool>(message).name());
    case Method::kPoolsDelete:
      return check.require_write_below(parse_message<v1::DeletePool>(message).name());
    case Method::kPoolsDescribe:
      return check.require_read_below(parse_message<v1::DescribePool>(message).name());
    case Method::kPoolsItems:
      return check.require_read_below(parse_message<v1::ListItems>(message).pool());
    case Method::kPoolsMove:
      return check.require_write_below(parse_message<v1::MoveItem>(message).pool());
    case Method::kPoolsDrain:
      return check.require_write_below(parse_message<v1::DrainWorker>(message).pool());
    case Method::kQueuesDescribe:
      return check.require_read_below(parse_message<v1::DescribeQueue>(message).name());
    case Method::kQueuesTasks:
      return check.require_read_below(parse_message<v1::ListTasks>(message).queue());
    case Method::kQueuesRetry:
      return check.require_write_below(parse_message<v1::RetryTasks>(message).queue());
    case Method::kQueuesDelete:
      return check.require_write_below(parse_message<v1::DeleteQueue>(message).name());

    // Key permissions for these operations are checked later, during planning, because the retry of an operation that
    // was already applied must succeed even if the permission is gone.
    case Method::kLocksAcquire:
    case Method::kElectionsCampaign:
    case Method::kElectionsProclaim:
    case Method::kElectionsTransfer:
    case Method::kGroupsJoin:
    case Method::kGroupsUpdate:
    case Method::kPoolsServe:
    case Method::kQueuesEnqueue:
    case Method::kQueuesTake:
      return check.require_user();
    case Method::kQueuesConsume:
      return parse_message<v1::ConsumeRequest>(message).consume().capacity() == 0 ? check : check.require_user();

    default:
      return check.require_root();  // a method that is missing above is restricted to root
  }
}

Check& require_operation_access(Check& check, const v1::SessionRequest& request) {
  using OperationKind = v1::SessionRequest::WhatCase;
  const auto own_session = [&]() -> Check& { return check.require_session(session_of(request.session())); };
  switch (request.what_case()) {
    case OperationKind::kOpen:
      return check.require_user();
    case OperationKind::kAttach:
      return own_session();
    case OperationKind::kObserve:
      return check.require_read_below(request.observe().name());
    case OperationKind::kAcquire:
      for (const std::string& name : request.acquire().names()) require_read_write_below(check, name);
      return own_session();
    case OperationKind::kCampaign:
      return require_read_write_below(own_session(), request.campaign().name());
    case OperationKind::kProclaim:
      return require_read_write_below(own_session(), request.proclaim().name());
    case OperationKind::kTransfer:
      return require_read_write_below(own_session(), request.transfer().name());
    case OperationKind::kJoin:
      return own_session().require_write_below(request.join().group());
    case OperationKind::kUpdate:
      return own_session().require_write_below(request.update().group());
    case OperationKind::kServe:
      return require_read_write_below(own_session(), request.serve().pool())
          .require_write_below(coordination::worker_group_name(request.serve().pool()));
    case OperationKind::kConsume:
      if (request.consume().capacity() == 0) return check;
      for (const std::string& queue : request.consume().queues()) require_read_write_below(check, queue);
      return own_session();
    case OperationKind::kEnqueue:
      return own_session().require_write_below(request.enqueue().queue());
    // Access was checked when the session attached, and releasing must work even after a permission is revoked.
    case OperationKind::kKeepAlive:
    case OperationKind::kClose:
    case OperationKind::kDetach:
    case OperationKind::kStopObserving:
    case OperationKind::kCancel:
    case OperationKind::kRelease:
    case OperationKind::kResign:
    case OperationKind::kLeave:
    case OperationKind::kStopServing:
    case OperationKind::kGiveBack:
    case OperationKind::kDone:
    case OperationKind::kFailed:
    case OperationKind::WHAT_NOT_SET:
      break;
  }
  return check;
}

}  // namespace

void add_access_requirements(Check& check, Method method, ByteView message) {
  if (check.allows_everything()) return;
  switch (access_of(method)) {
    case Access::kOpen:
      break;
    case Access::kUser:
      check.require_user();
      break;
    case Access::kRoot:
      check.require_root();
      break;
    case Access::kKeys:
      require_request_access(check, method, message);
      break;
  }
}

void add_access_requirements(Check& check, const v1::SessionRequest& request) {
  if (!check.allows_everything()) require_operation_access(check, request);
}

}  // namespace conclave::api
