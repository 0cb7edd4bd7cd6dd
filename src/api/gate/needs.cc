#include "api/gate/needs.h"

#include "conclave/v1/session.pb.h"
#include "coordination/inspection/team_sessions.h"
#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"
#include "etcd/rpc.pb.h"
#include "keyspace/commands/validate.h"

namespace conclave::api::needs {
namespace {

using access::Check;
using keyspace::ErrorId;
using keyspace::KeyRange;

Check& require_leader_key_access(Check& check, const v3electionpb::LeaderKey& leader) {
  return check.require_read({.begin = leader.key()}).require_write({.begin = leader.key()});
}

}  // namespace

void nothing(Check&, ByteView) {}

void user(Check& check, ByteView) {
  check.require_user();
}

void root(Check& check, ByteView) {
  check.require_root();
}

void backup(Check& check, ByteView) {
  check.require_backup_role();
}

// Like etcd, we report an invalid request before checking permissions, even to an unauthenticated client.
void require_command(Check& check, keyspace::CommandKind kind, ByteView message) {
  std::string storage;
  ByteView canonical;
  if (keyspace::normalise(kind, message, storage, canonical) == ErrorId::kNone) check.require_command(kind, canonical);
}

void range(Check& check, ByteView message) {
  keyspace::RangeRequest request;
  std::string storage;
  ErrorId error = keyspace::parse_and_validate(message, request);
  if (ByteView canonical;
      error == ErrorId::kMalformed && keyspace::normalise_range(message, storage, canonical) == ErrorId::kNone) {
    error = keyspace::parse_and_validate(canonical, request);
  }
  if (error == ErrorId::kNone) check.require_read(KeyRange::of(request.key, request.range_end));
}

void watch(Check& check, ByteView message) {
  const auto request = parse_message<etcdserverpb::WatchRequest>(message);
  if (!request.has_create_request()) return;
  check.require_read(KeyRange::of(request.create_request().key(), request.create_request().range_end()));
}

void lease_time_to_live(Check& check, ByteView message) {
  const auto request = parse_message<etcdserverpb::LeaseTimeToLiveRequest>(message);
  const LeaseId lease(request.id());
  request.keys() ? coordination::require_describe_session(check, lease) : check.require_see_lease(lease);
}

void alarm(Check& check, ByteView message) {
  const bool only_asks = parse_message<etcdserverpb::AlarmRequest>(message).action() == etcdserverpb::AlarmRequest::GET;
  only_asks ? check.require_user() : check.require_root();
}

void unlock(Check& check, ByteView message) {
  check.require_write({.begin = parse_message<v3lockpb::UnlockRequest>(message).key()});
}

void proclaim(Check& check, ByteView message) {
  const auto request = parse_message<v3electionpb::ProclaimRequest>(message);
  require_leader_key_access(check, request.leader()).require_write_lease(LeaseId(request.leader().lease()));
}

void resign(Check& check, ByteView message) {
  require_leader_key_access(check, parse_message<v3electionpb::ResignRequest>(message).leader());
}

void describe_session(Check& check, ByteView message) {
  coordination::require_describe_session(check, LeaseId(parse_message<v1::DescribeSession>(message).session()));
}

void break_session(Check& check, ByteView message) {
  coordination::require_end_session(check, LeaseId(parse_message<v1::BreakSession>(message).session()));
}

void kill_session(Check& check, ByteView message) {
  coordination::require_end_session(check, LeaseId(parse_message<v1::KillSession>(message).session()));
}

void keep_session(Check& check, ByteView message) {
  check.require_session(SessionId(static_cast<uint64_t>(parse_message<v1::KeepSession>(message).identity().session())));
}

// With a capacity of zero it only stops consuming, which must work for a user that has been deleted.
void consume(Check& check, ByteView message) {
  if (parse_message<v1::ConsumeRequest>(message).consume().capacity() != 0) check.require_user();
}

}  // namespace conclave::api::needs
