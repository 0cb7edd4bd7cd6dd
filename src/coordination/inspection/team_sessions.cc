#include "coordination/inspection/team_sessions.h"

#include <algorithm>
#include <string>

#include "base/key_layout.h"
#include "coordination/common/claim_record.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "keyspace/tables/clearance.h"

namespace conclave::coordination {
namespace {

// This covers claims, members, tasks and items.
bool has_keys_only_in(const keyspace::Namespace& space, const keyspace::Lease& lease) {
  keyspace::KeySet owned;
  const auto add = [&owned](const std::string& prefix) {
    for (const std::string& begin : {prefix, std::string(kOwnershipKeyPrefix) + prefix}) {
      const keyspace::OwnedRange range = keyspace::main_range_of({.prefix = begin});
      owned.add(keyspace::KeyRange::of(range.begin, range.end));
    }
  };
  add(space.prefix);
  std::ranges::for_each(space.side_prefixes, add);
  return keyspace::covers_lease_keys(owned, lease);
}

bool is_registered_only_in(const keyspace::Namespace& space, const keyspace::Lease& lease,
                           const keyspace::Tables& tables) {
  for (const std::string_view kind : {kCandidateRecordPrefix, kWorkerRecordPrefix}) {
    for (auto at = lease.records.lower_bound(kind); at != lease.records.end() && at->starts_with(kind); ++at) {
      if (tables.namespaces().of_record(*at) != &space) return false;
    }
  }
  const keyspace::Record* const record = tables.visible_record(consumer_record_key(lease.id));
  if (record == nullptr) return true;
  const auto is_inside = [&](const std::string& queue) { return tables.namespaces().of_name(queue) == &space; };
  ConsumerRecord consumer;
  return decode(record->value, consumer) && std::ranges::all_of(consumer.queues, is_inside);
}

}  // namespace

bool is_team_session(const access::Check& caller, LeaseId id) {
  const access::Rights* const rights = caller.rights();
  if (rights == nullptr) return false;
  const keyspace::Tables& tables = caller.tables();
  const keyspace::Lease* const lease = tables.visible_lease(id);
  if (lease == nullptr || !lease->session.is_set()) return false;
  const keyspace::Namespace* const space = tables.namespaces().of_lease(*lease);
  if (space == nullptr) return false;
  const keyspace::OwnedRange prefix = keyspace::main_range_of(*space);
  const keyspace::KeyRange range = keyspace::KeyRange::of(prefix.begin, prefix.end);
  return rights->readable.covers(range) && rights->writable.covers(range) && has_keys_only_in(*space, *lease) &&
         is_registered_only_in(*space, *lease, tables);
}

}  // namespace conclave::coordination
