// The scenarios of the suite `workers`. Each draws its sizes and times from the fleet's seed.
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
