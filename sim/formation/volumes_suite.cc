#include "sim/formation/volumes_suite.h"

#include <array>
#include <optional>
#include <utility>

#include "sim/formation/scenario.h"

namespace conclave::sim {
namespace {

class VolumesScenario final : private FormationScenario {
 public:
  explicit VolumesScenario(uint64_t seed) : FormationScenario(seed) {}

  RunResult run(Duration time) {
    found_cluster();
    while (goes_on(time)) {
      if (shared_.random.chance(1, 4)) {
        remove_and_add_again();
      } else if (shared_.random.chance(1, 3)) {
        put_back_disk_from_before_growth();
      } else {
        boot_some_without_data();
      }
    }
    if (stall_.empty()) stall_ = world_.demand_progress_of_majority();
    return result();
  }

 private:
  // The two founders keep their --join, which does not name the third server.
  void found_cluster() {
    for (const size_t machine : {0, 1}) {
      world_.machine(machine).command = {.join = {0, 1}};
      world_.start(machine);
    }
    init(0);
    if (wait_until("the founders have a leader", [this] { return is_whole(2); })) add(2);
  }

  void add(size_t machine) {
    const size_t members = world_.leader()->raft()->membership().members().size() + 1;
    world_.machine(machine).directory = {};
    world_.machine(machine).command = {.join = {0, 1, 2}, .cluster = world_.leader()->directory().cluster};
    world_.leader()->add_member(machine);
    world_.start(machine);
    // It may stand still in the middle of the old log, where it is removed.
    pause(std::chrono::milliseconds(500));
    world_.machine(machine).is_cut_off = shared_.random.coin();
    pause(std::chrono::seconds(8));
    world_.machine(machine).is_cut_off = false;
    wait_until("an added server votes", [&] { return is_whole(members); });
  }

  bool remove(size_t machine) {
    const size_t members = world_.leader()->raft()->membership().members().size() - 1;
    // Of two voters, each is needed for its own removal.
    if (members > 1 && machine != world_.leader()->machine() && shared_.random.coin()) world_.kill(machine);
    world_.leader()->remove_member(world_.machine(machine).directory.node);
    if (!wait_until("a member is removed", [&] { return is_whole(members); })) return false;
    world_.start(machine);
    // A sole voter must not take a removed server's greeting for proof that its own disk is old.
    if (members == 1) {
      const size_t sole = world_.leader()->machine();
      world_.kill(sole);
      world_.start(sole);
    }
    return wait_until("a removed server stops",
                      [&] { return world_.machine(machine).process == nullptr && is_whole(members); });
  }

  void remove_and_add_again() {
    const size_t machine = shared_.random.below(kFormationMachines);
    if (remove(machine)) add(machine);
  }

  // The disk is saved while its server is the only voter, or one of two.
  void put_back_disk_from_before_growth() {
    const size_t kept = shared_.random.below(kFormationMachines);
    const size_t second = (kept + 1) % kFormationMachines;
    const size_t third = (kept + 2) % kFormationMachines;
    const bool is_sole_voter = shared_.random.chance(2, 3);
    if (!remove(third) || (is_sole_voter && !remove(second))) return;
    FormationWorld::Machine& machine = world_.machine(kept);
    const SimDirectory saved = machine.directory;
    if (is_sole_voter) add(second);
    if (stall_.empty()) add(third);
    if (!stall_.empty()) return;
    world_.kill(kept);
    pause(std::chrono::seconds(5));
    machine.directory = saved;
    const StartCommand usual = machine.command;
    if (shared_.random.coin()) machine.command = {};
    world_.start(kept);
    machine.command = usual;
    ++shared_.counts["disks from before a growth"];
    const auto is_readmitted = [&] {
      return is_whole(3) && machine.directory.log->vote.incarnation != saved.log->vote.incarnation;
    };
    wait_until("a server on an old disk is readmitted", is_readmitted);
  }

  void boot_some_without_data() {
    const size_t first = shared_.random.below(kFormationMachines);
    const size_t count = 1 + shared_.random.below(kFormationMachines);
    const int64_t revision = world_.leader()->state().revision;
    std::array<std::optional<SimDirectory>, kFormationMachines> unmounted;
    for (size_t i = 0; i < count; ++i) {
      const size_t machine = (first + i) % kFormationMachines;
      world_.kill(machine);
      SimDirectory& directory = world_.machine(machine).directory;
      if (shared_.random.chance(2, 3)) {
        unmounted.at(machine) = std::exchange(directory, {});
      } else {
        directory.is_unreadable = true;
      }
    }
    for (size_t machine = 0; machine < kFormationMachines; ++machine) world_.start(machine);
    pause(std::chrono::seconds(20));
    // A single server may have been readmitted meanwhile. Its volume then comes back as a disk that was rolled back.
    for (size_t machine = 0; machine < kFormationMachines; ++machine) {
      if (unmounted.at(machine)) {
        world_.kill(machine);
        world_.machine(machine).directory = std::move(*unmounted.at(machine));
      }
      world_.machine(machine).directory.is_unreadable = false;
    }
    for (size_t machine = 0; machine < kFormationMachines; ++machine) world_.start(machine);
    // FormationCheck notices a lost write when its token is given again.
    wait_until("the cluster works after the fault",
               [&] { return is_whole(3) && world_.leader()->state().revision > revision; });
  }
};

RunResult run_volumes(RunContext& context) {
  return VolumesScenario(context.seed).run(context.time);
}

}  // namespace

void add_volumes_suite() {
  add_suite({.name = "volumes",
             .description = "volumes that are unmounted or unreadable for a while, old disks, and removed members",
             .run = &run_volumes,
             .expected_counts = {"disks from before a growth", "endings with a server down", "logs given up",
                                 "lost disks noticed", "refusals by empty servers", "removed servers stopped",
                                 "rollbacks shown by a greeting"}});
}

}  // namespace conclave::sim
