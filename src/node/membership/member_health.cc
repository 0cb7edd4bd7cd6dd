#include "node/membership/member_health.h"

#include <algorithm>
#include <utility>

namespace conclave::node {
namespace {

// A running server has a turn at least this often, to announce whether it is willing to lead. More is a pause.
constexpr Duration kTimerStepMax = std::chrono::seconds(2);
// A member may lag for this much longer than an election timeout before it counts as down.
constexpr Duration kBriefLag = std::chrono::seconds(2);

}  // namespace

void MemberHealth::on_heard(NodeId member, const LeaderEligibility& frame) {
  last_heard_[member] = frame;
  const auto found = timers_.find(member);
  if (found == timers_.end() || raft_.role() == raft::Role::kLeader) return;
  found->second.down = found->second.gone = {};
}

void MemberHealth::advance(Instant now, const UpkeepRecord& record) {
  const Instant before = std::min(std::exchange(advanced_at_, now), now);
  const Duration step = raft_.leader().is_set() ? std::min(now - before, kTimerStepMax) : Duration::zero();
  const bool leads = raft_.role() == raft::Role::kLeader;
  std::erase_if(timers_, [this](const auto& entry) { return !raft_.membership().contains(entry.first); });
  std::erase_if(last_heard_, [this](const auto& entry) { return !raft_.membership().contains(entry.first); });
  for (const Member& member : raft_.membership().members()) {
    Timers& timers = timers_[member.id];
    const bool is_self = member.id == raft_.options().self;
    timers.down = is_self || (leads && up_for(now, member.id)) ? Duration::zero() : timers.down + step;
    // While nothing is committed, everybody keeps up with the commit index.
    const LogIndex stored = leads ? stored_by(member.id) : LogIndex();
    const bool has_moved = std::exchange(timers.stored, stored) != stored;
    timers.stuck = leads && !has_moved && stored < raft_.log().last_index() ? timers.stuck + step : Duration::zero();

    const Replacement* const replacement = record.replacement_of(member.id);
    const Duration saved = replacement == nullptr ? Duration::zero() : replacement->silence;
    if (std::exchange(timers.saved_gone, saved) != saved) timers.gone = saved;
    const bool is_gone = replacement != nullptr && replacement->is_done && !is_self;
    timers.gone = is_gone && !(leads && responds(now, member.id)) ? timers.gone + step : Duration::zero();

    const StopPermit* const permit = record.permit_of(member.id);
    if (permit == nullptr) continue;
    const bool is_new = std::exchange(timers.permit_granted_at, permit->granted_at) != permit->granted_at;
    timers.permit_age = is_new ? Duration::zero() : timers.permit_age + step;
  }
}

Duration MemberHealth::age_of(const StopPermit& permit) const {
  const Timers timers = timers_of(permit.member);
  return timers.permit_granted_at == permit.granted_at ? timers.permit_age : Duration::zero();
}

std::optional<Duration> MemberHealth::up_for(Instant now, NodeId member) const {
  if (member == raft_.options().self) return leading_for(now);
  const Member* const listed = raft_.membership().find(member);
  if (listed == nullptr || !responds(now, member)) return std::nullopt;
  const raft::Peer& found = *peer(member);
  // A voter that has lost its disk is of no use to the quorum before it is readmitted.
  const Incarnation needed = listed->role == MemberRole::kVoter ? listed->incarnation : found.incarnation;
  if (found.keeping_up_since == kNever || !raft::counts_as_voter(found, needed)) return std::nullopt;
  return now - found.keeping_up_since;
}

std::optional<Lapse> MemberHealth::lapse_of(Instant now, NodeId member) const {
  const Timers timers = timers_of(member);
  // The timers are a moment old, and a member that is back counts at once.
  const Duration down = is_current(now, member) ? Duration::zero() : timers.down;
  const Duration stuck = stored_by(member) == timers.stored ? timers.stuck : Duration::zero();
  const Duration tolerated = kBriefLag + raft_.options().election_timeout + 2 * raft_.commit_time();
  if (std::max(down, stuck) < tolerated || leading_for(now) < tolerated) return std::nullopt;
  if (member == raft_.options().self) return Lapse::kNotKeepingUp;
  if (!responds(now, member)) return Lapse::kSilent;
  return peer(member)->denies_match ? Lapse::kForgetful : Lapse::kNotKeepingUp;
}

LogIndex MemberHealth::stored_by(NodeId member) const {
  if (member == raft_.options().self) return raft_.status().durable;
  const raft::Peer* const found = peer(member);
  return found == nullptr ? LogIndex() : found->match;
}

bool MemberHealth::is_current(Instant now, NodeId member) const {
  const Member* const listed = raft_.membership().find(member);
  if (listed == nullptr || !responds(now, member)) return false;
  const raft::Peer& found = *peer(member);
  if (listed->role == MemberRole::kVoter && !raft::counts_as_voter(found, listed->incarnation)) return false;
  return !found.denies_match && (found.keeping_up_since != kNever || found.match >= raft_.commit());
}

bool MemberHealth::responds(Instant now, NodeId member) const {
  const raft::Peer* const found = peer(member);
  return found != nullptr && found->has_responded && !found->link_broken &&
         now < found->last_response_at + raft_.options().election_timeout;
}

const raft::Peer* MemberHealth::peer(NodeId member) const {
  const auto found = std::ranges::find(raft_.peers(), member, &raft::Peer::id);
  return found == raft_.peers().end() ? nullptr : &*found;
}

LeaderEligibility MemberHealth::last_heard(NodeId member) const {
  const auto found = last_heard_.find(member);
  return found == last_heard_.end() ? LeaderEligibility() : found->second;
}

MemberHealth::Timers MemberHealth::timers_of(NodeId member) const {
  const auto found = timers_.find(member);
  return found == timers_.end() ? Timers() : found->second;
}

}  // namespace conclave::node
