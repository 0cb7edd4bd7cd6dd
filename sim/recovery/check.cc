#include "sim/recovery/check.h"

#include <optional>
#include <utility>

#include <fmt/format.h>

#include "coordination/common/recipe.h"
#include "coordination/inspection/listing.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::sim {
namespace {

uint32_t attempts_of(const keyspace::View& view, const std::string& task) {
  const keyspace::Record* const found = view.system_record(coordination::task_record_key(kRecoveryQueue, task));
  coordination::TaskRecord record;
  return found != nullptr && decode(found->value, record) ? record.attempts : 0;
}

// The clients take only exclusive locks, so the oldest claim is the holder.
bool is_waiting_claim(const keyspace::View& view, const keyspace::KeyValue& key) {
  if (!coordination::is_on_original_lease(key)) return false;
  const std::string prefix = coordination::claim_prefix(coordination::name_of(key.key));
  const std::string end = coordination::claim_prefix_end(prefix);
  return view.oldest(keyspace::KeyRange::of(prefix, end))->key != key.key;
}

}  // namespace

void RecoveryCheck::note_use(const std::string& resource, int64_t token) {
  ++uses_;
  int64_t& highest = highest_tokens_[resource];
  if (token < highest) violate(fmt::format("{} was used with token {} after token {}", resource, token, highest));
  highest = token;
}

void RecoveryCheck::note_restore(Instant now, const keyspace::Keyspace& source) {
  const keyspace::KeyspaceView view(source);
  const std::string owned_tasks = coordination::ownership_key(kRecoveryQueue, "");
  old_leases_.clear();
  holdings_.clear();
  running_attempts_.clear();
  saved_revision_ = source.revision();
  for (const auto& [id, session] : source.tables().sessions()) {
    old_leases_.insert(session.lease);
    const Duration ttl = std::chrono::milliseconds(view.lease(session.lease)->ttl_ms);
    for (const std::string& key : view.lease_keys(session.lease, {}, SIZE_MAX)) {
      const keyspace::KeyValue held = *view.get(key);
      if (is_waiting_claim(view, held)) continue;
      const Duration delay = std::chrono::milliseconds(coordination::claim_record_of(view, key).lock_delay_ms);
      holdings_[key] = {.token = held.create, .blocked_until = now + ttl + delay};
      if (!key.starts_with(owned_tasks)) continue;
      const std::string task = key.substr(owned_tasks.size());
      running_attempts_[task] = attempts_of(view, task);
    }
  }
  inherited_claims_ += holdings_.size();
}

void RecoveryCheck::check_state(Instant now, const keyspace::Keyspace& state) {
  const keyspace::KeyspaceView view(state);
  check_old_sessions(view);
  check_attempts(view);
  for (const auto& [key, holding] : holdings_) {
    if (now >= holding.blocked_until) continue;
    if (const std::optional<keyspace::KeyValue> held = view.get(key); held && held->create == holding.token) continue;
    // The operator of the suite `families` deletes tasks under their workers, and nobody can get such a task again.
    const bool is_of_family = key.starts_with(kOwnershipKeyPrefix) && key.contains(':');
    if (is_of_family && !view.get(key.substr(kOwnershipKeyPrefix.size()))) continue;
    violate(fmt::format("{} was freed {} ms too early", key, to_milliseconds(holding.blocked_until - now)));
  }
}

void RecoveryCheck::check_old_sessions(const keyspace::View& view) {
  std::erase_if(old_leases_, [&view](LeaseId lease) { return !view.lease(lease); });
  for (const LeaseId lease : old_leases_) {
    for (const std::string& key : view.lease_keys(lease, {}, SIZE_MAX)) {
      const auto holding = holdings_.find(key);
      if (holding != holdings_.end() && holding->second.token == view.get(key)->create) continue;
      violate(fmt::format("session {:x} is from before the restore, and has {}, which it did not hold", lease.value(),
                          key));
    }
  }
}

// The loss of a task is stored with its next assignment.
void RecoveryCheck::check_attempts(const keyspace::View& view) {
  std::erase_if(running_attempts_, [&](const auto& running) {
    const auto& [task, attempts] = running;
    const std::optional<keyspace::KeyValue> owner = view.get(coordination::ownership_key(kRecoveryQueue, task));
    if (!owner || owner->create <= saved_revision_) return false;
    if (attempts_of(view, task) > attempts) violate(fmt::format("the restore has cost task {} an attempt", task));
    return true;
  });
}

void RecoveryCheck::violate(std::string text) {
  if (violation_.empty()) violation_ = std::move(text);
}

}  // namespace conclave::sim
