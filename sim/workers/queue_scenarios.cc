#include <algorithm>
#include <vector>

#include <fmt/format.h>

#include "conclave/v1/queue.pb.h"
#include "keyspace/interface.h"
#include "sim/workers/scenarios.h"

namespace conclave::sim {
namespace {

using namespace std::chrono_literals;

void create_fleet_queue(Fleet& fleet, const v1::QueueSettings& settings = {}) {
  v1::CreateQueue request;
  request.set_name(kFleetQueue);
  *request.mutable_settings() = settings;
  request.mutable_settings()->set_open(true);
  (void)fleet.call<v1::QueueCreated>("/conclave.v1.Queues/Create", request);
}

v1::QueueDescription describe_fleet_queue(Fleet& fleet) {
  v1::DescribeQueue request;
  request.set_name(kFleetQueue);
  return fleet.call<v1::QueueDescription>("/conclave.v1.Queues/Describe", request);
}

// Each task has one of five keys.
void put_tasks(Fleet& fleet, const std::string& prefix, uint64_t count) {
  for (uint64_t task = 0; task < count; ++task)
    fleet.put(fmt::format("{}/{}{}:{}", kFleetQueue, prefix, task % 5, task));
}

std::vector<FleetWorker*> add_queue_workers(Fleet& fleet, uint64_t count, Duration task_time) {
  std::vector<FleetWorker*> workers;
  for (; count > 0; --count) {
    workers.push_back(&fleet.add_worker({.name = fmt::format("good{}", count),
                                         .takes_tasks = true,
                                         .capacity = static_cast<uint32_t>(1 + fleet.random().below(3)),
                                         .task_time = task_time}));
  }
  fleet.run_for(2s);
  return workers;
}

int64_t capacity_of_all(const std::vector<FleetWorker*>& workers) {
  int64_t capacity = 0;
  for (const FleetWorker* const worker : workers) capacity += worker->traits.capacity;
  return capacity;
}

void run_beside_bad_workers(Fleet& fleet, Duration task_time) {
  Random& random = fleet.random();
  v1::QueueSettings settings;
  if (random.chance(1, 3)) settings.set_running_per_key_max(static_cast<uint32_t>(1 + random.below(3)));
  const bool has_second_bad_worker = random.coin();
  // While the others are full, a bad worker uses up a lone task's ten attempts in a quarter of an hour.
  if (task_time > 5min || has_second_bad_worker) settings.set_attempts(1000);
  create_fleet_queue(fleet, settings);
  const std::vector<FleetWorker*> healthy = add_queue_workers(fleet, 1 + random.below(2), task_time);
  const auto add_bad_worker = [&](const char* name) {
    const bool is_flapping = random.chance(1, 3);
    fleet.add_worker({.name = name,
                      .takes_tasks = true,
                      .capacity = static_cast<uint32_t>(random.coin() ? 1 : 20),
                      .is_broken = !is_flapping || random.coin(),
                      .is_flapping = is_flapping,
                      .task_time = 1h});
  };
  add_bad_worker("bad1");
  // A single task beyond those that run gets all the failures.
  const auto tasks = static_cast<uint64_t>(capacity_of_all(healthy)) + (random.coin() ? 1 : 40);
  put_tasks(fleet, "k", tasks);
  const auto has_no_dead = [&] {
    const std::string prefix = fmt::format("{}.dead/", kFleetQueue);
    const bool has_dead = keyspace::KeyspaceView(fleet.state()).count(keyspace::KeyRange::of(prefix, prefix + '~')) > 0;
    return has_dead ? "a good task is dead" : "";
  };
  fleet.require_for(fleet.random_time(task_time / 2), has_no_dead);
  if (has_second_bad_worker) add_bad_worker("bad2");
  fleet.require_for(fleet.random_time(task_time / 4), has_no_dead);
  if (random.coin()) fleet.change_leader();
  for (FleetWorker* const worker : healthy) worker->traits.task_time = 1s;
  fleet.require_within(task_time + 30min, [&]() -> std::string {
    uint64_t done = 0;
    for (const FleetWorker* const worker : healthy) done += worker->done_count();
    fleet.require(*has_no_dead() == '\0', has_no_dead());
    return done >= tasks ? "" : fmt::format("only {} of {} tasks are done", done, tasks);
  });
}

}  // namespace

void bad_workers_in_a_queue(Fleet& fleet) {
  run_beside_bad_workers(fleet, 1s + fleet.random_time(fleet.random().coin() ? 1s : 300s));
  fleet.count("queues with bad workers");
}

void bad_workers_beside_long_tasks(Fleet& fleet) {
  run_beside_bad_workers(fleet, 1h);
  for (const FleetWorker& worker : fleet.workers()) {
    fleet.require(worker.failure_count() <= 40 + (150 * uint64_t{worker.traits.capacity}),
                  fmt::format("{} does not rest: it has failed {} times", worker.traits.name, worker.failure_count()));
  }
  fleet.count("queues with tasks of an hour");
}

void bad_workers_beside_a_backlog(Fleet& fleet) {
  Random& random = fleet.random();
  v1::QueueSettings settings;
  settings.set_attempts(std::array{3U, 5U, 10U}.at(random.below(3)));
  create_fleet_queue(fleet, settings);
  const std::vector<FleetWorker*> healthy = add_queue_workers(fleet, 2, 1s);
  put_tasks(fleet, "k", 200);
  const Duration failure_time = random.coin() ? 0ms : 300ms;
  std::vector<FleetWorker*> bad;
  for (uint64_t left = 1 + random.below(2); left > 0; --left) {
    bad.push_back(&fleet.add_worker({.name = fmt::format("bad{}", left),
                                     .takes_tasks = true,
                                     .capacity = 4,
                                     .is_broken = true,
                                     .failure_time = failure_time}));
  }
  fleet.run_for(10s);
  if (random.coin()) {
    // A crash would rightly cost their running tasks an attempt.
    for (FleetWorker* const worker : healthy) worker->begin_to_end();
    fleet.run_for(5s + fleet.random_time(3min));
    for (FleetWorker* const worker : healthy) {
      worker->traits.capacity = 3;
      worker->restart(fleet.now(), 1s);
    }
    fleet.count("restarts of all healthy workers");
  }
  fleet.require_within(5min, [&] {
    const v1::QueueDescription queue = describe_fleet_queue(fleet);
    fleet.require(queue.dead() == 0, "a good task is dead");
    return queue.waiting() + queue.running() + queue.later() == 0 ? "" : "the queue does not empty";
  });
  fleet.require(healthy[0]->done_count() + healthy[1]->done_count() == 200,
                "an unfinished task was in none of the counts");

  for (FleetWorker* const worker : bad) worker->traits.is_broken = false;
  fleet.run_for(1min);
  put_tasks(fleet, "late", bad.size() + healthy.size());
  fleet.require_within(
      3s, [&] { return describe_fleet_queue(fleet).set_aside().empty() ? "" : "a mended worker stays set aside"; });
}

void deploys_that_kill_long_tasks(Fleet& fleet) {
  v1::QueueSettings settings;
  settings.set_attempts(1);
  create_fleet_queue(fleet, settings);
  FleetWorker& worker = fleet.add_worker({.name = "deployed", .takes_tasks = true, .capacity = 16, .task_time = 1h});
  uint64_t tasks = 2;
  put_tasks(fleet, "long", tasks);
  fleet.run_for(10s);
  for (uint64_t deploys = 2 + fleet.random().below(5); deploys > 0; --deploys) {
    worker.restart(fleet.now(), 2 * FleetWorker::kTtl);
    fleet.run_for(1s);
    fleet.put(fmt::format("{}/new{}", kFleetQueue, ++tasks));
    fleet.require_for(500ms, [&] {
      return describe_fleet_queue(fleet).wait_reason() == "DISCONNECTED" ? "" : "a task went to a dead worker";
    });
    fleet.require_within(3 * FleetWorker::kTtl, [&] {
      return worker.working_on() == tasks ? "" : "tasks wait beside free places after a deploy";
    });
  }
  fleet.count("deploys that kill tasks");
}

void end_of_poison_in_a_queue(Fleet& fleet) {
  v1::QueueSettings settings;
  settings.set_backoff_max_ms(2000);
  create_fleet_queue(fleet, settings);
  FleetWorker& other = fleet.add_worker({.name = "other", .takes_tasks = true, .capacity = 1, .task_time = 3min});
  const uint64_t state = fleet.random().below(3);
  if (state == 0) put_tasks(fleet, "long", 1);
  fleet.run_for(2s);
  if (state == 1) other.begin_to_end();
  (void)add_queue_workers(fleet, 1, 1s);
  put_tasks(fleet, kPoisonPrefix, 30);
  fleet.require_within(state == 0 ? 4min : 1min,
                       [&] { return describe_fleet_queue(fleet).dead() == 30 ? "" : "poisonous tasks do not die"; });
}

void outage_of_a_queue(Fleet& fleet) {
  Random& random = fleet.random();
  // The back-off is short, so that retries are waiting when the outage ends. The attempts outlast it, some only just.
  v1::QueueSettings settings;
  settings.set_backoff_ms(1000);
  settings.set_backoff_max_ms(1000);
  settings.set_attempts(static_cast<uint32_t>(30 + random.below(40)));
  create_fleet_queue(fleet, settings);
  const std::vector<FleetWorker*> workers = add_queue_workers(fleet, 2 + random.below(4), 500ms);
  for (FleetWorker* const worker : workers) worker->traits.is_broken = true;
  put_tasks(fleet, "k", 350);
  fleet.run_for(fleet.random_time(4s));
  // The workers see the end at different times, so the first success finds the others failing.
  for (FleetWorker* const worker : workers) {
    fleet.run_for(fleet.random_time(100ms));
    worker->traits.is_broken = false;
    worker->traits.task_time = 500ms + fleet.random_time(500ms);
  }
  // A worker whose last failure came after another's first success rests for a quarter of the outage.
  fleet.run_for(8s);
  const auto done_by = [](const FleetWorker* worker) { return worker->done_count(); };
  std::vector<uint64_t> before(workers.size());
  std::ranges::transform(workers, before.begin(), done_by);
  fleet.run_for(2200ms);
  const v1::QueueDescription queue = describe_fleet_queue(fleet);
  fleet.require(queue.waiting() > 0, "the backlog was too small to show the rate");
  fleet.require(queue.set_aside_size() == 0, "a worker is set aside after the outage");
  for (size_t i = 0; i < workers.size(); ++i) {
    fleet.require(workers[i]->done_count() - before[i] >= 2 * uint64_t{workers[i]->traits.capacity},
                  fmt::format("{} does not have its full rate 8 s after the outage", workers[i]->traits.name));
  }
  fleet.count("outages of all workers");
}

void poison_in_a_queue(Fleet& fleet) {
  Random& random = fleet.random();
  v1::QueueSettings settings;
  if (random.coin()) settings.set_running_per_key_max(100);
  create_fleet_queue(fleet, settings);
  // This worker has no streak, and stays busy. So the other one is set aside, and the retries wait.
  fleet.add_worker({.name = "busy", .takes_tasks = true, .capacity = 1, .task_time = 1h});
  put_tasks(fleet, "long", 1);
  fleet.run_for(2s);
  const FleetWorker& worker = *add_queue_workers(fleet, 1, 100ms).front();
  for (uint64_t round = 1; round <= 3; ++round) {
    put_tasks(fleet, fmt::format("{}{}-", kPoisonPrefix, round), 6 + random.below(30));
    fleet.run_for(1s + fleet.random_time(20s));
    if (describe_fleet_queue(fleet).set_aside_size() > 0) fleet.count("bursts that set a healthy worker aside");
    fleet.put(fmt::format("{}/good{}", kFleetQueue, round));
    fleet.require_within(1s, [&] { return worker.done_count() == round ? "" : "a good task waits behind retries"; });
  }
}

}  // namespace conclave::sim
