#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "conclave/v1/pool.pb.h"
#include "sim/workers/scenarios.h"

namespace conclave::sim {
namespace {

using namespace std::chrono_literals;

constexpr Duration kLoadTime = 2s;
constexpr Duration kForGood = 24h;

std::string find_two_owners(Fleet& fleet) {
  std::set<std::string> owned;
  for (const FleetWorker& worker : fleet.workers()) {
    for (const std::string& item : worker.items(fleet.now(), false)) {
      if (!owned.insert(item).second) return fmt::format("{} is the second owner of {}", worker.traits.name, item);
    }
  }
  return "";
}

std::set<std::string> served_items(Fleet& fleet) {
  std::set<std::string> served;
  for (const FleetWorker& worker : fleet.workers()) {
    for (std::string& item : worker.items(fleet.now(), true)) served.insert(std::move(item));
  }
  return served;
}

std::vector<std::string> create_shards(Fleet& fleet, uint64_t count, Duration prepare_time = {},
                                       Duration start_wait = {}) {
  v1::CreatePool request;
  request.set_name(kFleetPool);
  request.mutable_settings()->set_prepare_ms(static_cast<uint32_t>(to_milliseconds(prepare_time)));
  request.mutable_settings()->set_start_wait_ms(static_cast<uint32_t>(to_milliseconds(start_wait)));
  (void)fleet.call<v1::PoolCreated>("/conclave.v1.Pools/Create", request);
  std::vector<std::string> names;
  while (names.size() < count)
    fleet.put(fmt::format("{}/{}", kFleetPool, names.emplace_back(std::to_string(names.size()))));
  fleet.require_always([&fleet] { return find_two_owners(fleet); });
  return names;
}

// It has a host of its own, unless one is given.
FleetWorker& add_replica(Fleet& fleet, bool prepares, Duration load_time, std::string_view host = {}) {
  const std::string name = fmt::format("w{}", fleet.workers().size());
  return fleet.add_worker(
      {.name = name, .host = host.empty() ? name : std::string(host), .load_time = load_time, .prepares = prepares});
}

Fleet::Check serves_shards(Fleet& fleet, uint64_t count) {
  return [&fleet, count] {
    const size_t served = served_items(fleet).size();
    return served >= count ? "" : fmt::format("{} items are served instead of {}", served, count);
  };
}

Fleet::Check leaves_no_gap(Fleet& fleet, const std::vector<std::string>& shards) {
  return [&fleet, shards, served_at = std::map<std::string, Instant>()]() mutable -> std::string {
    for (const std::string& item : served_items(fleet)) served_at[item] = fleet.now();
    const auto dark =
        std::ranges::find_if(shards, [&](const std::string& item) { return fleet.now() - served_at[item] > 250ms; });
    return dark == shards.end() ? "" : fmt::format("nobody has served {} for 0.25 s", *dark);
  };
}

Fleet::Check owns_between(const FleetWorker& worker, uint64_t least, uint64_t most) {
  return [&worker, least, most] {
    const size_t count = worker.working_on();
    return count >= least && count <= most
               ? ""
               : fmt::format("{} has {} items, not {} to {}", worker.traits.name, count, least, most);
  };
}

// Starts a process again and again, each time under a new name.
class CrashLoop {
 public:
  CrashLoop(Fleet& fleet, bool prepares, Duration life) : fleet_(fleet), prepares_(prepares), life_(life) {}

  void tick() {
    if (fleet_.now() < next_at_) return;
    if (running_ == nullptr) {
      running_ = &add_replica(fleet_, prepares_, {}, kHost);
      next_at_ = fleet_.now() + life_ + fleet_.random_time(life_ / 4);
      return;
    }
    std::exchange(running_, nullptr)->restart(fleet_.now(), kForGood);
    next_at_ = fleet_.now() + fleet_.random_time(fleet_.random().coin() ? 2s : 10ms);
    ++crashes_;
  }
  [[nodiscard]] Fleet::Check beside(Fleet::Check check) {
    return [this, check = std::move(check)] {
      tick();
      return check();
    };
  }
  [[nodiscard]] uint32_t crashes() const { return crashes_; }

  static constexpr const char* kHost = "bad-host";

