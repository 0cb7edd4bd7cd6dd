#include "sim/region/idle_worker_check.h"

#include <set>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/work/after_record.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "sim/region/keys_with_prefix.h"

namespace conclave::sim {
namespace {

constexpr Duration kIdleLookInterval = std::chrono::seconds(1);
constexpr Duration kLongestRest = std::chrono::minutes(1);
// This covers an election after the last fault.
constexpr Duration kWaitBesideIdleWorkerMax = std::chrono::seconds(10);
constexpr uint32_t kGrantsBeforeHoldingBack = 3;

bool is_blocked(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task) {
  const v1::After after = coordination::find_after(view, queue, task).value_or(v1::After());
  return std::ranges::any_of(after.awaited(), [&](const v1::Awaited& awaited) {
    return !coordination::AwaitedName(awaited.name()).is_finished(view);
  });
}

// Returns an empty string if no task is sure to be startable.
std::string find_startable_task(const keyspace::View& view, const std::string& queue, bool may_be_last_retry) {
  const std::optional<keyspace::KeyValue> declared = view.get(coordination::queue_key(queue));
  if (!declared) return {};
  const v1::QueueSettings settings = coordination::decode_queue_settings(declared->value);
  if (settings.paused() || settings.running_max() > 0 || settings.starts_per_second() > 0) return {};
  const auto key_of = [&](ByteView task) {
    return settings.running_per_key_max() > 0 ? task.substr(0, task.find(':')) : task;
  };
  const std::vector<keyspace::KeyValue> tasks = keys_with_prefix(view, queue + '/');
  std::set<ByteView> busy_keys;
  for (const keyspace::KeyValue& task : tasks) {
    // The record lacks a crash until the task starts again.
    const uint32_t attempts = coordination::task_record(view, queue, task).attempts + 1;
    if (!may_be_last_retry && attempts + 1 >= coordination::attempts_max_of(settings))
      busy_keys.insert(key_of(task.key));
    if (view.get(concat({kOwnershipKeyPrefix, task.key})) || coordination::is_delayed(view, queue, task) ||
        is_blocked(view, queue, task))
      busy_keys.insert(key_of(task.key));
  }
  const auto found =
      std::ranges::find_if(tasks, [&](const auto& task) { return !busy_keys.contains(key_of(task.key)); });
  return found == tasks.end() ? "" : std::string(found->key);
}

}  // namespace

void IdleWorkerCheck::look(Instant now, const keyspace::View& view) {
  if (followed_ != view.revision() || now >= next_look_at_) follow_owners(now, view);
  if (now < next_look_at_ || !violation_.empty()) return;
  next_look_at_ = now + kIdleLookInterval;
  std::map<std::string, Instant> before = std::exchange(waiting_since_, {});
  if (now < faults_end_at_) return;
  const auto is_idle = [&](const std::string& worker, LeaseId lease, int rests = 1) {
    const auto busy = busy_at_.find(worker);
    return (busy == busy_at_.end() || now > busy->second + rests * kLongestRest) &&
           view.system_record(fmt::format("away/{:x}", lease.value())) == nullptr;
  };
  const auto note = [&](const std::string& work, const std::string& worker) {
    const keyspace::Namespace* const space = view.namespaces().of_key(work);
    if (work.empty() || (space != nullptr && (space->is_closed || space->move.is_draining()))) return;
    const std::string what = fmt::format("{} waits beside the idle worker {}", work, worker);
    const Instant since = waiting_since_[what] = before.try_emplace(what, now).first->second;
    if (now > since + kWaitBesideIdleWorkerMax) violation_ = what;
  };
  view.scan_records(coordination::kConsumerRecordPrefix, {}, SIZE_MAX, [&](ByteView, const keyspace::Record& record) {
    coordination::ConsumerRecord consumer;
    if (!decode(record.value, consumer) || !is_idle(consumer.worker, record.lease)) return true;
    const bool takes_last_retry = is_idle(consumer.worker, record.lease, 10);
    for (const std::string& queue : consumer.queues)
      note(find_startable_task(view, queue, takes_last_retry), consumer.worker);
    return true;
  });
  view.scan_records(coordination::kWorkerRecordPrefix, {}, SIZE_MAX, [&](ByteView key, const keyspace::Record& record) {
    const std::optional<coordination::WorkerName> name = coordination::parse_worker_record_key(key);
    coordination::WorkerRecord worker;
    if (!name || !decode(record.value, worker) || worker.capacity == 0 || worker.is_drained) return true;
    if (is_idle(std::string(name->worker), record.lease))
      note(find_free_item(view, name->pool), std::string(name->worker));
    return true;
  });
}

void IdleWorkerCheck::follow_owners(Instant now, const keyspace::View& view) {
  followed_ = view.revision();
  for (const keyspace::KeyValue& owner : keys_with_prefix(view, std::string(kOwnershipKeyPrefix))) {
    busy_at_[std::string(coordination::owner_value_of(owner.value).worker)] = now;
    Grants& grants = grants_[std::string(owner.key)];
    if (std::exchange(grants.last_token, owner.create) != owner.create) ++grants.count;
  }
}

// The state does not say which items are held back, so this leaves out all that could be.
std::string IdleWorkerCheck::find_free_item(const keyspace::View& view, ByteView pool) const {
  for (const keyspace::KeyValue& item : keys_with_prefix(view, coordination::item_key(pool, {}))) {
    const ByteView name = item.key.substr(pool.size() + 1);
    const std::string owner = coordination::ownership_key(pool, name);
    const auto grants = grants_.find(owner);
    if (view.get(owner) || view.system_record(coordination::loss_timer_key(pool, name)) != nullptr) continue;
    if (grants == grants_.end() || grants->second.count < kGrantsBeforeHoldingBack) return std::string(item.key);
  }
  return {};
}

}  // namespace conclave::sim
