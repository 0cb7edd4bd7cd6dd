#include "tests/consensus/search/rollback.h"

#include <algorithm>
#include <chrono>
#include <tuple>
#include <variant>

namespace conclave::search {
namespace {

// How long raft.md says that a starting server waits for a silent voter.
constexpr Duration kPromisedWait = std::chrono::seconds(1);

bool exceeds(const DurableWatermark& mark, const Vote& vote, Position last) {
  return std::tie(mark.incarnation, mark.term, mark.last) > std::tie(vote.incarnation, vote.term, last);
}

}  // namespace

void Rollback::begin(raft::Cluster& cluster, uint64_t id, size_t lost_writes) {
  stage_ = Stage::kUndecided;
  server_ = id;
  // The first writes of a run come before anybody watches, when nothing has been forgotten.
  const std::vector<Lapses>& lapses = lapses_at_writes_[id];
  if (lost_writes <= lapses.size()) lapses_at_first_lost_write_ = lapses[lapses.size() - lost_writes];
  const RecoveredState lost = cluster.server(id).durable.recover();
  const RecoveredState old = cluster.server(id).saved_disk->recover();
  has_lost_vote_ = lost.vote != old.vote;
  const auto is_lost_own_entry = [&](Position entry) {
    return entry > old.last && cluster.history().leader_of(entry.term) == NodeId(id);
  };
  // Entries of a later leader may follow those that it wrote as the leader itself.
  has_lost_own_entries_ =
      is_lost_own_entry(lost.last) || std::ranges::any_of(cluster.server(id).durable.entries, [&](const auto& each) {
        return is_lost_own_entry({.term = each.second.term, .index = each.first});
      });
  for (uint64_t peer = 1; cluster.has(peer); ++peer) {
    if (!cluster.up(peer)) continue;
    for (const DurableWatermark& mark : cluster.raft(peer).durable_watermarks()) {
      if (mark.node == NodeId(id) && exceeds(mark, old.vote, old.last)) {
        informed_[peer] = {.lapses = lapses_[id].at(peer), .watermark = mark};
      }
    }
  }
}

void Rollback::on_crash(uint64_t id) {
  for (uint64_t other = 1; other < Lapses().size(); ++other) ++lapses_[other].at(id);
}

void Rollback::before_step(raft::Cluster& cluster, const raft::Raft& raft, const raft::Input& input) {
  const uint64_t self = raft.options().self.value();
  if (stage_ == Stage::kNone && std::holds_alternative<raft::WriteDone>(input)) {
    lapses_at_writes_[self].push_back(lapses_[self]);
  }
  peers_before_step_.clear();
  for (const raft::Peer& peer : raft.peers()) peers_before_step_.push_back(peer.id);
  if (stage_ != Stage::kUndecided || raft.options().self != NodeId(server_)) return;
  if (std::holds_alternative<raft::Start>(input)) {
    ++starts_;
    started_at_ = cluster.now();
    answered_.clear();
  } else if (const auto* received = std::get_if<raft::Receive>(&input)) {
    const auto* hello = std::get_if<raft::Hello>(&received->message.body);
    if (hello != nullptr && hello->answer && received->message.header.receiver_boot == raft.options().boot) {
      answered_.insert(received->message.header.from.value());
    }
  }
}

void Rollback::after_step(raft::Cluster& cluster, const raft::Raft& raft) {
  for (const NodeId peer : peers_before_step_) {
    const bool is_removed = std::ranges::count(raft.peers(), peer, &raft::Peer::id) == 0;
    if (is_removed) ++lapses_[peer.value()].at(raft.options().self.value());
  }
  if (stage_ != Stage::kUndecided || raft.options().self != NodeId(server_) || !raft.status().identity_proven) return;
  // A new identity counts only once it is stored. Until then, a crash brings the old one back.
  const Incarnation old = cluster.server(server_).saved_disk->vote.incarnation;
  if (cluster.server(server_).durable.vote.incarnation != old) {
    stage_ = Stage::kDecided;
  } else if (raft.vote().incarnation == old) {
    stage_ = judge_unnoticed(cluster);
  }
}

Rollback::Stage Rollback::judge_unnoticed(raft::Cluster& cluster) {
  const Lapses& lapses = lapses_[server_];
  const raft::Raft& raft = cluster.raft(server_);
  for (const auto& [id, peer] : informed_) {
    if (!answered_.contains(id) || lapses.at(id) != peer.lapses) continue;
    // The leader may have sent the lost entries again before a restart.
    if (exceeds(peer.watermark, cluster.server(server_).saved_disk->vote, raft.log().last())) return Stage::kOverlooked;
  }
  const bool has_heard_its_voters =
      !raft.is_sole_voter() && std::ranges::all_of(raft.membership().members(), [&](const Member& member) {
        const bool votes = member.role == MemberRole::kVoter || member.old_role == MemberRole::kVoter;
        return !votes || member.id.value() == server_ || answered_.contains(member.id.value());
      });
  const bool has_waited = has_heard_its_voters || cluster.now() >= started_at_ + kPromisedWait;
  for (uint64_t id = 1; cluster.has(id); ++id) {
    const bool may_have_forgotten = lapses.at(id) > lapses_at_first_lost_write_.at(id);
    if (id != server_ && (may_have_forgotten || (has_waited && !answered_.contains(id)))) return Stage::kExcused;
  }
  return has_lost_own_entries_ && has_waited ? Stage::kExcused : Stage::kDecided;
}

}  // namespace conclave::search
