#include "node/membership/quorum_rule.h"

#include <algorithm>

#include "coordination/common/command_builder.h"

namespace conclave::node {
namespace {

// The time in which a member must store a probe, in election timeouts.
constexpr int kProbeTimeouts = 2;

bool votes_in(const Membership& membership, NodeId id) {
  const Member* const member = membership.find(id);
  return member != nullptr && member->role == MemberRole::kVoter;
}

// A server says that it is shutting down until it has learned that its permit has ended.
bool may_end_soon(ObstacleKind kind) {
  return kind == ObstacleKind::kNotStoring || kind == ObstacleKind::kShuttingDown;
}

}  // namespace

QuorumVerdict QuorumRule::judge(Instant now, const Step& step, const UpkeepRecord& record, QuorumProbe& probe) {
  QuorumVerdict verdict = judge_new_voters(now, step, probe);
  if (verdict.allows()) verdict = judge_quorum(now, step, record, probe);
  if (!verdict.is_pending || is_written(probe)) return verdict;
  const keyspace::CommandHeader header{.kind = keyspace::CommandKind::kInternal, .term = raft_.term()};
  if (driver_.propose_command(now, keyspace::encode_command(header, coordination::CommandBuilder().build())))
    probe = {.term = raft_.term(), .index = raft_.log().last_index(), .written_at = now};
  return verdict;
}

QuorumVerdict QuorumRule::judge_new_voters(Instant now, const Step& step, const QuorumProbe& probe) const {
  for (const Member& member : step.target.members()) {
    if (member.role != MemberRole::kVoter || votes_in(raft_.membership(), member.id)) continue;
    if (!health_.responds(now, member.id)) return {.refusal = ChangeRefusal::kNotCaughtUp};
    if (has_stored(member.id, probe) && !health_.has_full_disk(member.id)) continue;
    if (is_overdue(now, probe)) return {.refusal = ChangeRefusal::kNotCaughtUp};
    return {.is_pending = true};
  }
  return {};
}

QuorumVerdict QuorumRule::judge_quorum(Instant now, const Step& step, const UpkeepRecord& record,
                                       const QuorumProbe& probe) const {
  // A full disk can stop storing at any moment. But if it never counted, two full disks could not be replaced.
  // The same holds for a disk that is about to be full. Each counts only if the step takes no better voter away.
  const Fitness lost = best_voter_lost(now, step, probe);
  const auto obstacle_of = [&](NodeId voter) -> std::optional<ObstacleKind> {
    if (voter == step.stopping || record.permit_of(voter) != nullptr) return ObstacleKind::kHasPermit;
    const std::optional<ObstacleKind> trouble = trouble_of(now, voter, probe);
    if (trouble == ObstacleKind::kDiskFull && lost == Fitness::kTroubled && has_stored(voter, probe))
      return std::nullopt;
    if (!trouble && lost == Fitness::kHealthy && lacks_snapshot_space(voter)) return ObstacleKind::kDiskFull;
    return trouble;
  };
  const auto counts = [&](NodeId voter, Incarnation) { return !obstacle_of(voter); };
  const auto may_yet_count = [&](NodeId voter, Incarnation) {
    const std::optional<ObstacleKind> obstacle = obstacle_of(voter);
    return !obstacle || (!is_overdue(now, probe) && (may_end_soon(*obstacle) || obstacle == ObstacleKind::kDiskFull));
  };
  const bool stops_no_voter = step.stopping.is_set() && !votes_in(step.target, step.stopping);
  // The present voters must commit the step, or it would stay in the log and take effect at some later time.
  const bool is_committed = is_written(probe) && raft_.commit() >= probe.index;
  if (is_committed && (stops_no_voter || raft::has_quorum(step.target, counts))) return {};
  if (!is_overdue(now, probe) && (stops_no_voter || raft::has_quorum(step.target, may_yet_count)))
    return {.is_pending = true};

  QuorumVerdict verdict{.refusal = ChangeRefusal::kTooFewActiveVoters};
  const Membership& needed = is_overdue(now, probe) && !is_committed ? raft_.membership() : step.target;
  for (const Member& member : needed.members()) {
    if (member.role != MemberRole::kVoter || member.id == step.stopping || may_yet_count(member.id, {})) continue;
    if (const auto kind = obstacle_of(member.id)) verdict.obstacles.push_back({.member = member.id, .kind = *kind});
  }
  return verdict;
}

// A stop repairs nothing, so it is judged like the loss of a healthy voter.
QuorumRule::Fitness QuorumRule::best_voter_lost(Instant now, const Step& step, const QuorumProbe& probe) const {
  if (step.stopping.is_set()) return Fitness::kHealthy;
  Fitness best = Fitness::kTroubled;
  for (const Member& member : raft_.membership().members()) {
    if (member.role != MemberRole::kVoter || votes_in(step.target, member.id)) continue;
    const std::optional<ObstacleKind> trouble = trouble_of(now, member.id, probe);
    if (trouble && trouble != ObstacleKind::kShuttingDown && (!may_end_soon(*trouble) || is_overdue(now, probe)))
      continue;
    best = std::max(best, lacks_snapshot_space(member.id) ? Fitness::kAboutToBeFull : Fitness::kHealthy);
  }
  return best;
}

bool QuorumRule::lacks_snapshot_space(NodeId member) const {
  return member == options_.raft.self ? driver_.lacks_snapshot_space() : health_.lacks_snapshot_space(member);
}

bool QuorumRule::has_stored(NodeId member, const QuorumProbe& probe) const {
  if (!is_written(probe)) return false;
  if (member == options_.raft.self) return raft_.status().durable >= probe.index;
  const raft::Peer* const peer = health_.peer(member);
  // Only a voter has to prove that it has forgotten nothing.
  return peer != nullptr && peer->match >= probe.index &&
         (peer->identity_proven || !votes_in(raft_.membership(), member));
}

bool QuorumRule::is_overdue(Instant now, const QuorumProbe& probe) const {
  // The refusal must arrive before the request times out.
  const Duration usual = std::min(kProbeTimeouts * raft_.options().election_timeout, options_.request_timeout / 2);
  const Duration timeout = std::clamp(3 * raft_.commit_time(), usual, options_.request_timeout * 3 / 4);
  return is_written(probe) && now >= probe.written_at + timeout;
}

std::optional<ObstacleKind> QuorumRule::trouble_of(Instant now, NodeId member, const QuorumProbe& probe) const {
  if (member == options_.raft.self) {
    if (driver_.disk_full() || driver_.has_lost_file()) return ObstacleKind::kDiskFull;
    if (!raft_.is_willing_to_lead()) return ObstacleKind::kShuttingDown;
  } else {
    const raft::Peer* const peer = health_.peer(member);
    if (peer == nullptr || peer->link_broken || now >= peer->last_response_at + raft_.options().election_timeout ||
        (is_overdue(now, probe) && peer->last_response_at <= probe.written_at)) {
      return ObstacleKind::kSilent;
    }
    if (peer->has_responded && votes_in(raft_.membership(), member) &&
        !raft_.membership().is_voter(member, peer->incarnation))
      return ObstacleKind::kDataLost;
    if (health_.has_full_disk(member)) return ObstacleKind::kDiskFull;
    if (!peer->willing_to_lead) return ObstacleKind::kShuttingDown;
  }
  if (has_stored(member, probe)) return std::nullopt;
  return ObstacleKind::kNotStoring;
}

}  // namespace conclave::node
