#include "sim/formation/operator.h"

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <utility>

#include <fmt/ranges.h>

#include "server/formation/first_revision.h"

namespace conclave::sim {
namespace {

using server::StartupWait;
using std::chrono::milliseconds;
using std::chrono::seconds;
using Kind = server::Origin::Kind;

std::vector<size_t> all_machines() {
  return {0, 1, 2};
}

// How long the operator waits before looking at the servers again. A refused link is dialled again within it.
constexpr Duration kSettleTime = seconds(12);
constexpr int kRoundsOfAdvice = 5;

}  // namespace

FormationOperator::FormationOperator(FormationWorld& world, bool is_verbose)
    : world_(world),
      random_(world.surroundings().random),
      is_verbose_(is_verbose),
      machine_with_bad_clock_(any_machine()) {}

void FormationOperator::say(const std::string& text) {
  if (!is_verbose_) return;
  fmt::print(stderr, "{} ms: {}\n    before that:{}\n", to_milliseconds(world_.surroundings().now - Instant()), text,
             describe_servers());
}

std::string FormationOperator::describe_servers() {
  std::string text;
  for (const size_t index : all_machines()) {
    const FormationWorld::Machine& machine = world_.machine(index);
    text += fmt::format(" [{} {:04x}/{:04x} ", machine_name(index), machine.directory.cluster.value() & 0xffff,
                        machine.directory.generation.number & 0xffff);
    if (machine.process == nullptr) {
      text += "down]";
      continue;
    }
    const StartupWait wait = machine.process->formation().waits_for(world_.surroundings().now);
    text += wait != StartupWait::kNothing ? server::advice_for(wait, "").finding
                                          : to_string(machine.process->raft()->role());
    text += machine.is_cut_off ? ", cut off]" : "]";
  }
  return text;
}

// ---- Single steps ----

void FormationOperator::start_with(size_t machine, StartCommand command) {
  say(fmt::format("starts {} with the list [{}]", machine_name(machine), fmt::join(command.join, " ")));
  world_.kill(machine);
  world_.machine(machine).command = std::move(command);
  world_.start(machine);
}

void FormationOperator::wipe(size_t machine) {
  say(fmt::format("wipes {}", machine_name(machine)));
  forget_outdated_directories();
  world_.kill(machine);
  world_.machine(machine).directory = {};
  // --cluster is for the first start of an added server.
  world_.machine(machine).command.cluster.reset();
}

void FormationOperator::set_aside(size_t machine) {
  const SimDirectory directory = world_.machine(machine).directory;
  wipe(machine);
  if (directory.log && directory.log->vote.term > Term(1) && directory.origin.kind == Kind::kNone) {
    old_directories_.at(machine) = directory;
  }
}

void FormationOperator::forget_outdated_directories() {
  for (const size_t machine : all_machines()) {
    const SimDirectory& current = world_.machine(machine).directory;
    std::optional<SimDirectory>& old = old_directories_.at(machine);
    if (old && old->cluster == current.cluster && old->generation.number == current.generation.number) old.reset();
  }
}

void FormationOperator::put_back(size_t machine, std::optional<SimDirectory> directory) {
  if (!directory) return;
  set_aside(machine);
  say(fmt::format("puts an earlier directory back on {}", machine_name(machine)));
  ++world_.surroundings().counts["directories put back"];
  world_.machine(machine).directory = std::move(*directory);
  start_with(machine, {.join = all_machines()});
}

void FormationOperator::init(size_t machine) {
  FormationProcess* const process = world_.machine(machine).process.get();
  if (process == nullptr || process->formation().is_listening()) return;
  say(fmt::format("runs init on {}", machine_name(machine)));
  process->formation().init(world_.surroundings().now, kNever, [](const server::Bootstrap::Outcome&) {});
}

void FormationOperator::start_over() {
  for (const size_t machine : all_machines()) set_aside(machine);
  if (random_.coin()) {
    const size_t founder = any_machine();
    start_with(founder, {.join = random_.coin() ? std::vector{founder} : std::vector<size_t>()});
    init(founder);
    world_.run_for(seconds(2));
    grow();
    grow();
    return;
  }
  for (const size_t machine : all_machines()) start_with(machine, {.join = all_machines()});
  world_.run_for(milliseconds(100));
  init(any_machine());
}

void FormationOperator::grow() {
  for (const size_t machine : all_machines()) {
    const FormationProcess* const leader = world_.leader();
    if (leader == nullptr) return;
    const Membership& members = leader->raft()->membership();
    if (members.contains(id_by_name(machine)) || members.contains(id_by_address(machine))) continue;
    const ClusterId cluster = leader->directory().cluster;
    set_aside(machine);
    world_.leader()->add_member(machine);
    start_with(machine, {.join = all_machines(), .cluster = cluster});
    world_.run_for(seconds(2));
    return;
  }
}

void FormationOperator::save_snapshot() {
  // A snapshot from any server stands for `recover apply` too.
  const FormationProcess* const process = world_.machine(any_machine()).process.get();
  if (process == nullptr || process->raft() == nullptr || process->state().point == 0) return;
  say(fmt::format("saves snapshot {} at revision {}", snapshots_.size(), process->state().revision));
  snapshots_.push_back({.state = process->state(), .index = process->raft()->commit()});
}

// Does what server::rebuild_cluster() does with files.
bool FormationOperator::restore(size_t machine, const Snapshot& snapshot, const std::vector<size_t>& join) {
  const Result<int64_t> revision =
      server::first_revision({.saved_revision = snapshot.state.revision,
                              .wall_microseconds = world_.surroundings().wall_microseconds(machine)});
  ++world_.surroundings().counts[revision ? "directories restored" : "restores refused for the clock"];
  if (!revision) return false;
  set_aside(machine);
  say(fmt::format("restores revision {} on {}", snapshot.state.revision, machine_name(machine)));
  world_.machine(machine).directory = prepared_directory(machine, join, snapshot.state, snapshot.index, *revision);
  world_.machine(machine).command = {.join = join};
  restored_from_.at(machine) = snapshot;
  if (join.size() > 1) prepared_copies_.at(machine) = world_.machine(machine).directory;
  return true;
}

void FormationOperator::restore_some() {
  if (snapshots_.empty()) return;
  // The same file is often used again.
  const Snapshot snapshot = snapshots_[random_.coin() ? 0 : random_.below(snapshots_.size())];
  if (const size_t alone = any_machine(); random_.chance(1, 8) && alone != machine_with_bad_clock_) {
    // To repair one server, the operator starts it with the command that it has always had.
    if (restore(alone, snapshot, {alone}))
      start_with(alone, {.join = random_.coin() ? all_machines() : std::vector{alone}});
    return;
  }
  if (random_.chance(3, 4)) {
    for (const size_t machine : all_machines()) world_.kill(machine);
  }
  const size_t forgotten = random_.below(2 * kFormationMachines);
  for (const size_t machine : all_machines()) {
    if (machine != forgotten) (void)restore(machine, snapshot, all_machines());
  }
  for (const size_t machine : all_machines()) {
    if (random_.chance(1, 3)) world_.run_for(random_.between(Duration::zero(), seconds(4)));
    world_.start(machine);
  }
}

void FormationOperator::toggle_clock() {
  constexpr int64_t kDay = int64_t{86'400} * 1'000'000;
  constexpr std::array kErrors = {-kDay, -20'000 * kDay, 3650 * kDay};
  int64_t& error = world_.surroundings().clock_errors[machine_with_bad_clock_];
  error = error != 0 ? 0 : kErrors.at(random_.below(kErrors.size()));
  say(fmt::format("the clock of {} is off by {} days", machine_name(machine_with_bad_clock_), error / kDay));
}

// ---- At random ----

void FormationOperator::found_first_cluster() {
  start_over();
  world_.run_for(seconds(3));
  save_snapshot();
}

void FormationOperator::act_at_random() {
  forget_outdated_directories();
  const size_t machine = any_machine();
  constexpr std::array<uint32_t, 13> kWeights = {4, 8, 4, 3, 3, 2, 3, 4, 7, 3, 2, 1, 1};
  switch (random_.weighted(kWeights)) {
    case 0:
      say(fmt::format("kills {}", machine_name(machine)));
      return world_.kill(machine);
    case 1:
      say("starts what is down");
      for (const size_t each : all_machines()) world_.start(each);
      return;
    case 2:
      wipe(machine);
      return world_.start(machine);
    case 3: {
      wipe(machine);
      const size_t other = (machine + 1) % kFormationMachines;
      const std::array<std::vector<size_t>, 3> wrong_lists = {
          {{}, {machine}, {std::min(machine, other), std::max(machine, other)}}};
      start_with(machine, {.join = wrong_lists.at(random_.below(wrong_lists.size()))});
      // Some scripts run it after every start.
      if (random_.coin()) init(machine);
      return;
    }
    case 4:
      say(fmt::format("cuts off only {}, or nobody", machine_name(machine)));
      for (const size_t each : all_machines()) world_.machine(each).is_cut_off = each == machine && random_.coin();
      return;
    case 5:
      return init(machine);
    case 6:
      return grow();
    case 7:
      return save_snapshot();
    case 8:
      return restore_some();
    case 9:
      return put_back(machine, std::exchange(old_directories_.at(machine), std::nullopt));
    case 10:
      return put_back(machine, prepared_copies_.at(machine));
    case 11:
      return toggle_clock();
    default:
      return start_over();
  }
}

// ---- Following advice ----

bool FormationOperator::is_healthy() {
  const FormationProcess* const leader = world_.leader();
  if (leader == nullptr) return false;
  const raft::Raft& raft = *leader->raft();
  return std::ranges::all_of(raft.peers(), [&](const raft::Peer& peer) {
    return raft.membership().is_voter(peer.id, peer.incarnation) && peer.has_responded &&
           world_.surroundings().now - peer.last_response_at < seconds(1) && peer.match + 20 > raft.commit();
  });
}

bool FormationOperator::has_prepared_majority() {
  const auto is_prepared = [this](size_t machine) {
    const SimDirectory& directory = world_.machine(machine).directory;
    return directory.origin.kind == Kind::kPrepared && machine != machine_with_bad_clock_;
  };
  const size_t first = (machine_with_bad_clock_ + 1) % kFormationMachines;
  const size_t second = (machine_with_bad_clock_ + 2) % kFormationMachines;
  return is_prepared(first) && is_prepared(second) &&
         world_.machine(first).directory.cluster == world_.machine(second).directory.cluster;
}

// A cluster with one voter keeps its leader while its learners are restored, and they must not begin beside it.
bool FormationOperator::is_restore_blocked_by_leader() {
  const FormationProcess* const leader = world_.leader();
  return leader != nullptr && std::ranges::any_of(all_machines(), [&](size_t machine) {
           const Membership& members = leader->raft()->membership();
           FormationProcess* const process = world_.machine(machine).process.get();
           return process != nullptr &&
                  (members.contains(id_by_name(machine)) || members.contains(id_by_address(machine))) &&
                  process->formation().waits_for(world_.surroundings().now) == StartupWait::kOldClusterStop;
         });
}

void FormationOperator::follow_advice_of(size_t machine) {
  FormationWorld::Machine& asked = world_.machine(machine);
  if (asked.directory.origin.kind == Kind::kSuperseded) {
    wipe(machine);
    return start_with(machine, {.join = all_machines()});
  }
  world_.start(machine);
  switch (asked.process->formation().waits_for(world_.surroundings().now)) {
    case StartupWait::kEmptyDirectory:
      wipe(machine);
      return world_.start(machine);
    case StartupWait::kOldClusterStop:
    case StartupWait::kSecondCluster:
      wipe(machine);
      return start_with(machine, {.join = all_machines()});
    case StartupWait::kReadmission:
      if (asked.command.join.size() < kFormationMachines) start_with(machine, {.join = all_machines()});
      return;
    case StartupWait::kOtherClusterFlag:
      return start_with(machine, {.join = asked.command.join});
    case StartupWait::kAgreeingClocks:
      world_.surroundings().clock_errors[machine_with_bad_clock_] = 0;
      if (const std::optional<Snapshot> source = restored_from_.at(machine_with_bad_clock_)) {
        if (restore(machine_with_bad_clock_, *source, all_machines())) world_.start(machine_with_bad_clock_);
      }
      return;
    default:
      return;
  }
}

std::string FormationOperator::follow_advice() {
  world_.surroundings().has_sudden_deaths = false;
  world_.run_for(milliseconds(10));
  for (const size_t machine : all_machines()) {
    world_.machine(machine).is_cut_off = false;
    world_.start(machine);
  }
  for (int round = 0; round < kRoundsOfAdvice; ++round) {
    world_.run_for(kSettleTime);
    if (is_healthy()) return "";
    say("follows the advice");
    if (has_prepared_majority() && !is_restore_blocked_by_leader()) {
      return "a prepared majority has not begun a generation:" + describe_servers();
    }
    for (const size_t machine : all_machines()) follow_advice_of(machine);
    // Without a quorum the advice is to restore, or to init if nothing was ever saved. That is no excuse for a member
    // of a cluster that has a leader.
    if (world_.leader() != nullptr || round != 1) continue;
    ++world_.surroundings().counts["lost quorums"];
    world_.surroundings().clock_errors[machine_with_bad_clock_] = 0;
    for (const size_t machine : all_machines()) wipe(machine);
    for (const size_t machine : all_machines()) {
      if (snapshots_.empty() || !restore(machine, snapshots_.back(), all_machines())) {
        world_.machine(machine).command = {.join = all_machines()};
      }
      world_.start(machine);
    }
    if (snapshots_.empty()) init(0);
  }
  return "following the advice has not led to a healthy cluster:" + describe_servers();
}

}  // namespace conclave::sim
