// Says why the tasks of a queue wait beside a free place (queues.h).
#include <algorithm>

#include "coordination/queue/queues.h"
#include "coordination/schedule/schedule_records.h"

namespace conclave::coordination {
namespace {

constexpr Queues::WaitReason kWaitsForSchedule{
    "SCHEDULE", "a schedule's run waits for the previous one, or for the servers' clocks to agree"};

}  // namespace

Queues::WaitReason Queues::Queue::why_none_starts(Instant now) const {
  if (settings.paused()) return {"PAUSED", "the queue is paused"};
  if (settings.running_max() > 0 && running.size() + starts_in_flight >= settings.running_max())
    return {"RUNNING_MAX", "the queue is at its limit of running tasks"};
  if (starts.opens_at(starts_in_flight) > now) return {"RATE", "the queue is at its limit of starts per second"};
  if (waiting.has_next()) return {};
  if (waiting.running_per_key_max() == 0) return kWaitsForSchedule;
  return {"PER_KEY_MAX", "their keys are at the limit per key, or wait for an earlier task's retry"};
}

Queues::WaitReason Queues::wait_reason(Instant now, const keyspace::View& view, const std::string& name) const {
  using enum Backlog::Kind;
  const auto found = queues_.find(name);
  if (found == queues_.end() || found->second.waiting.size() == 0) return {};
  const Queue& queue = found->second;
  std::vector<LeaseId> with_places;
  for (const LeaseId lease : consumers_.all_for(name)) {
    if (consumers_.at(lease).tasks < consumers_.at(lease).record.capacity) with_places.push_back(lease);
  }
  if (with_places.empty()) return {};

  if (const WaitReason why = queue.why_none_starts(now); !why.reason.empty()) return why;

  const bool keeps_results = queue.settings.keep_result_ms() > 0;
  if (keeps_results && !has_room_to_start(view, result_room(view), *found)) {
    return {"RESULTS_FULL",
            "there is no room for more results until some expire or running tasks end: raise the quota, or lower "
            "--keep-result"};
  }

  std::erase_if(with_places, [this](LeaseId lease) { return consumers_.at(lease).is_away; });
  if (with_places.empty()) return {"DISCONNECTED", "the workers with free places have lost their connections"};
  const auto has_suspect = [this](const std::string& other) {
    const auto known = queues_.find(other);
    return known != queues_.end() && known->second.waiting.next(kSuspect, kSuspect).task != nullptr;
  };
  const auto makes_room_for_suspect = [&](LeaseId lease) {
    const Consumers::Consumer& consumer = consumers_.at(lease);
    return !consumer.rank || (consumer.tasks > 0 && std::ranges::any_of(consumer.record.queues, has_suspect));
  };
  if (std::ranges::any_of(with_places, makes_room_for_suspect))
    return {"CRASHES", "tasks that were lost with many workers run in smaller groups, to find the one that crashes"};
  if (std::ranges::all_of(with_places, [&](LeaseId lease) { return queue.failures.is_set_aside(now, who(lease)); }))
    return {"SET_ASIDE",
            "the workers with free places are set aside: each rests for up to a minute after a failure, and takes "
            "last attempts one at a time, up to ten minutes apart"};
  // Only the leader knows the remaining causes, so other servers see just that the next task is not assigned.
  const Task* const next = queue.waiting.next(kFresh, kSuspect).task;
  if (now < next->ready_at + std::chrono::seconds(1)) return {};
  const keyspace::Namespace* const space = view.namespaces().of_name(name);
  if (!run_prefix_in(next->name).empty()) return kWaitsForSchedule;
  if (space != nullptr && space->limit(keyspace::Limit::kReadRate) != 0)
    return {"RATE", "tasks are handed out no faster than the namespace's read rate"};
  if (space != nullptr && space->limit(keyspace::Limit::kWriteRate) != 0 && keeps_results)
    return {"RATE", "results are written no faster than the namespace's write rate"};
  return {};
}

}  // namespace conclave::coordination
