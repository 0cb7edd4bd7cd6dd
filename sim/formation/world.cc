#include "sim/formation/world.h"

#include <algorithm>
#include <utility>

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;

constexpr Duration kStep = milliseconds(10);
// These are net/peer/peer_sender.cc's.
constexpr Duration kBackoffMax = milliseconds(1000);
constexpr Duration kRefusedBackoff = milliseconds(5000);
constexpr Duration kGreetingPollInterval = kBackoffMax / 2;

}  // namespace

void FormationWorld::start(size_t machine) {
  Machine& started = machines_.at(machine);
  if (started.process != nullptr || started.directory.origin.kind == server::Origin::Kind::kSuperseded) return;
  // The peers notice that the last process has gone, and the new one gets a boot number of its own.
  step();
  const bool was_prepared = started.directory.origin.kind == server::Origin::Kind::kPrepared;
  started.process = std::make_unique<FormationProcess>(surroundings_, machine, started.directory, started.command);
  check_restore(machine, was_prepared && started.process->raft() != nullptr && !started.process->is_dead());
}

FormationProcess* FormationWorld::leader() {
  FormationProcess* best = nullptr;
  for (Machine& machine : machines_) {
    const raft::Raft* raft = machine.process == nullptr ? nullptr : machine.process->raft();
    if (raft == nullptr || raft->role() != raft::Role::kLeader || machine.is_image) continue;
    if (best == nullptr || raft->membership().members().size() > best->raft()->membership().members().size()) {
      best = machine.process.get();
    }
  }
  return best;
}

std::string FormationWorld::demand_progress_of_majority() {
  if (leader() == nullptr || leader()->raft()->membership().is_joint()) return {};
  const Membership members = leader()->raft()->membership();
  if (std::ranges::count(members.members(), MemberRole::kVoter, &Member::role) != kFormationMachines) return {};
  const size_t down = surroundings_.random.below(kFormationMachines);
  const size_t restarted = (down + 1) % kFormationMachines;
  const int64_t revision = leader()->state().revision;
  kill(down);
  kill(restarted);
  start(restarted);
  ++surroundings_.counts["endings with a server down"];
  for (int second = 0; second < 20; ++second) {
    run_for(std::chrono::seconds(1));
    if (leader() != nullptr && leader()->state().revision > revision + 10) return {};
  }
  return fmt::format("no progress without {}, after a restart of {}", machine_name(down), machine_name(restarted));
}

void FormationWorld::run_for(Duration duration) {
  const Instant end = surroundings_.now + duration;
  while (surroundings_.now < end && surroundings_.check.violation().empty()) step();
}

FormationProcess* FormationWorld::reachable(size_t from, size_t to) {
  FormationProcess* const process = machines_.at(to).process.get();
  const bool is_cut = machines_.at(from).is_cut_off || machines_.at(to).is_cut_off;
  return is_cut || process == nullptr || process->is_dead() ? nullptr : process;
}

void FormationWorld::step() {
  surroundings_.now += kStep;
  for (size_t index = 0; index < surroundings_.machines; ++index) {
    std::unique_ptr<FormationProcess>& process = machines_.at(index).process;
    if (process != nullptr && process->is_dead()) {
      Machine& machine = machines_.at(index);
      const BootNumber boot_to_exceed = process->boot_to_exceed();
      process.reset();
      if (boot_to_exceed != BootNumber())
        process = std::make_unique<FormationProcess>(surroundings_, index, machine.directory, machine.command,
                                                     boot_to_exceed);
    }
    for (size_t other = 0; other < surroundings_.machines; ++other) check_claim(other, index);
    if (process == nullptr) continue;
    // An incoming link ends with its sender's.
    for (size_t other = 0; other < surroundings_.machines; ++other) {
      NodeId& id = incoming_ids_.at(index).at(other);
      FormationProcess* const sender = reachable(index, other);
      const bool is_open = sender != nullptr && std::ranges::any_of(sender->links(), [&](const auto& link) {
                             return link.second.machine == index && link.second.connected_boot == process->link_boot();
                           });
      if (id.is_set() && !is_open) process->on_link_broken(std::exchange(id, NodeId()));
    }
    const bool was_prepared = process->directory().origin.kind == server::Origin::Kind::kPrepared;
    process->tick();
    check_restore(index, was_prepared && process->raft() != nullptr && !process->is_dead());
    const bool leads = process->raft() != nullptr && process->raft()->role() == raft::Role::kLeader;
    if (leads && !machines_.at(index).is_image && surroundings_.random.chance(1, 10)) process->propose(++last_command_);
    for (auto& [id, link] : process->links()) serve_link(index, id, link);
  }
}

