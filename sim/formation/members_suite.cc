#include "sim/formation/members_suite.h"

#include <algorithm>
#include <array>
#include <utility>
#include <vector>

#include "sim/formation/scenario.h"

namespace conclave::sim {
namespace {

using std::chrono::seconds;

class MembersScenario final : private FormationScenario {
 public:
  explicit MembersScenario(uint64_t seed) : FormationScenario(seed) { shared_.machines = kFormationMachinesMax; }

  RunResult run(Duration time) {
    switch (shared_.random.below(4)) {
      case 0:
        found({0, 1, 2});
        while (goes_on(time)) start_images_of_removed_servers();
        break;
      case 1:
        grow_from_one();
        while (goes_on(time)) init_without_volume();
        break;
      case 2:
        found({0, 1, 2, 3, 4});
        while (goes_on(time)) shared_.random.coin() ? lose_disk_twice() : put_disk_back();
        break;
      default:
        found({0, 1, 2});
        while (goes_on(time)) restore_with_closed_port();
    }
    return result();
  }

 private:
  [[nodiscard]] size_t any_member() { return members_[shared_.random.below(members_.size())]; }
  bool wait_until_whole(std::string_view what) {
    return wait_until(what, [this] { return is_whole(members_.size()); });
  }
  void restart(size_t machine) {
    world_.kill(machine);
    world_.start(machine);
  }

  void found(const std::vector<size_t>& founders) {
    members_ = founders;
    for (const size_t machine : founders) {
      world_.machine(machine).command = {.join = founders};
      world_.start(machine);
    }
    init(founders.front());
    wait_until_whole("the founders have a leader");
  }

  // Its --join names every machine, so it goes on naming those that are removed.
  void add(size_t machine, MemberRole role = MemberRole::kPromotable) {
    if (has_failed()) return;
    world_.machine(machine) = {.command = {.join = {0, 1, 2, 3, 4}, .cluster = world_.leader()->directory().cluster}};
    world_.leader()->add_member(machine, role);
    members_.push_back(machine);
    world_.start(machine);
    wait_until_whole("an added server catches up");
  }

  void remove(size_t machine) {
    if (has_failed()) return;
    world_.leader()->remove_member(world_.machine(machine).directory.node);
    std::erase(members_, machine);
    wait_until("a removed server stops",
               [&] { return world_.machine(machine).process == nullptr && is_whole(members_.size()); });
  }

  // ---- Images of two of three voters are a majority of the configuration that they know ----

  void start_images_of_removed_servers() {
    const size_t kept = any_member();
    std::vector<std::pair<size_t, SimDirectory>> images;
    std::vector<size_t> successors;
    for (size_t machine = 0; machine < shared_.machines; ++machine) {
      if (std::ranges::count(members_, machine) == 0) {
        successors.push_back(machine);
      } else if (machine != kept) {
        images.emplace_back(machine, world_.machine(machine).directory);
      }
    }
    for (size_t i = 0; i < images.size(); ++i) {
      add(successors[i]);
      remove(images[i].first);
    }
    if (has_failed()) return;
    // Unless they reach the member that has stayed, they elect a leader.
    const bool is_kept_down = shared_.random.coin();
    if (is_kept_down) world_.kill(kept);
    for (const auto& [machine, directory] : images) {
      world_.machine(machine).directory = directory;
      world_.machine(machine).is_image = true;
      world_.start(machine);
    }
    ++shared_.counts["pairs of images started"];
    pause(seconds(5));
    for (const size_t machine : successors) {
      if (shared_.random.coin()) world_.kill(machine);
    }
    restart(kept);
    world_.run_for(seconds(3));
    for (const auto& [machine, directory] : images) {
      if (shared_.records_removals && world_.machine(machine).process != nullptr)
        shared_.check.violate(machine_name(machine) + " was removed, but runs beside a member that knows it");
    }
    for (const size_t machine : members_) world_.start(machine);
    wait_until_whole("the members work beside the images");
    for (const auto& [machine, directory] : images) world_.machine(machine) = {};
  }

  // ---- A script starts a server with a list of only itself, and runs init ----

