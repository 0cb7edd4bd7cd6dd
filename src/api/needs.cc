#include "api/needs.h"

#include "conclave/v1/auth.pb.h"
#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"
#include "etcd/rpc.pb.h"
#include "keyspace/validate.h"
#include "layers/pool_records.h"

namespace conclave::api {
namespace {

using access::Check;
using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::KeyRange;

template <class Message>
Message parsed(ByteView bytes) {
  Message message;
  if (!message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) message.Clear();
  return message;
}

SessionId session_of(int64_t number) {
  return SessionId(static_cast<uint64_t>(number));
}

Check& need_name(Check& check, ByteView name) {
  return check.need_read_name(name).need_write_name(name);
}

// Like etcd, we report an invalid request before checking permissions, even to an unauthenticated client.
Check& need_command(Check& check, CommandKind kind, ByteView message) {
  std::string storage;
  ByteView canonical;
  if (keyspace::normalise(kind, message, storage, canonical) != ErrorId::kNone) return check;
  return check.need_command(kind, canonical);
}

Check& need_range(Check& check, ByteView message) {
  keyspace::RangeRequest range;
  std::string storage;
  ErrorId error = keyspace::parse_and_validate(message, range);
  if (ByteView canonical;
      error == ErrorId::kMalformed && keyspace::normalise_range(message, storage, canonical) == ErrorId::kNone) {
    error = keyspace::parse_and_validate(canonical, range);
  }
  return error == ErrorId::kNone ? check.need_read(KeyRange::of(range.key, range.range_end)) : check;
}

Check& need_watch(Check& check, const etcdserverpb::WatchRequest& request) {
  if (!request.has_create_request()) return check;
  return check.need_read(KeyRange::of(request.create_request().key(), request.create_request().range_end()));
}

template <class Request>
Check& need_claim(Check& check, const Request& request) {
  return need_name(check, request.name()).need_write_lease(LeaseId(request.lease()));
}

Check& need_leader_key(Check& check, const v3electionpb::LeaderKey& leader) {
  return check.need_read({.begin = leader.key()}).need_write({.begin = leader.key()});
}

Check& need_by_request(Check& check, Method method, ByteView message) {
  switch (method) {
    // ---- etcd's services ----
    case Method::kRange:
    case Method::kRangeStream:
      return need_range(check, message);
    case Method::kPut:
      return need_command(check, CommandKind::kPut, message);
    case Method::kDeleteRange:
      return need_command(check, CommandKind::kDeleteRange, message);
    case Method::kTxn:
      return need_command(check, CommandKind::kTxn, message);
    case Method::kWatch:
      return need_watch(check, parsed<etcdserverpb::WatchRequest>(message));
    case Method::kLeaseRevoke:
      return need_command(check, CommandKind::kLeaseRevoke, message);
    case Method::kLeaseKeepAlive:
      return check.need_write_lease(LeaseId(parsed<etcdserverpb::LeaseKeepAliveRequest>(message).id()));
    case Method::kLeaseTimeToLive: {
      const auto request = parsed<etcdserverpb::LeaseTimeToLiveRequest>(message);
      return request.keys() ? check.need_read_lease(LeaseId(request.id())) : check.need_user();
    }
    case Method::kAlarm: {
      const bool only_asks = parsed<etcdserverpb::AlarmRequest>(message).action() == etcdserverpb::AlarmRequest::GET;
      return only_asks ? check.need_user() : check.need_root();
    }
    case Method::kUserGet:
      return check.need_user_named(parsed<etcdserverpb::AuthUserGetRequest>(message).name());
    case Method::kRoleGet:
      return check.need_role(parsed<etcdserverpb::AuthRoleGetRequest>(message).role());
    case Method::kLock:
      return need_claim(check, parsed<v3lockpb::LockRequest>(message));
    case Method::kUnlock:
      return check.need_write({.begin = parsed<v3lockpb::UnlockRequest>(message).key()});
    case Method::kCampaign:
      return need_claim(check, parsed<v3electionpb::CampaignRequest>(message));
    case Method::kProclaim: {
      const auto request = parsed<v3electionpb::ProclaimRequest>(message);
      return need_leader_key(check, request.leader()).need_write_lease(LeaseId(request.leader().lease()));
    }
    case Method::kResign:
      return need_leader_key(check, parsed<v3electionpb::ResignRequest>(message).leader());
    case Method::kLeader:
    case Method::kObserve:
      return check.need_read_name(parsed<v3electionpb::LeaderRequest>(message).name());

    // ---- conclave.v1 ----
    case Method::kAuthExplain:
      return check.need_user_named(parsed<v1::ExplainAccess>(message).user());
    case Method::kSessionsKeepAlive:
      return check.need_session(session_of(parsed<v1::KeepSession>(message).identity().session()));
    case Method::kSessionsClose:
    case Method::kSessionsEvents:
      return check.need_session(session_of(parsed<v1::SessionIdentity>(message).session()));
    case Method::kSessionsDescribe:
      return check.need_read_lease(LeaseId(parsed<v1::DescribeSession>(message).session()));
    case Method::kSessionsKill:
      return check.need_write_lease(LeaseId(parsed<v1::KillSession>(message).session()));
    case Method::kLocksValidate:
      return check.need_read_name(parsed<v1::ValidateLock>(message).name());
    case Method::kLocksDescribe:
      return check.need_read_name(parsed<v1::DescribeLock>(message).name());
    case Method::kLocksList:
      return check.need_read_prefix(parsed<v1::ListLocks>(message).prefix());
    case Method::kLocksForceRelease:
      return check.need_write_name(parsed<v1::ForceReleaseLock>(message).name());
    case Method::kLocksRequestRelease:
      return check.need_write_name(parsed<v1::RequestReleaseOfLock>(message).name());
    case Method::kElectionsLeader:
      return check.need_read_name(parsed<v1::GetLeader>(message).name());
    case Method::kElectionsObserve:
      return check.need_read_name(parsed<v1::ObserveElection>(message).name());
    case Method::kElectionsDescribe:
      return check.need_read_name(parsed<v1::DescribeElection>(message).name());
    case Method::kElectionsList:
      return check.need_read_prefix(parsed<v1::ListElections>(message).prefix());
    case Method::kGroupsView:
      return check.need_read_name(parsed<v1::ViewGroup>(message).group());
    case Method::kGroupsWatch:
      return check.need_read_name(parsed<v1::WatchGroup>(message).group());
    case Method::kPoolsCreate:
      return check.need_write_name(parsed<v1::CreatePool>(message).name());
    case Method::kPoolsDelete:
      return check.need_write_name(parsed<v1::DeletePool>(message).name());
    case Method::kPoolsDescribe:
      return check.need_read_name(parsed<v1::DescribePool>(message).name());
    case Method::kPoolsItems:
      return check.need_read_name(parsed<v1::ListItems>(message).pool());
    case Method::kPoolsMove:
      return check.need_write_name(parsed<v1::MoveItem>(message).pool());
    case Method::kPoolsDrain:
      return check.need_write_name(parsed<v1::DrainWorker>(message).pool());
    case Method::kQueuesDescribe:
      return check.need_read_name(parsed<v1::DescribeQueue>(message).name());
    case Method::kQueuesTasks:
      return check.need_read_name(parsed<v1::ListTasks>(message).queue());
    case Method::kQueuesRetry:
      return check.need_write_name(parsed<v1::RetryTasks>(message).queue());
    case Method::kQueuesDelete:
      return check.need_write_name(parsed<v1::DeleteQueue>(message).name());

    // These operations check key permissions when they are planned, because a retry of an applied one must still
    // succeed.
    case Method::kLocksAcquire:
    case Method::kElectionsCampaign:
    case Method::kElectionsProclaim:
    case Method::kElectionsTransfer:
    case Method::kGroupsJoin:
    case Method::kGroupsUpdate:
    case Method::kPoolsServe:
    case Method::kQueuesEnqueue:
    case Method::kQueuesTake:
      return check.need_user();
    case Method::kQueuesConsume:
      return parsed<v1::ConsumeRequest>(message).consume().capacity() == 0 ? check : check.need_user();

    default:
      return check.need_root();  // a method that is missing above is restricted to root
  }
}

Check& need_by_operation(Check& check, const v1::SessionRequest& request) {
  using What = v1::SessionRequest::WhatCase;
  const auto own_session = [&]() -> Check& { return check.need_session(session_of(request.session())); };
  switch (request.what_case()) {
    case What::kOpen:
      return check.need_user();
    case What::kAttach:
      return own_session();
    case What::kObserve:
      return check.need_read_name(request.observe().name());
    case What::kAcquire:
      for (const std::string& name : request.acquire().names()) need_name(check, name);
      return own_session();
    case What::kCampaign:
      return need_name(own_session(), request.campaign().name());
    case What::kProclaim:
      return need_name(own_session(), request.proclaim().name());
    case What::kTransfer:
      return need_name(own_session(), request.transfer().name());
    case What::kJoin:
      return own_session().need_write_name(request.join().group());
    case What::kUpdate:
      return own_session().need_write_name(request.update().group());
    case What::kServe:
      return need_name(own_session(), request.serve().pool())
          .need_write_name(layers::workers_group(request.serve().pool()));
    case What::kConsume:
      if (request.consume().capacity() == 0) return check;
      for (const std::string& queue : request.consume().queues()) need_name(check, queue);
      return own_session();
    case What::kEnqueue:
      return own_session().need_write_name(request.enqueue().queue());
    // Access was checked when the session attached, and releasing must work even after a permission is revoked.
    case What::kKeepAlive:
    case What::kClose:
    case What::kDetach:
    case What::kStopObserving:
    case What::kCancel:
    case What::kRelease:
    case What::kResign:
    case What::kLeave:
    case What::kStopServing:
    case What::kGiveBack:
    case What::kDone:
    case What::kFailed:
    case What::WHAT_NOT_SET:
      break;
  }
  return check;
}

}  // namespace

void add_needs(Check& check, Method method, ByteView message) {
  if (check.allows_everything()) return;
  switch (access_of(method)) {
    case Access::kOpen:
      break;
    case Access::kUser:
      check.need_user();
      break;
    case Access::kRoot:
      check.need_root();
      break;
    case Access::kKeys:
      need_by_request(check, method, message);
      break;
  }
}

void add_needs(Check& check, const v1::SessionRequest& request) {
  if (!check.allows_everything()) need_by_operation(check, request);
}

}  // namespace conclave::api