 private:
  Fleet& fleet_;
  bool prepares_;
  Duration life_;
  FleetWorker* running_ = nullptr;
  Instant next_at_{};
  uint32_t crashes_ = 0;
};

}  // namespace

void deploy_without_a_gap(Fleet& fleet) {
  const std::vector<std::string> shards = create_shards(fleet, 16 + fleet.random().below(64));
  // Several processes may share a host.
  const std::string host = fleet.random().coin() ? "" : "one-host";
  std::deque<FleetWorker*> replicas;
  for (int i = 0; i < 4; ++i) replicas.push_back(&add_replica(fleet, true, kLoadTime, host));
  fleet.run_for(20s);
  fleet.require_always(leaves_no_gap(fleet, shards));
  const auto add = [&] {
    replicas.push_back(&add_replica(fleet, true, kLoadTime, host));
    fleet.require_within(10s, owns_between(*replicas.back(), shards.size() / replicas.size(), shards.size()));
  };
  const auto end = [&] {
    replicas.front()->begin_to_end();
    fleet.require_within(20s, owns_between(*replicas.front(), 0, 0));
    replicas.pop_front();
  };
  for (int i = 0; i < 4; ++i) {
    // A deploy may or may not wait for the new replica to have its share.
    if (fleet.random().coin()) {
      add();
    } else {
      replicas.push_back(&add_replica(fleet, true, kLoadTime, host));
      fleet.run_for(fleet.random_time(4s));
    }
    end();
  }
  add();
  end();
  end();
  // In a scale-down by several, the first one's items are offered to replicas that are about to end too.
  for (int i = 0; i < 3; ++i) add();
  for (size_t i = 0; i < 3; ++i) {
    replicas[i]->begin_to_end();
    fleet.run_for(fleet.random_time(kLoadTime / 4));
  }
  for (size_t i = 0; i < 3; ++i) fleet.require_within(20s, owns_between(*replicas[i], 0, 0));
  fleet.run_for(1s);
  fleet.count("deploys without a gap");
}

void deploy_through_faults(Fleet& fleet) {
  Random& random = fleet.random();
  const uint64_t shards = create_shards(fleet, 16 + random.below(64), 5s).size();
  std::vector<FleetWorker*> replicas;
  const auto add = [&] { replicas.push_back(&add_replica(fleet, random.chance(2, 3), fleet.random_time(4s))); };
  for (int i = 0; i < 3; ++i) add();
  for (int round = 0; round < 6; ++round) {
    add();
    fleet.run_for(fleet.random_time(3s));
    const auto victim = replicas.begin() + static_cast<std::ptrdiff_t>(random.below(replicas.size()));
    random.coin() ? (*victim)->begin_to_end() : (*victim)->restart(fleet.now(), kForGood);
    replicas.erase(victim);
    if (random.chance(1, 3)) replicas.back()->cut_off(fleet.now() + fleet.random_time(2 * FleetWorker::kTtl));
    fleet.run_for(fleet.random_time(3s));
    if (random.chance(1, 3)) fleet.change_leader();
  }
  fleet.run_for(130s);
  fleet.require_for(10s, serves_shards(fleet, shards));
  for (const FleetWorker* const replica : replicas)
    fleet.require_for(100ms, owns_between(*replica, shards / 3, (shards + 2) / 3));
  const auto& records = fleet.state().tables().records();
  fleet.require(std::ranges::none_of(records, [](const auto& record) { return record.first.starts_with("offer/"); }),
                "an offer is left in a pool at rest");
  fleet.count("deploys through faults");
}

void release_that_cannot_prepare(Fleet& fleet) {
  Random& random = fleet.random();
  const Duration prepare_time = 3s + fleet.random_time(7s);
  const std::vector<std::string> shards = create_shards(fleet, 16 + random.below(32), prepare_time);
  FleetWorker& ending = add_replica(fleet, true, 100ms);
  for (int i = 0; i < 2; ++i) add_replica(fleet, true, 100ms);
  fleet.run_for(20s);
  const bool hangs = random.coin();
  FleetWorker& bad = add_replica(fleet, true, hangs ? kForGood : fleet.random_time(1s));
  bad.traits.is_broken = !hangs;
  const auto has_no_old_offer = [&]() -> std::string {
    return bad.oldest_offer_at() >= fleet.now() - prepare_time - 1s ? "" : "an offer has outlasted its time";
  };
  const auto takes_nothing = [&, no_gap = leaves_no_gap(fleet, shards)] {
    return bad.items(fleet.now(), false).empty() ? has_no_old_offer() + no_gap() : "the bad release has taken an item";
  };
  fleet.require_for(fleet.random_time(150s), takes_nothing);
  if (random.coin()) {
    fleet.change_leader();
    // A new leader gives each offer its full time again. The outage may also have cost workers their sessions, and an
    // item without an owner goes to any worker.
    fleet.run_for(prepare_time + 2s);
    fleet.require_for(30s, has_no_old_offer);
  }
  ending.begin_to_end();
  fleet.require_within(prepare_time + 3s, owns_between(ending, 0, 0));
  fleet.count(hangs ? "releases that hang" : "releases that fail");
}

void shutdown_beside_a_bad_release(Fleet& fleet) {
  const std::vector<std::string> shards = create_shards(fleet, 18 + fleet.random().below(32));
  FleetWorker& ending = add_replica(fleet, true, kLoadTime);
  add_replica(fleet, true, kLoadTime);
  fleet.run_for(20s);
  add_replica(fleet, true, 100ms).traits.is_broken = true;
  fleet.run_for(5s);
  fleet.require_always(leaves_no_gap(fleet, shards));
  ending.begin_to_end();
  fleet.require_within(kLoadTime + 2s, owns_between(ending, 0, 0));
  fleet.run_for(1s);
  fleet.count("shutdowns beside a bad release");
}

void shutdown_beside_restarts(Fleet& fleet) {
  create_shards(fleet, 8 + fleet.random().below(32));
  FleetWorker& ending = add_replica(fleet, true, 100ms);
  fleet.run_for(20s);
  FleetWorker* hanging = &add_replica(fleet, true, kForGood);
  fleet.run_for(1s);
  ending.begin_to_end();
  for (int restarts = 0; restarts < 12; ++restarts) {
    FleetWorker* const previous = std::exchange(hanging, &add_replica(fleet, true, kForGood));
    fleet.run_for(1s);
    previous->begin_to_end();
    fleet.run_for(1s);
  }
  fleet.require_for(100ms, owns_between(ending, 0, 0));
  fleet.count("shutdowns beside restarts");
}

void crash_loop(Fleet& fleet) {
  Random& random = fleet.random();
  const uint64_t shards = create_shards(fleet, 32 + random.below(64)).size();
  const bool prepares = random.coin();
  // The healthy workers may be on the same host, and hardly older.
  const std::string host = random.coin() ? "" : CrashLoop::kHost;
  for (int i = 0; i < 3; ++i) add_replica(fleet, prepares, {}, host);
  fleet.run_for(2s + fleet.random_time(20s));
  const bool is_slow = random.coin();
  const Duration life = is_slow ? 10s + fleet.random_time(50s) : 500ms + fleet.random_time(2s);
  CrashLoop loop(fleet, prepares, life);
  const auto has_crashed = [&](uint32_t times) {
    return loop.beside([&loop, times] { return loop.crashes() >= times ? "" : "the process does not crash"; });
  };
  fleet.require_within(5min, has_crashed(2));
  // Nobody could foresee the first two crashes, and their items are safe to take only once their sessions have expired.
  fleet.require_for(FleetWorker::kTtl + 2s, has_crashed(2));
  fleet.require_within(5min, has_crashed(3));
  fleet.require_for(is_slow ? 5 * life : 40s, loop.beside(serves_shards(fleet, ((shards * 9) + 9) / 10)));
  const FleetWorker& elsewhere = add_replica(fleet, prepares, {});
  fleet.require_within(10s, loop.beside(owns_between(elsewhere, shards / 5, shards)));
  const FleetWorker& neighbour = add_replica(fleet, prepares, {}, CrashLoop::kHost);
  fleet.require_within(2min, loop.beside(owns_between(neighbour, shards / 6, shards)));
  fleet.count(is_slow ? "slow crash loops" : "quick crash loops");
}

void deploy_on_probation(Fleet& fleet) {
  const std::vector<std::string> shards = create_shards(fleet, 8 + fleet.random().below(32));
  CrashLoop loop(fleet, true, 30s);
  fleet.require_within(5min, loop.beside([&] { return loop.crashes() >= 2 ? "" : "the process does not crash"; }));
  FleetWorker& old = add_replica(fleet, true, kLoadTime, CrashLoop::kHost);
  fleet.run_for(FleetWorker::kTtl + kLoadTime + 2s);
  const FleetWorker& next = add_replica(fleet, true, kLoadTime, CrashLoop::kHost);
  fleet.require_always(leaves_no_gap(fleet, shards));
  fleet.run_for(3s);
  fleet.require(next.working_on() == 0, "the newcomer is not on probation");
  old.begin_to_end();
  fleet.require_within(5s, owns_between(next, shards.size(), shards.size()));
  fleet.count("deploys on probation");
}

void cold_start(Fleet& fleet) {
  const uint64_t shards = create_shards(fleet, 64 + fleet.random().below(128), {}, 3s).size();
  const Revision before = fleet.state().revision();
  constexpr uint64_t kReplicas = 8;
  for (uint64_t i = 0; i < kReplicas; ++i) {
    add_replica(fleet, fleet.random().coin(), {});
    fleet.run_for(fleet.random_time(250ms));
  }
  fleet.require_within(4s, serves_shards(fleet, shards));
  fleet.run_for(10s);
  // Each worker's key and each grant has a revision.
  const int64_t revisions = fleet.state().revision().value() - before.value();
  fleet.require(std::cmp_less_equal(revisions, kReplicas + shards),
                fmt::format("{} items took {} revisions", shards, revisions));
  fleet.count("cold starts");
}

}  // namespace conclave::sim
