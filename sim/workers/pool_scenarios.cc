#include <algorithm>
#include <map>
#include <numeric>
#include <set>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "conclave/v1/pool.pb.h"
#include "sim/workers/scenarios.h"

namespace conclave::sim {
namespace {

using namespace std::chrono_literals;

void create_fleet_pool(Fleet& fleet, uint64_t items) {
  v1::CreatePool request;
  request.set_name(kFleetPool);
  (void)fleet.call<v1::PoolCreated>("/conclave.v1.Pools/Create", request);
  for (uint64_t item = 0; item < items; ++item) fleet.put(fmt::format("{}/i{}", kFleetPool, item));
}

void add_pool_workers(Fleet& fleet, uint64_t count) {
  for (; count > 0; --count) fleet.add_worker({.name = fmt::format("good{}", fleet.workers().size())});
}

v1::PoolDescription describe_fleet_pool(Fleet& fleet) {
  v1::DescribePool request;
  request.set_name(kFleetPool);
  return fleet.call<v1::PoolDescription>("/conclave.v1.Pools/Describe", request);
}

void drain_fleet_worker(Fleet& fleet, const FleetWorker& worker) {
  v1::DrainWorker request;
  request.set_pool(kFleetPool);
  request.set_worker(worker.traits.name);
  (void)fleet.call<v1::WorkerDrained>("/conclave.v1.Pools/Drain", request);
}

std::set<std::string> names_in(const google::protobuf::RepeatedPtrField<v1::WorkerTrouble>& troubles) {
  std::set<std::string> names;
  for (const v1::WorkerTrouble& trouble : troubles) names.insert(trouble.worker());
  return names;
}

Fleet::Check serves_at_least(Fleet& fleet, uint64_t items) {
  return [&fleet, items] {
    const size_t served = fleet.working_on();
    return served >= items ? "" : fmt::format("the healthy workers serve {} items instead of {}", served, items);
  };
}

Fleet::Check has_nothing(const FleetWorker& worker) {
  return [&worker] {
    return worker.working_on() == 0 ? "" : fmt::format("{} has {} items", worker.traits.name, worker.working_on());
  };
}

}  // namespace

void bad_workers_in_a_pool(Fleet& fleet) {
  Random& random = fleet.random();
  const uint64_t items = 12 + random.below(random.coin() ? 20 : 300);
  const uint64_t bad = 1 + random.below(2);
  const bool do_bad_ones_come_first = random.chance(1, 3);
  const bool do_they_flap = !do_bad_ones_come_first && random.chance(1, 3);
  create_fleet_pool(fleet, items);
  if (!do_bad_ones_come_first) add_pool_workers(fleet, 1 + random.below(3));
  std::set<std::string> bad_names;
  for (uint64_t number = 0; number < bad; ++number) {
    fleet.run_for(fleet.random_time(random.coin() ? 1s : 70s));
    const std::string& name = *bad_names.insert(fmt::format("bad{}", number)).first;
    fleet.add_worker({.name = name, .is_broken = !do_they_flap, .is_flapping = do_they_flap});
  }
  if (do_bad_ones_come_first) {
    fleet.run_for(fleet.random_time(200s));
    add_pool_workers(fleet, 1 + random.below(3));
  }
  // Each of its first three deaths is a fault that nobody could foresee.
  if (do_they_flap) fleet.run_for(3 * 4 * FleetWorker::kTtl);
  fleet.count(do_they_flap ? "pools with flapping workers" : "pools with broken workers");
  for (int round = 0; round < 2; ++round) {
    fleet.run_for(15s);
    // Taking an item for a probe can make one more move, which interrupts that item for a moment.
    fleet.require_for(90s, [&] {
      std::string why = serves_at_least(fleet, items - 2 * bad)();
      fleet.require_within(200ms, serves_at_least(fleet, items - bad));
      return why;
    });
    const std::set<std::string> named = names_in(describe_fleet_pool(fleet).set_aside());
    fleet.require(do_they_flap ? std::ranges::includes(bad_names, named) : named == bad_names,
                  fmt::format("the workers that are set aside are: {}", fmt::join(named, " ")));
    // The record of a streak ends with its session, so servers that have restarted count the deaths anew.
    if (round == 0 && fleet.change_leader() && do_they_flap) fleet.run_for(4 * 4 * FleetWorker::kTtl);
  }
}

void outage_of_a_pool(Fleet& fleet) {
  constexpr uint32_t kItems = 60;
  create_fleet_pool(fleet, kItems);
  std::array<FleetWorker*, 4> workers{};
  for (FleetWorker*& worker : workers) {
    worker = &fleet.add_worker(
        {.name = fmt::format("w{}", fleet.workers().size()), .capacity = kItems / 2, .is_broken = true});
  }
  fleet.run_for(3s);
  for (FleetWorker* const worker : workers) worker->traits.is_broken = false;
  workers.front()->restart(fleet.now(), 1s);
  // The items that all have failed are held back, twice at most.
  fleet.require_within(25s, serves_at_least(fleet, kItems));
  fleet.count("outages of a pool");
}

void stuck_worker_in_a_pool(Fleet& fleet) {
  const uint64_t items = 150 + fleet.random().below(250);
  create_fleet_pool(fleet, items);
  FleetWorker& stuck = fleet.add_worker({.name = "stuck"});
  FleetWorker& ending = fleet.add_worker({.name = "ending"});
  FleetWorker& drained = fleet.add_worker({.name = "drained"});
  add_pool_workers(fleet, 1);
  fleet.run_for(20s);
  stuck.traits.stop_time = 24h;
  ending.traits.stop_time = 7s;
  drain_fleet_worker(fleet, stuck);
  fleet.run_for(1s + fleet.random_time(80s));
  const size_t budget = std::max<size_t>(16, items / 10);
  fleet.require(stuck.stopping() == budget, fmt::format("a drain has recalled {} items at once", stuck.stopping()));

  ending.begin_to_end();
  fleet.require_within(7s + 2s, has_nothing(ending));
  drain_fleet_worker(fleet, drained);
  fleet.require_within(5s, has_nothing(drained));
  const FleetWorker& newcomer = fleet.add_worker({.name = "newcomer"});
  fleet.require_within(10s, [&] {
    const bool has_share = newcomer.working_on() + 1 >= (items - stuck.working_on()) / 2;
    return has_share ? "" : fmt::format("a new worker has only {} items", newcomer.working_on());
  });

  drained.cut_off(fleet.now() + 3 * FleetWorker::kTtl);
  if (fleet.random().coin()) fleet.change_leader();
  fleet.require_for(65s, has_nothing(drained));
  const v1::PoolDescription pool = describe_fleet_pool(fleet);
  const auto returned = std::ranges::find(pool.workers(), "drained", &v1::WorkerDescription::name);
  fleet.require(returned != pool.workers().end() && returned->is_drained(),
                "the drained worker has not returned as such");
  // The outages may have cost it its session, and so its items.
  const std::set<std::string> late = stuck.stopping() > 0 ? std::set<std::string>{"stuck"} : std::set<std::string>();
  fleet.require(names_in(pool.late()) == late, "the stuck worker is not named, or not alone");
  if (!late.empty()) fleet.count("pools with a stuck worker");
}

void poison_in_a_pool(Fleet& fleet) {
  Random& random = fleet.random();
  const uint64_t items = 20 + random.below(60);
  create_fleet_pool(fleet, items);
  add_pool_workers(fleet, 2 + random.below(6));
  fleet.run_for(10s + fleet.random_time(80s));
  for (uint64_t left = 3 + random.below(4); left > 0; --left)
    fleet.put(fmt::format("{}/{}{}", kFleetPool, kPoisonPrefix, left));
  fleet.run_for(15s);
  // Probes and the moves after them interrupt an item for a moment.
  for (int round = 0; round < 30; ++round) {
    fleet.require_within(2s, serves_at_least(fleet, items));
    if (describe_fleet_pool(fleet).set_aside_size() > 0) fleet.count("looks at a healthy worker that was set aside");
    fleet.run_for(10s);
  }
  fleet.require_for(60s, [&] {
    const std::set<std::string> named = names_in(describe_fleet_pool(fleet).set_aside());
    return named.empty() ? "" : fmt::format("{} is still set aside", *named.begin());
  });
}

void weights_in_a_pool(Fleet& fleet) {
  Random& random = fleet.random();
  const uint64_t items = 20 + random.below(100);
  create_fleet_pool(fleet, items);
  add_pool_workers(fleet, 2 + random.below(4));
  fleet.run_for(10s);
  v1::TunePool tune;
  tune.set_pool(kFleetPool);
  tune.set_moves_per_minute(random.coin() ? 0 : 120);
  for (uint64_t item = 0; item < items; ++item) {
    v1::ItemWeight& weight = *tune.add_weights();
    weight.set_item(fmt::format("i{}", item));
    weight.set_weight(static_cast<uint32_t>(1 + 400 / (1 + random.below(400))));
  }
  const Revision tuned_at = fleet.state().revision();
  (void)fleet.call<v1::PoolTuned>("/conclave.v1.Pools/Tune", tune);
  add_pool_workers(fleet, random.below(3));
  fleet.run_for(5s);
  // A move has three revisions: the recall, the return and the grant. Two more are those of the new workers.
  const int64_t revisions = fleet.state().revision().value() - tuned_at.value();
  fleet.require(tune.moves_per_minute() == 0 || revisions <= 3 * (5 * 2 + 1) + 2, "items move faster than the pace");
  if (random.coin()) fleet.change_leader();
  fleet.run_for(150s);
  const Revision at_rest = fleet.state().revision();
  fleet.require_for(30s, [&] { return fleet.state().revision() == at_rest ? "" : "the pool does not come to rest"; });

  v1::ListItems list;
  list.set_pool(kFleetPool);
  std::map<std::string, std::vector<uint64_t>> weights;
  for (const FleetWorker& worker : fleet.workers()) weights[worker.traits.name] = {0};
  const auto listed = fleet.call<v1::ItemList>("/conclave.v1.Pools/Items", list);
  for (const v1::PoolItem& item : listed.items())
    weights[item.worker()].push_back(tune.weights(std::stoi(item.item().substr(1))).weight());
  const auto load_of = [](const auto& worker) { return std::reduce(worker.second.begin(), worker.second.end()); };
  const uint64_t lowest = load_of(*std::ranges::min_element(weights, {}, load_of));
  fleet.require(!weights.contains(""), "an item has no owner");
  for (const auto& worker : weights) {
    fleet.require(load_of(worker) - lowest <= std::ranges::max(worker.second),
                  fmt::format("{} has a load of {}, and another worker of {}", worker.first, load_of(worker), lowest));
  }
  fleet.count("pools with weights");
}

}  // namespace conclave::sim
