#include <algorithm>
#include <vector>

#include "base/mark.h"
#include "node/replica.h"

namespace conclave::node {
namespace {

// The announcement is repeated because frames can be lost even while a link is up.
constexpr Duration kStandingToldEvery = std::chrono::seconds(2);
// How often an unwilling leader checks for a successor. Right after an election, no peer has responded yet.
constexpr Duration kSuccessorCheck = std::chrono::milliseconds(20);
// The delay between transfer attempts, in election timeouts. It is short if a peer is known to be willing. Otherwise
// the peers' disks may be full too, so the delay is longer and doubles with each attempt.
constexpr int kHandOverAgain = 2;
constexpr int kHandOverAfter = 10;
constexpr int kHandOverDoublings = 7;

}  // namespace

void Replica::set_standing(Instant now, const Standing& standing) {
  standing_ = standing;
  standing_told_at_ = Instant::min();  // announce in this turn
  dirty_ = true;
  step(now, raft::Willing{.server = options_.raft.self, .willing = standing_.is_willing()});
}

void Replica::tell_standing(Instant now) {
  if (now < next_standing_deadline()) return;
  standing_told_at_ = now;
  send_to_others(env::Lane::kConsensus, encode(standing_));
}

Instant Replica::next_standing_deadline() const {
  if (standing_told_at_ == Instant::min()) return standing_told_at_;
  return raft_.membership().members().size() > 1 ? standing_told_at_ + kStandingToldEvery : kNever;
}

void Replica::on(Instant now, NodeId from, const Standing& frame) {
  willing_[from] = frame.is_willing();
  step(now, raft::Willing{.server = from, .willing = frame.is_willing()});
  if (frame.is_willing() && !standing_.is_willing() && hand_overs_ == 0) hand_over_at_ = now;
}

bool Replica::knows_willing() const {
  return std::ranges::any_of(willing_, [](const auto& server) { return server.second; });
}

// Handles the disk becoming full or free (docs/internals/faults.md, D9). A leader with a full disk transfers
// leadership. Until that succeeds, it uses the reserved space for commands that free space.
void Replica::on(Instant now, const SpaceChanged& result) {
  disk_full_ = result.full;
  Standing standing = standing_;
  standing.disk_full = disk_full_;
  set_standing(now, standing);
  if (!disk_full_) hand_overs_ = 0;
  if (!disk_full_ || !leads()) return;
  REACHED(leader_disk_full);
  world_.store(UseReserveJob{.group = options_.raft.group});
  plan_hand_over(now);
  handed_to_ = options_.raft.self;
  step(now, raft::Transfer{});
}

void Replica::retire(Instant now) {
  if (standing_.ending) return;
  Standing standing = standing_;
  standing.ending = true;
  set_standing(now, standing);
  hand_over_at_ = now;
}

void Replica::plan_hand_over(Instant now) {
  const int timeouts =
      knows_willing() ? kHandOverAgain : kHandOverAfter * (1 << std::min(hand_overs_, kHandOverDoublings));
  hand_over_at_ = now + timeouts * options_.raft.election_timeout;
  ++hand_overs_;
}

// Retries the transfer while this leader is unwilling. The previous target may be down, or may be an older build that
// does not announce its full disk, so the voters are tried in turn. The backoff persists across terms: if all disks are
// full, each new leader restarts the lease timers and so delays the expiries that free space.
void Replica::hand_over(Instant now) {
  if (standing_.is_willing() || !leads() || now < hand_over_at_) return;
  if (!raft_.can_transfer()) {
    hand_over_at_ = now + kSuccessorCheck;
    return;
  }
  REACHED(leader_unwilling_again);
  plan_hand_over(now);
  std::vector<NodeId> others;  // sorted by id, then rotated to start after the previous target
  for (const Member& member : raft_.membership().members()) {
    if (member.role == MemberRole::kVoter && member.id != options_.raft.self) others.push_back(member.id);
  }
  std::rotate(others.begin(), std::upper_bound(others.begin(), others.end(), handed_to_), others.end());
  for (const NodeId other : others) {
    if (transfer(now, other) != raft::Refusal::kNone) continue;  // unreachable or unwilling
    handed_to_ = other;
    return;
  }
}

}  // namespace conclave::node
