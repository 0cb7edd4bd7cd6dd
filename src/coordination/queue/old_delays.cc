#include "coordination/queue/old_delays.h"

#include <algorithm>
#include <chrono>

#include "base/mark.h"
#include "coordination/common/timer_record.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {
namespace {

constexpr size_t kConversionsPerCommandMax = 32;

}  // namespace

OldDelays::OldDelays(const SessionParts& parts)
    : options_(parts.options), backend_(parts.backend), pacer_(kConversionsPerCommandMax) {}

void OldDelays::on_applied(Instant now, const keyspace::Applied& applied) {
  for (const keyspace::RecordChange& change : applied.effects.records) {
    if (!change.key.starts_with(kDelayRecordPrefix)) continue;
    if (const keyspace::Record* const record = backend_.view().system_record(change.key))
      note_lease(now, record->lease);
  }
  if (leases_to_convert_.empty()) return;
  for (const LeaseId lease : applied.effects.leases_ended) leases_to_convert_.erase(lease);
}

void OldDelays::note_lease(Instant now, LeaseId lease) {
  const std::optional<keyspace::LeaseInfo> found = backend_.view().lease(lease);
  if (found) leases_to_convert_.try_emplace(lease, now + with_drift_margin(std::chrono::milliseconds(found->ttl_ms)));
}

void OldDelays::work(Instant now) {
  if (!next_key_to_load_) return;
  const std::string from = *std::exchange(next_key_to_load_, std::nullopt);
  size_t count = 0;
  backend_.view().scan_records(kDelayRecordPrefix, from, SIZE_MAX, [&](ByteView key, const keyspace::Record& record) {
    if (++count > options_.pool_keys_per_turn) {
      next_key_to_load_.emplace(key);
      return false;
    }
    note_lease(now, record.lease);
    return true;
  });
}

bool OldDelays::has_decisions() const {
  return is_leader_ && !leases_to_convert_.empty() && pacer_.may_propose();
}

std::optional<Proposal> OldDelays::next_proposal(Instant now) {
  if (!has_decisions()) return std::nullopt;
  CommandBuilder command;
  bool is_needed = false;
  auto at = leases_to_convert_.begin();
  for (size_t left = pacer_.batch_size(); left > 0 && at != leases_to_convert_.end(); --left) {
    // A snapshot can have ended the lease unseen.
    if (!backend_.view().lease(at->first)) {
      at = leases_to_convert_.erase(at);
      continue;
    }
    add_conversion(now, at->first, at->second, command);
    is_needed = true;
    ++at;
  }
  if (!is_needed) return std::nullopt;
  REACHED(queue_old_delay_converted);
  return Proposal{.command = command.build(),
                  .on_finished = [this, number = pacer_.begin()](Instant finished_at, ProposalOutcome outcome) {
                    (void)pacer_.finish(finished_at, number, outcome);
                  }};
}

void OldDelays::add_conversion(Instant now, LeaseId lease, Instant ends_by, CommandBuilder& command) const {
  const keyspace::View& view = backend_.view();
  command.if_lease_exists(lease).revoke(lease);
  view.scan_lease_records(lease, kDelayRecordPrefix, 1, [&](ByteView key, const keyspace::Record& record) {
    const std::optional<TaskName> name = parse_task_record_key(key, kDelayRecordPrefix);
    if (!name || ends_by <= now) return false;
    const std::optional<keyspace::KeyValue> task = view.get(item_key(name->queue, name->task));
    if (!task || !delay_applies_to(kDelayRecordPrefix, record.value, *task)) return false;
    command.if_mod_revision(task->key, task->mod)
        .put_record(task_timer_key(*name), encode_task_timer(without_drift_margin(ends_by - now), task->mod), {});
    return false;
  });
}

}  // namespace conclave::coordination
