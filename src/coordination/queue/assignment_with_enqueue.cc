// The leader's decision to assign tasks in the entry that enqueues them (queues.h). That saves a commit. It is made
// only where the planner would give the same tasks to the same consumers as soon as they were there.
#include <algorithm>
#include <ranges>

#include "base/feature_levels.h"
#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "coordination/queue/queues.h"

namespace conclave::coordination {
namespace {

// Looking through more queues for each enqueue would cost a busy leader more than it saves.
constexpr size_t kRivalQueuesMax = 64;

}  // namespace

bool Queues::may_assign_with_enqueue(const keyspace::View& view, const std::string& name) const {
  const auto found = queues_.find(name);
  if (found == queues_.end() || found->second.waiting.size() > 0) return false;
  const v1::QueueSettings& settings = found->second.settings;
  if (settings.paused() || settings.running_max() > 0 || settings.running_per_key_max() > 0 ||
      settings.starts_per_second() > 0) {
    return false;
  }
  const auto in_flight = enqueues_.by_queue().find(name);
  if (in_flight != enqueues_.by_queue().end() && in_flight->second.unassigned_enqueues > 0) return false;
  // An entry that this server has yet to apply may have a task whose producer already has its answer.
  if (is_loading() || !pending_changes_.empty() || backend_.has_backlog()) return false;
  if (is_last_command_unknown_ || queues_to_plan_.size() + passed_over_queues_.size() > kRivalQueuesMax) return false;
  const keyspace::Namespace* const space = view.namespaces().of_name(name);
  const bool has_rate = space != nullptr && (space->limit(keyspace::Limit::kReadRate) != 0 ||
                                             space->limit(keyspace::Limit::kWriteRate) != 0);
  return !has_rate && feature_level_of(view) >= kMergedEntriesFeatureLevel;
}

// A queue that the planner has looked at since the consumer last gained room has nothing for it.
bool Queues::may_have_other_task_for(LeaseId lease) const {
  const auto has_task = [&](const std::string& name) {
    const auto found = queues_.find(name);
    return found != queues_.end() && found->second.waiting.size() > 0 && consumers_.all_for(name).contains(lease);
  };
  return std::ranges::any_of(queues_to_plan_, has_task) || std::ranges::any_of(passed_over_queues_, has_task);
}

std::vector<LeaseId> Queues::take_places(Instant now, const keyspace::View& view, const QueueMap::value_type& entry,
                                         size_t count) {
  const std::string& name = entry.first;
  const Queue& queue = entry.second;
  if (queue.settings.keep_result_ms() > 0) {
    ResultRoom room = result_room(view);
    room.reserve(name, count - 1);
    if (!room.may_start(name)) return {};
  }
  // A Take ends with its first assignment, which only one command at a time may make.
  const auto is_eligible = [&](LeaseId lease) {
    return !consumers_.at(lease).record.once && !queue.failures.is_set_aside(now, who(lease)) &&
           !may_have_other_task_for(lease) && may_work_(lease, name);
  };
  std::vector<LeaseId> places;
  places.reserve(count);
  while (places.size() < count) {
    LeaseId least_loaded;
    consumers_.for_each_available(name, [&](LeaseId lease) {
      least_loaded = lease;
      return false;
    });
    if (!least_loaded.is_set() ||
        (std::ranges::find(places, least_loaded) == places.end() && !is_eligible(least_loaded))) {
      for (const LeaseId lease : places) consumers_.remove_task(lease, 0);
      return {};
    }
    consumers_.add_task(view, least_loaded, 0, false);
    places.push_back(least_loaded);
  }
  return places;
}

// If the assignment of an older task fails, these tasks must not start before it. A command succeeds or fails as a
// whole, so one task of the latest stands for all.
void Queues::guard_earlier_starts(const std::string& name, CommandBuilder& command) const {
  const auto last = std::ranges::find_if(in_flight_changes_ | std::views::reverse, [&](const InFlightChange& change) {
    return change.to.is_set() && change.queue == name;
  });
  if (last != in_flight_changes_.rend()) command.if_attached_to_lease(ownership_key(name, last->task), last->to);
  const auto earlier = enqueues_.by_queue().find(name);
  if (earlier != enqueues_.by_queue().end() && earlier->second.assigned_tasks > 0)
    command.if_attached_to_lease(ownership_key(name, earlier->second.last_task), earlier->second.last_consumer);
}

Queues::Enqueue Queues::begin_enqueue(Instant now, const keyspace::View& view, const std::string& name,
                                      const std::vector<ByteView>& tasks, CommandBuilder& command) {
  const auto found = find_queue(name);
  // The ownership key of a task that a transaction has deleted stays until the planner deletes it.
  const bool are_names_free = !tasks.empty() && std::ranges::none_of(tasks, [&](ByteView task) {
    return found->second.running.contains(task);
  });
  std::vector<LeaseId> places = are_names_free ? take_places(now, view, *found, tasks.size()) : std::vector<LeaseId>();
  if (places.empty()) return {.number = enqueues_.begin(name, {}, {})};

  REACHED(queue_assigned_with_enqueue);
  guard_earlier_starts(name, command);
  // A token must exceed the revision of its task, or the task would count as overwritten.
  command.next_revision();
  std::set<LeaseId> guarded_consumers;
  for (size_t at = 0; at < tasks.size(); ++at) {
    add_ownership(ownership_key(name, tasks[at]), Revision(), name, places[at], guarded_consumers, command);
  }
  return {.number = enqueues_.begin(name, std::move(places), tasks.back()), .is_assigned = true};
}

}  // namespace conclave::coordination