  // With a single standby, the founder is the only voter.
  void grow_from_one() {
    found({0});
    if (shared_.random.coin()) return add(1, MemberRole::kLearner);
    add(1);
    add(2);
  }

  void init_without_volume() {
    const size_t index = any_member();
    FormationWorld::Machine& machine = world_.machine(index);
    world_.kill(index);
    pause(seconds(5));
    const SimDirectory volume = std::exchange(machine.directory, {});
    const StartCommand usual = std::exchange(machine.command, {.join = {index}});
    const bool is_unheard = shared_.random.coin();
    machine.is_cut_off = is_unheard;
    world_.start(index);
    init(index);
    world_.run_for(seconds(5));
    const server::Origin::Kind origin = machine.directory.origin.kind;
    if (!is_unheard && origin != server::Origin::Kind::kNone)
      shared_.check.violate(machine_name(index) + " has founded a second cluster without listening for its own");
    if (is_unheard) {
      ++shared_.counts["second clusters founded"];
      machine.is_cut_off = false;
      wait_until("a second cluster stops", [&] { return machine.process == nullptr; });
    }
    world_.kill(index);
    machine.directory = volume;
    machine.command = usual;
    world_.start(index);
    wait_until_whole("the cluster works with the volume");
  }

  // ---- Five voters, whose clocks are often wrong at a start ----

  void lose_disk_twice() {
    const size_t machine = any_member();
    for (int loss = 0; loss < 2; ++loss) {
      // One that is down misses an incarnation, and one that restarts knows only what it has stored.
      const size_t other = any_member();
      if (shared_.random.coin()) world_.kill(other);
      world_.kill(machine);
      world_.machine(machine).directory = {};
      world_.start(machine);
      pause(seconds(4));
      world_.start(other);
    }
    ++shared_.counts["disks lost twice"];
    wait_until_whole("a server that has lost its disk twice is readmitted");
  }

  void put_disk_back() {
    const size_t index = any_member();
    FormationWorld::Machine& machine = world_.machine(index);
    const SimDirectory image = machine.directory;
    restart(index);
    world_.run_for(seconds(3));
    if (!wait_until_whole("a restarted server catches up")) return;
    world_.run_for(seconds(1));
    world_.kill(index);
    // A peer that has restarted knows the higher boot number only from its watermark.
    for (const size_t other : members_) {
      if (other != index && shared_.random.coin()) restart(other);
    }
    machine.directory = image;
    world_.start(index);
    ++shared_.counts["disks put back"];
    if (wait_until_whole("a server on an old disk catches up") &&
        machine.directory.log->vote.incarnation == image.log->vote.incarnation) {
      shared_.check.violate(machine_name(index) + " votes with an old disk, beside peers that know better");
    }
  }

  // ---- A restore ----

  void restore_with_closed_port() {
    const HistoryState saved = world_.leader()->state();
    const LogIndex index = world_.leader()->raft()->commit();
    const size_t closed = any_member();
    FormationWorld::Machine& machine = world_.machine(closed);
    machine.is_port_closed = true;
    for (const size_t each : members_) world_.kill(each);
    for (const size_t each : members_) {
      world_.machine(each).directory = prepared_directory(each, members_, saved, index, saved.revision + 1);
      world_.start(each);
    }
    ++shared_.counts["restores with a closed port"];
    wait_until("a restored majority begins, and the third server names its port", [&] {
      return world_.leader() != nullptr &&
             machine.process->formation().waits_for(shared_.now) == server::StartupWait::kOpenPeerPort;
    });
    machine.is_port_closed = false;
    wait_until_whole("a restored server is readmitted once its port is open");
  }

  std::vector<size_t> members_;  // by machine
};

RunResult run_members(RunContext& context) {
  return MembersScenario(context.seed).run(context.time);
}

}  // namespace

void add_members_suite() {
  add_suite(
      {.name = "members",
       .description = "images of removed servers, a repeated init, lost disks with wrong clocks, and closed ports",
       .run = &run_members,
       .expected_counts = {"boot numbers raised", "disks lost twice", "disks put back", "pairs of images started",
                           "restores with a closed port", "second clusters founded"}});
}

}  // namespace conclave::sim
