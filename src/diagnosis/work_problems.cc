#include "diagnosis/work_problems.h"

#include <algorithm>
#include <string>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "diagnosis/descriptions.h"
#include "text/plural.h"
#include "text/quoting.h"
#include "text/short_duration.h"
#include "text/sizes.h"

namespace conclave::diagnosis {
namespace {

std::string permission_remedy(const std::string& name) {
  return fmt::format("The workers must log in as a user with readwrite on {}.", shell_quote(name + '/'));
}

std::string unserved_remedy(const std::string& pool, v1::Unserved why) {
  if (why == v1::NO_WORKERS || why == v1::NO_ROOM)
    return fmt::format("Start a worker: `conclave pool serve {} -- COMMAND`.{}", shell_quote(pool),
                       why == v1::NO_ROOM ? " One that is drained, disconnected or resting counts as full." : "");
  const std::string name = quote_final_argument(pool);
  if (why != v1::HELD_BACK) return fmt::format("`conclave pools {}` shows which.", name);
  return fmt::format("`conclave pools {0}` shows which. Once the cause is fixed: `conclave pool retry --all {0}`.",
                     name);
}

Problem waiting_tasks_problem(const v1::QueueDescription& queue) {
  if (!queue.wait_message().empty()) {
    return make_problem({.kind = "queue", .name = queue.name()}, kWarning, "tasks_wait",
                        fmt::format("a task has waited {} in the queue '{}' beside free places: {}",
                                    format_short_duration(queue.oldest_ms()), queue.name(), queue.wait_message()),
                        fmt::format("`conclave queue status {}` shows the limits and the workers.",
                                    quote_final_argument(queue.name())));
  }
  const v1::QueueSettings& settings = queue.settings();
  const bool may_be_limited = queue.workers() > 0 && (settings.running_max() > 0 || settings.starts_per_second() > 0 ||
                                                      settings.running_per_key_max() > 0);
  return make_problem(
      {.kind = "queue", .name = queue.name()}, kWarning, "tasks_wait",
      fmt::format("a task has waited {} in the queue '{}', which has {}{}", format_short_duration(queue.oldest_ms()),
                  queue.name(), queue.workers() == 0 ? "no worker" : "too few workers",
                  may_be_limited ? " or is at one of its limits" : ""),
      may_be_limited ? fmt::format("`conclave queue status {}` shows the limits.", quote_final_argument(queue.name()))
                     : fmt::format("Start a worker: `conclave queue work {} -- COMMAND`.", shell_quote(queue.name())));
}

Problem results_problem(const v1::QueueDescription& queue, bool is_held_back) {
  const std::string kept = describe_size(static_cast<uint64_t>(queue.result_bytes()));
  return make_problem(
      {.kind = "queue", .name = queue.name()}, kWarning, is_held_back ? "results_full" : "results_filling",
      is_held_back
          ? fmt::format(
                "no task of the queue '{}' starts until results expire or running tasks end; its results take {}",
                queue.name(), kept)
          : fmt::format("the results of the queue '{}' take {}; at about {}, its tasks wait until results expire",
                        queue.name(), kept, describe_size(static_cast<uint64_t>(queue.result_limit_bytes()))),
      fmt::format("Results get at most a quarter of the quota, and each running task has 16 KiB of that set aside. "
                  "Raise the quota, or free older results at once with `conclave queue set "
                  "--keep-result DURATION {}`. `conclave kv usage` shows whether other queues or data take the room.",
                  quote_final_argument(queue.name())));
}

}  // namespace

bool needs_workers(const v1::PoolDescription& pool) {
  return !pool.settings().ends() &&
         std::ranges::any_of(pool.unserved(), [](const auto& count) { return count.why() == v1::NO_WORKERS; });
}

Problems pool_problems(const v1::PoolDescription& pool) {
  if (pool.settings().ends()) return {};
  const Subject subject{.kind = "pool", .name = pool.name()};
  const bool has_workers = !std::ranges::all_of(pool.workers(), &v1::WorkerDescription::has_left);
  Problems problems;
  for (const v1::WorkerTrouble& worker : pool.set_aside()) {
    problems.push_back(make_problem(
        subject, kWarning, "worker_set_aside", describe_trouble(Trouble::kFailsItems, pool.name(), worker),
        fmt::format("Look at that worker's log. Once the cause is fixed, restart it, wait for its next probe, or run "
                    "`conclave pool retry --all {}`.",
                    quote_final_argument(pool.name()))));
  }
  for (const v1::WorkerTrouble& worker : pool.late()) {
    problems.push_back(make_problem(
        subject, kWarning, "worker_keeps_items", describe_trouble(Trouble::kKeepsItems, pool.name(), worker),
        "The cluster never takes an item from a live worker. If the worker hangs, end its process."));
  }
  for (const v1::UnservedCount& count : pool.unserved()) {
    const v1::Unserved why = count.why();
    if (why == v1::BEING_PLACED || why == v1::BEING_LOOKED_AT) continue;
    if (why == v1::NO_WORKERS && has_workers) {
      problems.push_back(
          make_problem(subject, kWarning, "items_without_owner",
                       fmt::format("the pool '{}' has items without an owner: {}", pool.name(), kWorkersLackPermission),
                       permission_remedy(pool.name())));
      continue;
    }
    problems.push_back(make_problem(
        subject, why == v1::DELAYED || why == v1::KEPT || why == v1::START_WAIT ? kNote : kWarning,
        "items_without_owner",
        fmt::format("the pool '{}' has {} {}: {}", pool.name(), format_count(count.items(), "item"),
                    why == v1::OWNER_AWAY ? "that nobody serves" : "without an owner", describe_unserved(why)),
        unserved_remedy(pool.name(), why)));
  }
  return problems;
}

std::optional<Problem> on_dead_problem(const v1::QueueDescription& queue) {
  const std::string& target = queue.settings().on_dead();
  const auto set_to = [&queue](std::string_view other) {
    return fmt::format("`conclave queue set --on-dead={} {}`", other, quote_final_argument(queue.name()));
  };
  std::string why = "of a cause that only a newer version knows";
  std::string remedy = fmt::format("Set it again: {}.", set_to(shell_quote(target)));
  switch (queue.on_dead_suspension()) {
    case v1::QueueDescription::NOT_SUSPENDED:
      return std::nullopt;
    case v1::QueueDescription::NO_PERMISSION:
      why = fmt::format("'{}', who set that, may no longer read the one or write the other", queue.on_dead_setter());
      remedy = fmt::format("If the readers of '{}' should get them, run this as a user who may do both: {}.", target,
                           set_to(shell_quote(target)));
      break;
    case v1::QueueDescription::OTHER_NAMESPACE:
      why = "the two are now in different namespaces";
      remedy = fmt::format("Name a queue in the same namespace, or none: {}.", set_to("QUEUE"));
      break;
    case v1::QueueDescription::NO_QUEUE:
      why = "that queue is gone";
      break;
    default:
      break;
  }
  return make_problem(
      {.kind = "queue", .name = queue.name()}, kWarning, "on_dead_suspended",
      fmt::format("the queue '{}' does not copy its dead tasks into '{}', because {}", queue.name(), target, why),
      remedy);
}

Problems queue_problems(const v1::QueueDescription& queue, int64_t long_wait_ms) {
  const Subject subject{.kind = "queue", .name = queue.name()};
  Problems problems;
  for (const v1::WorkerTrouble& worker : queue.set_aside()) {
    problems.push_back(make_problem(subject, kWarning, "worker_set_aside",
                                    describe_trouble(Trouble::kFailsTasks, queue.name(), worker),
                                    "Look at that worker's log, and fix or stop it. Its next success clears it."));
  }
  if (queue.settings().paused()) {
    problems.push_back(make_problem(
        subject, kNote, "queue_paused",
        fmt::format("the queue '{}' is paused, with {}", queue.name(), format_count(queue.waiting(), "waiting task")),
        fmt::format("When it should run again: `conclave queue resume {}`.", quote_final_argument(queue.name()))));
  }
  if (queue.failing_for_ms() > 0 && !queue.settings().paused()) {
    problems.push_back(make_problem(
        subject, kWarning, "queue_failing", describe_failing_queue(queue.name(), queue.failing_for_ms()),
        fmt::format(
            "`conclave queue status {0}` shows the errors. To save the tasks' attempts while you fix the cause: "
            "`conclave queue pause {0}`.",
            quote_final_argument(queue.name()))));
  }
  if (!queue.cycle().empty()) {
    problems.push_back(
        make_problem(subject, kWarning, "tasks_in_a_cycle",
                     fmt::format("tasks wait for each other, so none of them will run: {} awaits {}",
                                 fmt::join(queue.cycle(), " awaits "), queue.cycle(0)),
                     "Put one of them again without that, or cancel one with `conclave queue cancel QUEUE TASK`."));
  }
  const bool is_held_back = queue.wait_reason() == "RESULTS_FULL";
  if (is_held_back || (queue.result_limit_bytes() > 0 && 2 * queue.result_bytes() >= queue.result_limit_bytes()))
    problems.push_back(results_problem(queue, is_held_back));
  if (queue.dead() > 0) {
    problems.push_back(make_problem(
        subject, kWarning, "dead_tasks",
        fmt::format("the queue '{}' has {}", queue.name(), format_count(queue.dead(), "dead task")),
        fmt::format("`conclave queue status {0}` shows why they failed. Then: `conclave queue retry --all {0}`.",
                    quote_final_argument(queue.name()))));
  }
  if (std::optional<Problem> suspended = on_dead_problem(queue)) problems.push_back(std::move(*suspended));
  if (queue.lacks_dead_letters()) {
    problems.push_back(make_problem(
        subject, kWarning, "no_dead_letters",
        fmt::format("the queue '{0}' can have no dead tasks, because {0}.dead/ belongs to another namespace",
                    queue.name()),
        "A task that has used up its attempts stays, and is tried again. Use a queue of another name."));
  }
  if (queue.dead_letters_are_a_pool()) {
    problems.push_back(make_problem(
        subject, kWarning, "no_dead_letters",
        fmt::format("the queue '{0}' can have no dead tasks, because {0}.dead is a pool", queue.name()),
        "A task that has used up its attempts stays, and is tried again. Give the pool or the queue another name."));
  }
  if (queue.must_choose_openness()) {
    problems.push_back(make_problem(
        subject, kNote, "queue_open_by_default",
        fmt::format("the queue '{}' is from an earlier release, so any key that is put directly below its name runs as "
                    "a task and is deleted; this server has seen {} there since it started",
                    queue.name(), format_count(queue.plain_puts(), "such put")),
        fmt::format("If no program enqueues by a put or a transaction: `conclave queue set --closed {0}`. Otherwise: "
                    "`conclave queue set --open {0}`.",
                    quote_final_argument(queue.name()))));
  }
  if (queue.workers_without_permission() > 0) {
    problems.push_back(
        make_problem(subject, kWarning, "workers_lack_permission",
                     describe_workers_without_permission(queue.name(), queue.workers_without_permission()),
                     permission_remedy(queue.name())));
    if (queue.workers() == 0) return problems;
  }
  if (queue.waiting() > 0 && !queue.settings().paused() && !is_held_back &&
      (queue.workers() == 0 || queue.oldest_ms() >= long_wait_ms))
    problems.push_back(waiting_tasks_problem(queue));
  return problems;
}

}  // namespace conclave::diagnosis
