#include "api/admission/grant_pause.h"

#include <algorithm>

#include "base/claim_name.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/retired_sessions.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/common/requests.h"

namespace conclave::api {
namespace {

bool puts_claim(const keyspace::PutRequest& put) {
  const LeaseId lease(put.lease);
  return lease.is_set() && (is_named_after_lease(put.key, lease) || is_named_after_lease_in_decimal(put.key, lease));
}

// Many of etcd's clients make a lock of one key, which they put with a lease if it does not exist.
bool asks_for_grant(const keyspace::ParsedTxn& transaction) {
  return std::ranges::any_of(transaction.puts, [&transaction](const keyspace::PutRequest& put) {
    return transaction.compares.empty() ? puts_claim(put) : put.lease != 0;
  });
}

// The leader gives terms, items and tasks only to the sessions that have these records, and a restore leaves none.
bool asks_for_grant(const keyspace::InternalCommand& command) {
  return std::ranges::any_of(command.operations, [](const keyspace::InternalOperation& operation) {
    using enum keyspace::InternalOperation::Kind;
    if (operation.kind == kPut) return operation.lease.is_set();
    return operation.kind == kRecordPut && (operation.key.starts_with(coordination::kCandidateRecordPrefix) ||
                                            operation.key.starts_with(coordination::kWorkerRecordPrefix) ||
                                            operation.key.starts_with(coordination::kConsumerRecordPrefix));
  });
}

}  // namespace

bool is_paused_grant(const keyspace::Keyspace& keyspace, keyspace::CommandKind kind, ByteView canonical) {
  using keyspace::CommandKind;
  using keyspace::ErrorId;
  if (!coordination::are_grants_paused(keyspace.tables())) return false;
  if (keyspace::PutRequest put; kind == CommandKind::kPut)
    return keyspace::parse(canonical, put) == ErrorId::kNone && puts_claim(put);
  if (keyspace::ParsedTxn transaction; kind == CommandKind::kTxn)
    return keyspace::parse(canonical, transaction) == ErrorId::kNone && asks_for_grant(transaction);
  keyspace::InternalCommand command;
  return kind == CommandKind::kInternal && keyspace::decode(canonical, command) == ErrorId::kNone &&
         asks_for_grant(command);
}

}  // namespace conclave::api
