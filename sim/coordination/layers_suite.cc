#include "sim/coordination/layers_suite.h"

#include <utility>

#include "sim/node/node_suite.h"
#include "sim/run/runner.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Runs session clients and a few key-value clients against full servers, with every kind of fault.
RunResult run(RunContext& context, WorkloadFocus focus) {
  const bool is_fault_free = context.setting("calm", 0) != 0;
  const SwarmParameters parameters = is_fault_free ? fault_free_parameters(context.seed, context.setting("nodes", 3))
                                                   : draw_swarm_parameters(context.seed, SwarmLimits::everything());
  NodeKnobs knobs = is_fault_free ? NodeKnobs() : draw_node_knobs(parameters);
  if (is_fault_free) knobs.is_spare.assign(parameters.nodes, false);
  Random random(parameters.knobs_seed ^ 0x7072696d);
  add_session_clients(knobs, random, focus, is_fault_free);
  return run_node_cluster(context, parameters, knobs, {.is_fault_free = is_fault_free});
}

template <WorkloadFocus kFocus>
Suite make_suite(std::string name, std::string description) {
  return {.name = std::move(name),
          .description = std::move(description),
          .run = [](RunContext& context) { return run(context, kFocus); },
          .expected = SwarmLimits::everything().allowed,
          .default_last_seed = 300};
}

}  // namespace

void add_session_clients(NodeKnobs& knobs, Random& random, WorkloadFocus focus, bool is_fault_free) {
  knobs.clients = 4;
  knobs.replica.reads_pending_max = std::max<size_t>(knobs.replica.reads_pending_max, 64);
  // Many sessions expire in this suite, so raise the expiry rates, or dead sessions would block locks for minutes.
  knobs.replica.leases.expiries_per_second = std::max<uint64_t>(knobs.replica.leases.expiries_per_second, 100);
  knobs.replica.leases.inherited_expiries_per_second =
      std::max<uint64_t>(knobs.replica.leases.inherited_expiries_per_second, 50);
  knobs.mean_think_time = milliseconds(80);
  knobs.lease_clients = random.below(3);
  knobs.lock_clients = random.below(5);
  knobs.watchers = random.below(2);
  knobs.session_clients = 3 + random.below(6);
  knobs.sessions_per_client = 1 + random.below(4);
  knobs.elections = 1 + random.below(2);
  knobs.session_ttl_max = random.between(seconds(2), Duration(seconds(8)));
  if (random.chance(1, 4)) knobs.sessions.events_per_entry_max = 1;
  if (random.coin()) knobs.sessions.rechecks_per_turn = 1;
  if (random.coin()) knobs.sessions.lease_keys_per_turn = 1;
  if (random.coin()) knobs.sessions.redirects_per_second = 1;
  if (random.coin()) knobs.sessions.busy_operations_per_second = 0;
  if (is_fault_free || random.chance(1, 8)) knobs.client_fault_interval = Duration();
  if (focus == WorkloadFocus::kLocks || random.coin()) knobs.shared_percent = random.between(uint64_t{30}, 100);
  if (focus == WorkloadFocus::kGroups || random.coin()) {
    knobs.groups = 1 + random.below(2);
    knobs.group_watchers = 1 + random.below(4);
  }
  if (focus == WorkloadFocus::kPools || random.chance(1, 4)) {
    knobs.pools = 1 + random.below(2);
    knobs.items = 2 + random.below(40);
    if (random.coin()) knobs.pool_delay = milliseconds(random.below(6000));
    if (random.coin()) knobs.pool_rejoin_delay = milliseconds(random.below(5000));
    if (random.coin()) knobs.sessions.pool_keys_per_turn = 1 + random.below(8);
    if (random.chance(1, 4)) knobs.sessions.pool_events_per_entry_max = 1 + random.below(4);
  }
  if (focus == WorkloadFocus::kQueues || (focus == WorkloadFocus::kAll && random.chance(1, 4))) {
    knobs.queues = 1 + random.below(3);
    knobs.tasks = 4 + random.below(40);
    if (random.coin()) knobs.sessions.pool_keys_per_turn = 1 + random.below(8);
    if (random.chance(1, 4)) knobs.sessions.pool_events_per_entry_max = 1 + random.below(4);
  }
  if (focus != WorkloadFocus::kAll && focus != WorkloadFocus::kGroups) knobs.upgrade_of_all_after = {};
  knobs.changes_settings = random.chance(3, 4);
  if (knobs.queues > 0 && knobs.client_fault_interval != Duration()) {
    knobs.fills_quota = random.chance(1, 3);
    knobs.has_crashing_task = random.coin();
  }
  // Without changes of the membership, because an old server could join after the feature level was raised.
  if (!is_fault_free && knobs.upgrade_of_all_after == Duration() && knobs.membership_per_thousand == 0 &&
      random.chance(1, 3)) {
    knobs.adds_replicas = false;
    knobs.rolling_upgrade_after = random.between(seconds(5), Duration(seconds(15)));
  }
  if (random.chance(1, 4)) {
    knobs.namespace_per_thousand = 500;
    knobs.fair_window = {.bytes_min = 4096, .bytes_max = 16'384};
  }
}

void add_layers_suite() {
  Suite suite = make_suite<WorkloadFocus::kAll>("layers", "sessions, locks, elections, groups, pools and queues");
  suite.coverage_mark_files = {"src/coordination/", "src/client/"};
  suite.rare_coverage_marks = {"candidate_has_a_key", "client_claim_lost_while_away", "client_orphan_released",
                               "pool_item_not_given_back", "queue_task_buried", "session_attached_after_large_entry",
                               "session_operation_again", "session_refused_before", "pool_worker_probed",
                               // This takes a task's last attempt, and ten rests of a worker that is set aside.
                               "queue_worker_probed",
                               // A task must start between the planning of a purge's step and its command.
                               "queue_purge_skips_ahead",
                               // The leader must be deposed, or lose its quorum, with such an entry in flight.
                               "queue_assigning_enqueue_unknown", "session_decision_left_out",
                               // This suite has no schedules. The schedules suite demands these marks.
                               "schedule_fired", "schedule_reset", "schedule_run_dropped", "schedule_waits_for_clocks",
                               // This suite has no tasks that await others, and no delay of over 30 days.
                               "queue_dead_task_copied", "queue_deleted_child_recorded", "queue_family_too_large",
                               "queue_parent_buried", "queue_parent_started", "queue_vanished_child_recorded",
                               "timer_extended",
                               // The suites `names` and `workers` demand these marks.
                               "session_break_ends_early", "pool_worker_set_aside",
                               // No simulated server runs below feature level 6. QueueLifeTest covers the conversion.
                               "queue_old_delay_converted",
                               // This suite moves no namespace.
                               "move_holder_asked", "move_waiter_ended", "move_waits_for_pool_delay"};
  suite.default_last_seed = 60;
  add_suite(std::move(suite));
  add_suite(make_suite<WorkloadFocus::kLocks>("locks", "like layers, with a focus on shared locks"));
  add_suite(make_suite<WorkloadFocus::kGroups>("groups", "like layers, with a focus on group members and watchers"));
  add_suite(make_suite<WorkloadFocus::kPools>("pools", "like layers, with a focus on pools and their workers"));
  add_suite(make_suite<WorkloadFocus::kQueues>("queues", "like layers, with a focus on queues and their workers"));
}

}  // namespace conclave::sim