void FormationWorld::serve_link(size_t from, NodeId to, FormationProcess::Link& link) {
  FormationProcess& sender = *machines_.at(from).process;
  FormationProcess* const receiver = reachable(from, link.machine);
  if (link.connected_boot && (receiver == nullptr || receiver->link_boot() != *link.connected_boot ||
                              !receiver->admits(sender.directory().node))) {
    link = {.machine = link.machine, .next_dial_at = surroundings_.now + kStep};
    sender.on_link_broken(to);
  }
  if (!link.connected_boot) {
    if (surroundings_.now < link.next_dial_at || sender.is_dead()) return;
    if (surroundings_.now < link.refused_until && sender.formation().greeting(to).empty()) {
      link.next_dial_at = surroundings_.now + kGreetingPollInterval;
      return;
    }
    link.refused_until = {};
    link.next_dial_at = surroundings_.now + surroundings_.random.between(kBackoffMax / 2, kBackoffMax - kStep);
    if (receiver == nullptr || machines_.at(link.machine).is_port_closed) return;
    dial(sender, to, link);
    if (!link.connected_boot) return;
    incoming_ids_.at(link.machine).at(from) = sender.directory().node;
  }
  // Like server::PeerNetwork, which tells a server without a leader where the members are.
  if (sender.is_member_with_leader() && !receiver->is_member_with_leader()) {
    receiver->on_members_announced(sender.raft()->membership());
  }
  // Frames stay in order, but some wait for a later step.
  while (!link.frames.empty() && !receiver->is_dead() && surroundings_.random.chance(9, 10)) {
    const FormationProcess::Frame frame = std::move(link.frames.front());
    link.frames.pop_front();
    receiver->on_frame(sender.directory().node, frame);
  }
}

void FormationWorld::dial(FormationProcess& sender, NodeId to, FormationProcess::Link& link) {
  FormationProcess& receiver = *machines_.at(link.machine).process;
  const ClusterId cluster = sender.directory().cluster;
  const NodeId from = sender.directory().node;
  std::string greeting = sender.formation().greeting(to);
  if (receiver.directory().cluster == cluster) receiver.on_call(from);
  if (receiver.directory().cluster != cluster || receiver.directory().node != to) {
    if (greeting.empty()) {
      link.refused_until = surroundings_.now + kRefusedBackoff;
      link.next_dial_at = surroundings_.now + kGreetingPollInterval;
    } else {
      receiver.formation().on_refused_greeting(surroundings_.now, from, cluster, to, greeting);
    }
    if (!receiver.is_member_with_leader()) return;
    if (has_member_on(receiver.raft()->membership(), sender.machine())) {
      sender.formation().on_refused_as_member(surroundings_.now, receiver.directory().cluster);
    } else {
      sender.formation().on_refused_as_stranger(surroundings_.now);
    }
    return;
  }
  if (!receiver.admits(from)) {
    using enum server::RemovalVerdict::Refuser;
    if (receiver.raft() == nullptr) ++surroundings_.counts["refusals by empty servers"];
    if (!greeting.empty()) receiver.formation().on_refused_greeting(surroundings_.now, from, cluster, to, greeting);
    const auto refuser = receiver.has_record_of_removal(from) ? kWithRecord
                         : receiver.is_member_with_leader()   ? kMemberWithLeader
                                                              : kWithoutLeader;
    return sender.formation().on_refused_as_unknown(surroundings_.now, to, refuser,
                                                    receiver.formation().generation().record().number);
  }
  if (machines_.at(sender.machine()).is_image && !machines_.at(link.machine).is_image) {
    surroundings_.check.violate(fmt::format("{} has accepted a link from an image of the removed {}",
                                            machine_name(link.machine), machine_name(sender.machine())));
  }
  link.connected_boot = receiver.link_boot();
  if (!greeting.empty()) link.frames.push_front({.bytes = std::move(greeting)});
  receiver.formation().on_incoming_link(sender.directory().node);
  if (const auto back = receiver.links().find(sender.directory().node); back != receiver.links().end()) {
    back->second.next_dial_at = back->second.refused_until = surroundings_.now;
  }
  sender.on_link_up(to);
}

