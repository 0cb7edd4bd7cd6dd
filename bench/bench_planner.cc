// Measures the CPU time of the pool planner (coordination/pool/planner.h). It assigns a million items to 10,000
// workers, then loses, adds and drains a worker. Workers return items immediately. In one event loop turn, the server
// processes 256 changed items or plans one command of 128 steps.
#include <ctime>

#include <algorithm>
#include <cstdio>
#include <deque>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "coordination/pool/planner.h"

namespace {

using conclave::Instant;
using conclave::LeaseId;
using conclave::Revision;
using conclave::coordination::Planner;

constexpr size_t kChangesPerTurn = 256;
constexpr size_t kStepsPerTurn = 128;

double cpu_ms() {
  timespec now{};
  clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
  return static_cast<double>(now.tv_sec) * 1e3 + static_cast<double>(now.tv_nsec) / 1e6;
}

// A fake pool state that applies the planner's decisions.
class World {
 public:
  World(size_t items, size_t workers) : planner_({.items_max = items}), owners_(items) {
    for (size_t i = 0; i < items; ++i) names_.push_back(fmt::format("tenant-{:07}", i));
    for (size_t i = 0; i < workers; ++i) add_worker(i, 4000);
  }

  void add_worker(size_t number, uint32_t capacity) {
    turn([&] {
      planner_.set_worker(
          now_, fmt::format("worker-{}", number),
          {.lease = LeaseId(static_cast<int64_t>(number) + 1), .record_written_at = {}, .capacity = capacity});
    });
  }
  void make_items() {
    for (size_t i = 0; i < names_.size(); ++i) changed_.push_back(i);
    settle();
  }
  // Expires a worker's session, which frees all its items.
  void lose_worker(size_t number) {
    // Time must pass between losses, because the planner holds back an item that loses three owners within a minute
    // each.
    now_ += std::chrono::minutes(2);
    turn([&] { planner_.remove_worker(now_, fmt::format("worker-{}", number)); });
    for (size_t i = 0; i < owners_.size(); ++i) {
      if (owners_[i].lease != static_cast<int64_t>(number) + 1) continue;
      owners_[i] = {};
      changed_.push_back(i);
    }
    settle();
  }
  // Runs the planner until it is idle and returns the number of items moved.
  size_t settle() {
    const size_t asked_before = asked_;
    while (true) {
      while (!changed_.empty()) {
        turn([&] {
          for (size_t left = kChangesPerTurn; left > 0 && !changed_.empty(); --left) {
            look(changed_.front());
            changed_.pop_front();
          }
        });
      }
      std::vector<Planner::Step> steps;
      turn([&] { steps = planner_.take_steps(now_, kStepsPerTurn); });
      if (steps.empty()) return asked_ - asked_before;
      for (const Planner::Step& step : steps) apply_step(step);
    }
  }
  [[nodiscard]] size_t items_of(size_t number) const {
    return static_cast<size_t>(std::ranges::count(owners_, static_cast<int64_t>(number) + 1, &Owned::lease));
  }
  [[nodiscard]] bool is_served() const { return planner_.owned() == names_.size(); }
  [[nodiscard]] double longest_turn() const { return longest_; }

 private:
  struct Owned {
    int64_t token = 0;
    int64_t lease = 0;
  };
  template <class What>
  void turn(What what) {
    const double begin = cpu_ms();
    what();
    longest_ = std::max(longest_, cpu_ms() - begin);
  }
  void look(size_t item) {
    std::optional<Planner::Owner> owner;
    const Owned& owned = owners_[item];
    if (owned.token != 0) {
      owner = {.token = Revision(owned.token), .lease = LeaseId(owned.lease), .worker = "worker", .next = {}};
    }
    planner_.set_item(now_, names_[item], Revision(1), owner, Planner::Cause::kOrdinaryChange);
  }
  // A worker that is asked for an item gives it back at once.
  void apply_step(const Planner::Step& step) {
    const auto item = static_cast<size_t>(std::stoul(std::string(step.item.substr(step.item.find('-') + 1))));
    if (step.kind == Planner::Step::Kind::kGrant) {
      owners_[item] = {.token = ++revision_, .lease = step.worker->lease.value()};
    } else {
      ++asked_;
      owners_[item] = {};
    }
    changed_.push_back(item);
  }

  Planner planner_;
  Instant now_{std::chrono::hours(1)};
  std::vector<std::string> names_;
  std::vector<Owned> owners_;
  std::deque<size_t> changed_;
  int64_t revision_ = 1;
  size_t asked_ = 0;
  double longest_ = 0;
};

}  // namespace

int main(int argc, char** argv) {
  CLI::App app("What the planner of a pool costs");
  size_t items = 1'000'000;
  size_t workers = 10'000;
  bool json = false;
  app.add_option("--items", items);
  app.add_option("--workers", workers)->check(CLI::Range(2, 1'000'000));
  app.add_flag("--json", json);
  CLI11_PARSE(app, argc, argv);

  World world(items, workers);
  const double begin = cpu_ms();
  world.make_items();
  const double fill_ms = cpu_ms() - begin;

  double place_ms = 0;
  for (size_t worker = 0; worker < 9; ++worker) {
    // Subtract the time that the benchmark itself takes to find the worker's items.
    const double before = cpu_ms();
    (void)world.items_of(worker);
    const double own = cpu_ms() - before;
    const double lost = cpu_ms();
    world.lose_worker(worker);
    place_ms = std::max(place_ms, cpu_ms() - lost - own);
    world.add_worker(worker, 4000);
    (void)world.settle();
  }

  double ratio = 0;
  const auto note = [&](size_t moves, size_t share) {
    ratio = std::max(ratio, static_cast<double>(moves) / static_cast<double>(std::max<size_t>(share, 1)));
  };
  world.add_worker(workers, 4000);
  const size_t came = world.settle();
  note(came, world.items_of(workers));
  const size_t had = world.items_of(1);
  world.add_worker(1, 0);
  note(world.settle(), had);
  const size_t at_rest = world.settle();

  if (json) {
    fmt::print("{{\"place_ms\":{:.3f},\"turn_ms_max\":{:.3f},\"moves_ratio\":{:.3f},\"rest_moves\":{}}}\n", place_ms,
               world.longest_turn(), ratio, at_rest);
  } else {
    fmt::print("{} items on {} workers, all served: {}\n", items, workers, world.is_served() ? "yes" : "NO");
    fmt::print("made and given out          {:10.0f} ms\n", fill_ms);
    fmt::print("a lost worker's items placed{:10.2f} ms\n", place_ms);
    fmt::print("longest turn                {:10.2f} ms\n", world.longest_turn());
    fmt::print("moves beside the fair share {:10.2f}\n", ratio);
    fmt::print("moves at rest               {:10}\n", at_rest);
  }
  if (world.is_served()) return 0;
  fmt::print(stderr, "some items have no owner, so the figures are not valid\n");
  return 1;
}
