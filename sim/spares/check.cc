#include "sim/spares/check.h"

#include <algorithm>
#include <set>
#include <string>

#include <fmt/format.h>

#include "sim/raft/membership_changes.h"

namespace conclave::sim {
namespace {

// A machine that has been free of trouble for this long has caught up, and the leader knows that.
constexpr Duration kRecoveryTime = std::chrono::seconds(4);
// Servers last hear of each other up to this long before the trouble begins.
constexpr Duration kSilenceSlack = std::chrono::milliseconds(2500);
// An answer of a machine can arrive this long after its death.
constexpr Duration kAnswerDelayMax = std::chrono::milliseconds(20);

Membership target_of(const Membership& membership) {
  return membership.is_joint() ? membership.leave_joint() : membership;
}

}  // namespace

SparesCheck::SparesCheck(World& world, NodeCluster& cluster, const Rules& rules, RunResult& result)
    : world_(world),
      cluster_(cluster),
      knobs_(cluster.knobs()),
      rules_(rules),
      result_(result),
      machines_(world.size()) {}

bool SparesCheck::is_connected(size_t node) const {
  const size_t leader = cluster_.leader();
  if (leader == SIZE_MAX || !world_.is_running(node)) return false;
  // Any voter can be the next leader, and it has counted its own silence of this machine.
  return world_.network().connectivity().two_way_link_count(node) == world_.size();
}

void SparesCheck::look_at(size_t node) {
  MachineState& machine = machines_[node];
  const Machine& real = world_.machine(node);
  const Instant now = world_.now();
  if (machine.incarnation != real.gate.incarnation()) {
    machine.incarnation = real.gate.incarnation();
    machine.started_at = now;
    machine.down_since = machine.hangs_since = kNever;
    machine.permit_until.reset();
  }
  if (!world_.is_running(node)) machine.down_since = std::min(machine.down_since, now);
  if (machine.hangs_until <= now) machine.hangs_since = kNever;
  machine.hangs_until = real.disk.hung_until();
  machine.hangs_since = machine.hangs_until > now ? std::min(machine.hangs_since, now) : kNever;
  if (!leaders_membership_.contains(member_id_of(node))) machine.permit_until.reset();

  if (!rules_.knows_every_fault) return;
  if (!is_connected(node)) note_trouble(node, now);
  if (now >= machine.troubled_until + kRecoveryTime) machine.last_healthy_at = now;
}

void SparesCheck::poll() {
  for (size_t node = 0; node < machines_.size(); ++node) look_at(node);
  for (size_t node = 0; node < machines_.size(); ++node) {
    if (cluster_.service(node) == nullptr) continue;
    const raft::Raft& raft = cluster_.server(node)->replica()->raft();
    if (raft.role() != raft::Role::kLeader) continue;
    if (node == cluster_.leader() && raft.membership() != leaders_membership_) {
      leaders_membership_ = raft.membership();
      membership_changed_at_ = world_.now();
    }
    if (has_fixed_members()) check_new_entries(raft);
  }
}

// A change is judged when its leader proposes it, whether or not it is committed later.
void SparesCheck::check_new_entries(const raft::Raft& leader) {
  CheckedLog& checked = checked_[leader.term()];
  const LogIndex first = std::max(leader.log().first_index(), checked.index.next());
  // A snapshot can replace a change's entry between two polls.
  if (!checked.target.empty() && first > checked.index.next()) {
    const Membership target = target_of(leader.membership_at(first.prev()));
    if (target != checked.target) check_change(checked.target.joint_with_target(target));
  }
  const LogIndex last = leader.status().last.index;
  for (LogIndex at = first; at <= last; at = at.next()) {
    if (leader.log().position_at(at).term != leader.term() || leader.entry(at).type != EntryType::kConfiguration)
      continue;
    if (leader.membership_at(at).is_joint()) check_change(leader.membership_at(at));
  }
  checked = {.index = last, .target = target_of(leader.membership())};
}

void SparesCheck::check_change(const Membership& joint) {
  size_t voters = 0;
  std::set<std::string> zones;
  for (const Member& member : joint.members()) {
    check_member(member);
    if (member.role != MemberRole::kVoter) continue;
    ++voters;
    if (!knobs_.zones.empty() && !zones.insert(knobs_.zones[machine_of(member.id)]).second)
      cluster_.check().report_violation(fmt::format("two voters share a zone in {}", joint.describe()));
  }
  if (voters != rules_.voters)
    cluster_.check().report_violation(fmt::format("there are {} voters in {}", voters, joint.describe()));
}

void SparesCheck::check_member(const Member& member) {
  const size_t node = machine_of(member.id);
  MachineState& machine = machines_[node];
  const Duration troubled_for =
      rules_.knows_every_fault ? world_.now() - machine.last_healthy_at + kSilenceSlack : Duration::max();
  const auto refuse = [&](std::string_view what) {
    cluster_.check().report_violation(fmt::format("server {} {}", SimNetwork::id_of(node), what));
  };
  if (member.old_role == MemberRole::kVoter && member.role != MemberRole::kVoter) {
    ++result_.counts["voters replaced"];
    if (troubled_for < rules_.replace_after) refuse("was replaced, although it was healthy a moment ago");
    if (machine.permit_until && world_.now() < *machine.permit_until &&
        !world_.parameters().enabled[FaultKind::kDriftBeyondBound])
      refuse("was replaced during its planned stop");
    if (machine.permit_until) ++result_.counts["voters replaced with an overdue permit"];
    machine.permit_until.reset();
    machine.was_replaced = true;
  } else if (member.old_role == MemberRole::kLearner && member.role == MemberRole::kVoter) {
    if (node == rules_.replica) refuse("became a voter, although it is no spare");
    if (machine.permit_until) refuse("became a voter, although it may stop");
    if (machine.was_replaced) ++result_.counts["replaced voters that voted again"];
  } else if (member.role == MemberRole::kNone) {
    ++result_.counts["replaced voters removed"];
    if (!machine.was_replaced) refuse("was removed, although it was never replaced");
    if (troubled_for < knobs_.replica.replaced_voter_silence_max) refuse("was removed too early");
    machine.was_removed = true;
  }
}

void SparesCheck::note_trouble(size_t node, Instant until) {
  machines_[node].troubled_until = std::max(machines_[node].troubled_until, until);
}

void SparesCheck::note_permit(size_t node, Instant asked_at) {
  poll();
  ++result_.counts["permits granted"];
  // A permit ends with any start or with a removal, and the answer may be older than that.
  if (machines_[node].started_at >= asked_at || membership_changed_at_ >= asked_at) return;
  if (leaders_membership_.is_joint()) return;
  // The leader's clock may run fast.
  machines_[node].permit_until = asked_at + rules_.planned_stop * 98 / 100;
  const Member* const asker = leaders_membership_.find(member_id_of(node));
  if (asker == nullptr || asker->role != MemberRole::kVoter) return;
  const auto left = static_cast<size_t>(std::ranges::count_if(leaders_membership_.members(), [&](const Member& member) {
    const MachineState& machine = machines_[machine_of(member.id)];
    return member.role == MemberRole::kVoter && !machine.permit_until &&
           machine.down_since > asked_at - kAnswerDelayMax && machine.hangs_since > asked_at;
  }));
  const auto voters =
      static_cast<size_t>(std::ranges::count(leaders_membership_.members(), MemberRole::kVoter, &Member::role));
  if (left <= voters / 2) {
    cluster_.check().report_violation(
        fmt::format("server {} may stop, which leaves {} of {} voters", SimNetwork::id_of(node), left, voters));
  }
}

}  // namespace conclave::sim
