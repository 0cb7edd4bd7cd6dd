#include "node/membership/membership_controller.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "node/membership/placement.h"
#include "node/membership/spare_zones.h"
#include "node/settings/settings.h"

namespace conclave::node {
namespace {

constexpr Duration kUpkeepInterval = std::chrono::milliseconds(250);

// A spare that comes and goes would make a bad voter, so it must have kept up for this many election timeouts. This is
// also the time that a new leader gives the old voter.
constexpr int kSpareTimeouts = 10;

// The silence of a replaced voter is saved this many times before the voter is removed.
constexpr int kSilenceSaves = 24;

}  // namespace

MembershipController::MembershipController(const ReplicaContext& context, RaftDriver& driver, const AppliedState& state,
                                           RestartExchange& restarts)
    : driver_(driver),
      state_(state),
      options_(context.options),
      raft_(driver.raft()),
      health_(driver),
      rule_(options_, driver),
      permits_(raft_, health_, rule_, restarts) {}

const UpkeepRecord& MembershipController::record() const {
  const keyspace::Record* const stored = state_.keyspace().system_record(kUpkeepRecordKey);
  const LogIndex version = stored == nullptr ? LogIndex() : stored->last_write_index;
  if (std::exchange(record_version_, version) != version && (stored == nullptr || !decode(stored->value, record_)))
    record_ = {};
  return record_;
}

bool MembershipController::may_decide() const {
  return state_.is_ready_to_lead() && state_.applied() >= decided_at_ && !raft_.membership().is_joint() &&
         raft_.membership_at(state_.applied()) == raft_.membership();
}

void MembershipController::on_role_changed(Instant now) {
  health_.on_role_changed(now);
  decided_at_ = LogIndex();
}

void MembershipController::run_if_due(Instant now) {
  permits_.note_new_permits(now, record());
  if (now < ran_at_ + kUpkeepInterval) return;
  ran_at_ = now;
  health_.advance(now, record());
  if (may_decide()) decide(now);
}

bool MembershipController::propose(Instant now, const UpkeepRecord& next, coordination::CommandBuilder command) {
  command.put_record(kUpkeepRecordKey, encode(next), LeaseId());
  const keyspace::CommandHeader header{.kind = keyspace::CommandKind::kInternal, .term = raft_.term()};
  if (!driver_.propose_command(now, keyspace::encode_command(header, command.build()))) return false;
  decided_at_ = raft_.log().last_index();
  swap_probe_ = {};
  return true;
}

// ---- Permits ----

QuorumVerdict MembershipController::decide_permit(Instant now, const MemberChange& change, QuorumProbe& probe) {
  if (!raft_.membership().contains(change.id)) return {.refusal = ChangeRefusal::kNotMember};
  UpkeepRecord next = record();
  std::erase_if(next.permits, [&](const StopPermit& permit) {
    return permit.member == change.id || !raft_.membership().contains(permit.member);
  });
  if (change.kind == MemberChangeKind::kPermitStop) {
    // Raft makes this member a voter without asking, so its permit could become one too many.
    if (raft_.membership().has_role(change.id, MemberRole::kPromotable))
      return {.refusal = ChangeRefusal::kNotCaughtUp};
    QuorumVerdict verdict = rule_.judge(now, {.target = raft_.membership(), .stopping = change.id}, record(), probe);
    if (verdict.allows()) verdict = permits_.check_restartable(now, change.id, probe);
    if (!verdict.allows()) return verdict;
    next.permits.push_back(permits_.grant(change, probe));
  }
  return {.is_pending = !propose(now, next, {})};
}

// ---- Spares ----

std::optional<NodeId> MembershipController::spare_for(Instant now, NodeId voter) const {
  const keyspace::Keyspace& keyspace = state_.keyspace();
  const std::string zone = placement_of(keyspace, voter).zone;
  std::vector<std::string> voter_zones;
  for (const Member& member : raft_.membership().members()) {
    if (member.role == MemberRole::kVoter) voter_zones.push_back(placement_of(keyspace, member.id).zone);
  }
  std::optional<NodeId> in_free_zone;
  for (const Member& member : raft_.membership().members()) {
    if (member.role != MemberRole::kLearner || !is_marked_as_spare(keyspace, member.id)) continue;
    if (health_.up_for(now, member.id) < kSpareTimeouts * raft_.options().election_timeout) continue;
    if (!driver_.status_of(now, member.id).can_be_promoted() || record().permit_of(member.id) != nullptr) continue;
    const std::string spare_zone = placement_of(keyspace, member.id).zone;
    if (spare_zone == zone) return member.id;
    if (!in_free_zone && spare_suits_zone(spare_zone, zone, voter_zones)) in_free_zone = member.id;
  }
  return in_free_zone;
}

std::optional<Duration> MembershipController::time_until_swap(NodeId voter) const {
  const Duration replace_after = replace_after_setting(state_.keyspace());
  if (replace_after == Duration::zero()) return std::nullopt;
  Duration left = std::max(replace_after - health_.down_for(voter), Duration::zero());
  if (const StopPermit* const permit = record().permit_of(voter))
    left = std::max<Duration>(left, permit->duration - health_.age_of(*permit));
  return left;
}

std::optional<NodeId> MembershipController::spare_if_swap_is_due(Instant now, NodeId voter) const {
  return time_until_swap(voter) == Duration::zero() ? spare_for(now, voter) : std::nullopt;
}

bool MembershipController::is_removal_due(Instant now, const Replacement& replacement) const {
  const StopPermit* const permit = record().permit_of(replacement.voter);
  return health_.gone_for(replacement.voter) >= options_.replaced_voter_silence_max &&
         health_.leading_for(now) >= kSpareTimeouts * raft_.options().election_timeout &&
         (permit == nullptr || health_.is_overdue(*permit));
}

bool MembershipController::follow(Instant now, Replacement& replacement, UpkeepRecord& next,
                                  coordination::CommandBuilder& command) const {
  const keyspace::Keyspace& keyspace = state_.keyspace();
  const NodeId voter = replacement.voter;
  if (!raft_.membership().contains(voter)) {
    // A newer record belongs to a server that is being added at the same address.
    const keyspace::Record* const member = keyspace.system_record(member_record_key(voter));
    if (member == nullptr || member->last_write_index > record_version_) return false;
    command.if_record_written_at(member_record_key(voter), member->last_write_index);
    for (const std::string& key : record_keys_of_member(voter)) command.erase_record(key);
    return false;
  }
  if (!replacement.is_done && raft_.membership().has_role(voter, MemberRole::kVoter))
    return spare_if_swap_is_due(now, voter) == replacement.spare;
  if (!raft_.membership().has_role(voter, MemberRole::kLearner)) return false;
  if (!replacement.is_done) {
    replacement.is_done = true;
    ++next.swap_count;
    next.last_voter = voter;
    next.last_spare = replacement.spare;
    return true;
  }
  if (health_.up_for(now, voter) >= kRestartedTimeouts * raft_.options().election_timeout) {
    return false;
  }
  const Duration limit = options_.replaced_voter_silence_max;
  const Duration gone_for = std::min(health_.gone_for(voter), limit);
  if (gone_for == Duration::zero() || gone_for >= replacement.silence + limit / kSilenceSaves)
    replacement.silence = std::chrono::floor<std::chrono::milliseconds>(gone_for);
  // An operator who makes it a plain replica wants to keep it.
  return is_marked_as_spare(keyspace, voter);
}

// A swap takes three steps, each of which any leader can take next: the record names the two members and the voter is
// marked as a spare, the configuration changes, and the record counts the swap.
void MembershipController::decide(Instant now) {
  UpkeepRecord next = record();
  coordination::CommandBuilder command;
  for (StopPermit permit : std::exchange(next.permits, {})) {
    if (permits_.follow(now, permit)) next.permits.push_back(permit);
  }
  for (Replacement replacement : std::exchange(next.replacements, {})) {
    if (follow(now, replacement, next, command)) next.replacements.push_back(replacement);
  }
  if (next != record()) {
    (void)propose(now, next, std::move(command));
    return;
  }

  Membership target = raft_.membership();
  for (const Replacement& replacement : next.replacements) {
    if (!replacement.is_done) {
      target.set({.id = replacement.voter, .role = MemberRole::kLearner});
      target.set({.id = replacement.spare, .role = MemberRole::kVoter});
      const QuorumVerdict verdict = judge_change(now, target, swap_probe_);
      if (!verdict.is_pending) swap_probe_ = {};
      if (!verdict.allows()) return;
    } else if (is_removal_due(now, replacement)) {
      target.remove(replacement.voter);
    } else {
      continue;
    }
    // If Raft refuses, the next run decides anew.
    driver_.step(now, raft::ProposeMembership{.target = target});
    return;
  }

  for (const Member& member : target.members()) {
    const auto spare = member.role == MemberRole::kVoter ? spare_if_swap_is_due(now, member.id) : std::nullopt;
    if (!spare) continue;
    next.replacements.push_back({.voter = member.id, .spare = *spare});
    command.put_record(replica_record_key(member.id), kSpareRecordValue, LeaseId());
    (void)propose(now, next, std::move(command));
    return;
  }
}

}  // namespace conclave::node
