#include "node/leases/retire_sessions.h"

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/assert.h"
#include "coordination/claims/session_claims.h"
#include "coordination/claims/shared_lock_queue.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/recipe.h"
#include "coordination/common/retired_sessions.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "keyspace/commands/command.h"
#include "keyspace/interface.h"
#include "node/leases/lease_checkpoints.h"

namespace conclave::node {
namespace {

void apply_now(keyspace::Keyspace& keyspace, const coordination::CommandBuilder& command) {
  const SharedBytes bytes = keyspace::encode_command({.kind = keyspace::CommandKind::kInternal}, command.build());
  bool is_done = keyspace.apply(keyspace.applied().next(), Term(), bytes);
  while (!is_done) is_done = keyspace.run_slice();
  ASSERT(keyspace.reply().error == keyspace::ErrorId::kNone);
}

// All waiters are found first, because withdrawing one can turn a later one into a holder.
void withdraw_waiting_claims(keyspace::Keyspace& keyspace, const std::vector<keyspace::Session>& sessions) {
  const keyspace::KeyspaceView view(keyspace);
  std::map<std::string, std::set<std::string>> held_keys_by_name;
  std::vector<std::pair<SessionId, std::string>> waiters;
  for (const keyspace::Session& session : sessions) {
    for (const std::string& key : view.lease_keys(session.lease, {}, SIZE_MAX)) {
      const std::string name(coordination::name_of(key));
      if (key != coordination::claim_key(name, session.lease)) continue;
      const auto [held_keys, is_new] = held_keys_by_name.try_emplace(name);
      if (is_new) {
        for (const keyspace::KeyValue& holder : coordination::holders_of(view, name, SIZE_MAX)) {
          held_keys->second.emplace(holder.key);
        }
      }
      if (!held_keys->second.contains(key)) waiters.emplace_back(session.id, name);
    }
  }
  for (const auto& [session, name] : waiters) {
    coordination::CommandBuilder command;
    coordination::erase_claim(command, view, session, name);
    apply_now(keyspace, command);
  }
}

// The leader chooses by these records who gets a term, a task or an item.
void withdraw_offers(keyspace::Tables& tables, LeaseId lease) {
  const std::set<std::string, std::less<>> keys = tables.visible_lease(lease)->records;
  for (const std::string& key : keys) {
    if (key.starts_with(coordination::kCandidateRecordPrefix) || key.starts_with(coordination::kConsumerRecordPrefix)) {
      tables.erase_record(key);
    } else if (key.starts_with(coordination::kWorkerRecordPrefix)) {
      // A worker stays listed, so that its items can wait for a successor of its name.
      const keyspace::Record& record = *tables.visible_record(key);
      coordination::WorkerRecord worker;
      if (!decode(record.value, worker)) continue;
      worker.capacity = 0;
      tables.put_record(key, encode(worker), lease, record.last_write_index);
    }
  }
}

}  // namespace

void retire_sessions(keyspace::Keyspace& keyspace) {
  keyspace::Tables& tables = keyspace.tables();
  std::vector<keyspace::Session> sessions;
  sessions.reserve(tables.sessions().size());
  for (const auto& [id, session] : tables.sessions()) sessions.push_back(session);
  withdraw_waiting_claims(keyspace, sessions);
  for (keyspace::Session& session : sessions) {
    if (keyspace.lease_keys(session.lease, {}, 1).empty()) {
      apply_now(keyspace, coordination::CommandBuilder().revoke(session.lease));
      continue;
    }
    withdraw_offers(tables, session.lease);
    // The client may have renewed the lease since its checkpoint, so it gets its full TTL.
    tables.erase_record(checkpoint_key(session.lease));
    session.secret_hash = {};
    tables.open_session(std::move(session));
  }
}

void pause_grants(keyspace::Keyspace& keyspace, Duration length) {
  LeaseId lease;
  for (uint64_t salt = 0; !lease.is_set() || keyspace.lease(lease); ++salt)
    lease = coordination::derive_internal_lease_id(LeaseId(), keyspace.applied(), salt);
  coordination::CommandBuilder command;
  command.grant(lease, to_milliseconds(length)).put_record(coordination::kGrantPauseRecordKey, {}, lease);
  apply_now(keyspace, command);
}

}  // namespace conclave::node