void FormationWorld::check_restore(size_t machine, bool has_just_begun) {
  const FormationProcess& restored = *machines_.at(machine).process;
  for (size_t other = 0; other < surroundings_.machines; ++other) {
    const FormationProcess* const claimant = other == machine ? nullptr : reachable(machine, other);
    const bool is_claiming = claimant != nullptr && claimant->directory().cluster != restored.directory().cluster &&
                             claimant->is_member_with_leader() &&
                             has_member_on(claimant->raft()->membership(), machine);
    Instant& since = running_claims_since_.at(other).at(machine);
    since = is_claiming ? std::min(since, surroundings_.now) : kNever;
    if (!is_claiming) continue;
    if (restored.directory().origin.kind == server::Origin::Kind::kPrepared &&
        surroundings_.now == restored.started_at() + server::kListenTime) {
      ++surroundings_.counts["restores blocked"];
    }
    // The claim is heard if it has stood for a round of dialling, or since the restored server started.
    const bool is_heard =
        surroundings_.now - since > kBackoffMax + 10 * kStep || since <= restored.started_at() + kStep;
    if (has_just_begun && is_heard) {
      surroundings_.check.violate(
          fmt::format("{} began a restored cluster, although {} has a leader and counts it as a member",
                      machine_name(machine), machine_name(other)));
    }
  }
}

void FormationWorld::check_claim(size_t from, size_t to) {
  StandingClaim& claim = claims_.at(from).at(to);
  const FormationProcess* const claimant = machines_.at(from).process.get();
  const raft::Raft* const raft = claimant == nullptr || claimant->is_dead() ? nullptr : claimant->raft();
  if (from == to || raft == nullptr || raft->term() <= Term(1) || !has_member_on(raft->membership(), to)) {
    claim = {};
    return;
  }
  const Instant now = surroundings_.now;
  const FormationProcess* const member = reachable(from, to);
  const bool is_elsewhere =
      member != nullptr &&
      (member->directory().cluster != claimant->directory().cluster ||
       (member->raft() != nullptr && member->directory().generation.number != claimant->directory().generation.number));
  claim.reachable_since = is_elsewhere ? std::min(claim.reachable_since, now) : kNever;
  if (!is_elsewhere || now - claim.reachable_since < kBackoffMax + 10 * kStep) return;
  if (member->is_founding()) {
    surroundings_.check.violate(fmt::format("{} founded a second cluster, although {} had reached it as a member",
                                            machine_name(to), machine_name(from)));
  } else if (member->raft() != nullptr && member->directory().origin.kind == server::Origin::Kind::kFoundedAlone) {
    surroundings_.check.violate(
        fmt::format("{} goes on as a cluster of its own, although {} has reached it as a member", machine_name(to),
                    machine_name(from)));
  }
}

}  // namespace conclave::sim
