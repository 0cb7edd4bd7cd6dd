// The scenarios of the suites `workers` and `deploys`. Each draws its sizes and times from the fleet's seed.
#pragma once

#include "sim/workers/fleet.h"

namespace conclave::sim {

// ---- pool_scenarios.cc ----
// Beside one or two broken or flapping workers, all items but the probes are served within 15 s, and both are named.
void bad_workers_in_a_pool(Fleet& fleet);
// After an outage, one worker restarts and looks better than the others. They serve what it has no room for.
void outage_of_a_pool(Fleet& fleet);
// Beside a drained worker that gives nothing back, others drain, end and join in their usual time.
void stuck_worker_in_a_pool(Fleet& fleet);
// A few poisonous items keep neither the good items unserved nor a worker aside.
void poison_in_a_pool(Fleet& fleet);
// With weights that have a heavy tail, the pool comes to rest at its pace, and with even loads.
void weights_in_a_pool(Fleet& fleet);

// ---- deploy_scenarios.cc, for the suite `deploys`. In all of them, no item ever has two owners. ----
// In a rolling deploy, a scale-up and a scale-down of workers that prepare, no item is unserved for over 0.25 s.
void deploy_without_a_gap(Fleet& fleet);
// Workers that prepare and others that do not come, end and crash while the leader changes. All items end up served.
void deploy_through_faults(Fleet& fleet);
// A release whose preparing fails or hangs takes no item from a worker that stays, and holds up none that ends.
void release_that_cannot_prepare(Fleet& fleet);
// A healthy worker still prepares the items that a bad release has just failed to prepare.
void shutdown_beside_a_bad_release(Fleet& fleet);
// Workers that hang in preparing, and are replaced before the timeout, do not hold up one that ends for ever.
void shutdown_beside_restarts(Fleet& fleet);
// Beside a process that crashes in a loop under new names, nine tenths of the items are served after its third crash.
// A newcomer has its share within 10 s, or within two minutes on that host.
void crash_loop(Fleet& fleet);
// A worker on probation that gets items because nobody else can, prepares them first.
void deploy_on_probation(Fleet& fleet);
// With a wait at the start, workers that come within it get each item once.
void cold_start(Fleet& fleet);

// ---- queue_scenarios.cc ----
// Beside one or two broken or flapping workers, no task dies.
void bad_workers_in_a_queue(Fleet& fleet);
// The same while the healthy workers' tasks take an hour.
void bad_workers_beside_long_tasks(Fleet& fleet);
// None of 200 tasks dies, even with two attempts or while the healthy workers restart. A mended worker is cleared.
void bad_workers_beside_a_backlog(Fleet& fleet);
// A killed worker gets no task, and after up to six such deploys its successor uses all its places.
void deploys_that_kill_long_tasks(Fleet& fleet);
// Poisonous tasks die, whether the other worker is busy, drained or idle.
void end_of_poison_in_a_queue(Fleet& fleet);
// After an outage that failed every worker, the queue has its full rate within 8 s.
void outage_of_a_queue(Fleet& fleet);
// During a burst of poisonous tasks, no good one waits while a worker has room.
void poison_in_a_queue(Fleet& fleet);

}  // namespace conclave::sim
