// Decides whether this server may keep voting under its stored identity. At startup it exchanges Hello messages with
// the voters to prove that its disk was not rolled back. A server that has lost data takes a new identity instead.
// docs/internals/raft.md gives the safety argument.
#include <algorithm>
#include <tuple>
#include <variant>

#include "base/boot_number.h"
#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {
namespace {

// Returns true if the member is a voter in the old or the new half of its configuration.
bool has_vote(const Member* member) {
  return member != nullptr && (member->role == MemberRole::kVoter || member->old_role == MemberRole::kVoter);
}

auto rank_of(const DurableWatermark& watermark) {
  return std::tuple(watermark.incarnation, watermark.term, watermark.last);
}

// Returns how much the peer is known to have stored durably before this boot of it. If a higher boot number is known,
// the result bears that one.
DurableWatermark watermark_before(const Peer& peer, BootNumber boot) {
  const BootNumber highest = std::max(peer.boot, peer.watermark.boot);
  if (highest <= boot) return peer.watermark.boot < boot ? peer.watermark : peer.earlier_boot_watermark;
  DurableWatermark known;
  for (const DurableWatermark& each : {peer.watermark, peer.earlier_boot_watermark}) {
    if (each.boot != boot && rank_of(each) > rank_of(known)) known = each;
  }
  known.node = peer.id;
  known.boot = highest;
  return known;
}

}  // namespace

void Raft::replace_identity_if_uncertain() {
  if (certainty_ != StateCertainty::kCertain || vote_.incarnation.value() == 0) {
    take_new_identity(certainty_ == StateCertainty::kCertain ? StateCertainty::kEmpty : certainty_);
  }
}

bool Raft::is_sole_voter() const {
  return has_quorum(state_.membership(), [this](NodeId id, Incarnation) { return id == options_.self; });
}

void Raft::tick_hellos() {
  if (hello_deadline_ > context_.now) return;
  // A process that was paused, or busy with its start, has not listened meanwhile.
  const Duration lateness = context_.now - hello_deadline_;
  if (is_sole_voter() && lateness > default_heartbeat_interval_) late_hellos_due_at_ += lateness;
  check_identity_proven();
  send_hellos();
}

void Raft::send_hellos() {
  for (const Peer& peer : peers_) {
    if (!peer.hello_answered) send(peer.id, Hello{.last = log_.last()});
  }
  hello_deadline_ = kNever;
  if (identity_proven_) return;
  hello_deadline_ = std::min(context_.now + options_.heartbeat_interval, late_hellos_due_at_);
}

void Raft::answer_hello(NodeId to, BootNumber boot) {
  Hello answer{.last = log_.last(), .answer = true};
  if (const Peer* peer = peers_.find_peer(to)) answer.watermark = watermark_before(*peer, boot);
  send(to, answer);
  // This need not be the highest boot that is known, and no other may take the answer for its own.
  if (peers_.find_peer(to) != nullptr) context_.output->messages.back().message.header.receiver_boot = boot;
}

void Raft::handle(const Header& header, const Hello& hello) {
  Peer* peer = peers_.find_peer(header.from);
  if (!hello.answer) {
    answer_hello(header.from, header.boot);
    if (role_ != Role::kLeader || peer == nullptr) return;
    // The peer has ignored the probes so far if it had to enter this term for them.
    if (header.identity_proven && header.term < vote_.term) peer->probe_sent = false;
    send_appends(*peer);
    return;
  }
  // A peer that lost all its data does not know this server's boot, and its reply proves nothing.
  if (header.receiver_boot != options_.boot) return;
  on(WatermarkReported{.watermark = hello.watermark});
  if (peer != nullptr) peer->hello_answered = true;
  check_identity_proven();
}

std::optional<DurableWatermark> Raft::watermark_of(NodeId member) const {
  const Peer* const peer = peers_.find_peer(member);
  if (peer == nullptr || peer->watermark.term == Term()) return std::nullopt;
  // A boot that has acknowledged nothing has a watermark without a position.
  return std::max(peer->watermark, peer->earlier_boot_watermark,
                  [](const auto& a, const auto& b) { return rank_of(a) < rank_of(b); });
}

bool Raft::is_rolled_back(const DurableWatermark& watermark) const {
  return watermark.node == options_.self && watermark.boot != options_.boot &&
         vote_.incarnation == recovered_incarnation_ &&
         std::tie(watermark.incarnation, watermark.term, watermark.last) >
             std::tie(recovered_incarnation_, recovered_term_, recovered_last_position_);
}

void Raft::on(const WatermarkReported& input) {
  if (input.watermark.node == options_.self && outranks(input.watermark.boot, options_.boot))
    return give_up_boot(input.watermark.boot, is_rolled_back(input.watermark));
  if (!is_rolled_back(input.watermark)) return;
  // The data directory is older than data that this server has acknowledged (docs/internals/faults.md, D13).
  REACHED(rolled_back_detected);
  take_new_identity(StateCertainty::kRolledBack);
  // Without a leader it would send nothing more, and the others would go on counting it as a voter.
  for (const Peer& each : peers_) send(each.id, Hello{.last = log_.last()});
}

bool Raft::check_own_boot(const Message& message) {
  const Header& header = message.header;
  if (const auto* const append = std::get_if<AppendRequest>(&message.body)) {
    for (const DurableWatermark& watermark : append->durable_watermarks.view()) {
      if (watermark.node == options_.self && watermark.boot > options_.boot) on(WatermarkReported{watermark});
    }
  }
  if (!outranks(header.receiver_boot, options_.boot)) return boot_to_exceed_ == BootNumber();
  if (identity_proven_ && vote_.incarnation == recovered_incarnation_) {
    // The disk may have passed the sender's watermark by now, so the next boot could not see a rollback.
    send(header.from, Hello{.last = log_.last()});
  } else {
    give_up_boot(header.receiver_boot, /*has_lost_state=*/false);
  }
  return false;
}

void Raft::give_up_boot(BootNumber higher, bool has_lost_state) {
  REACHED(boot_number_too_low);
  boot_to_exceed_ = std::max(boot_to_exceed_, higher);
  if (has_lost_state) {
    // The present number may be that of an earlier incarnation.
    boot_to_exceed_ = far_above(boot_to_exceed_, context_.random.next());
    certainty_ = StateCertainty::kRolledBack;
    state_.set_incarnation(Incarnation(boot_to_exceed_.value()));
  }
  identity_proven_ = false;
  hello_deadline_ = kNever;
  become_follower(vote_.term, NodeId());
}

bool Raft::admit_while_unproven(const Message& message) {
  const Header& header = message.header;
  const auto* const append = std::get_if<AppendRequest>(&message.body);
  const bool is_vote_request = std::holds_alternative<VoteRequest>(message.body);
  if (append != nullptr) {
    for (const DurableWatermark& watermark : append->durable_watermarks.view()) on(WatermarkReported{watermark});
    if (identity_proven_) return true;
  }
  // The stored configuration may be stale, so a leader or a candidate counts as a voter even if it is not listed.
  if (append != nullptr || is_vote_request || has_vote(state_.membership().find(header.from))) {
    // The wait counts from here, because a network that comes up late would use up one that counts from the start.
    late_hellos_due_at_ =
        std::min(late_hellos_due_at_, context_.now + std::min(leader_timeout_, default_election_timeout_));
    if (peers_.find_peer(header.from) == nullptr) send(header.from, Hello{.last = log_.last()});
  }
  // An unproven server enters no newer term. If it stored one and restarted, its disk would exceed every watermark, and
  // a rollback would stay hidden.
  if (header.term <= vote_.term || is_vote_request || std::holds_alternative<Hello>(message.body) ||
      std::holds_alternative<FetchRequest>(message.body) || std::holds_alternative<FetchReply>(message.body)) {
    return true;
  }
  REACHED(newer_term_ignored_while_unproven);
  if (append != nullptr) ignored_leader_ = header.from;
  return false;
}

void Raft::check_identity_proven() {
  if (identity_proven_ || boot_to_exceed_ != BootNumber()) return;
  // A sole voter has nobody to ask. But the cluster may have grown since its disk was saved, and will then call it.
  if (is_sole_voter()) late_hellos_due_at_ = std::min(late_hellos_due_at_, context_.now + options_.sole_voter_wait);
  // An identity created in this boot cannot have lost anything.
  if (vote_.incarnation.value() != options_.boot.value() && context_.now < late_hellos_due_at_) {
    // The slowest voter may be the only one that knows of a rollback.
    bool has_other_voter = false;
    for (const Member& member : state_.membership().members()) {
      if (member.id == options_.self || !has_vote(&member)) continue;
      if (!peers_.find_peer(member.id)->hello_answered) return;
      has_other_voter = true;
    }
    if (!has_other_voter) return;
  }
  identity_proven_ = true;
  hello_deadline_ = kNever;
  // This makes the leader repeat its probe at once.
  if (ignored_leader_.is_set()) send(ignored_leader_, Hello{.last = log_.last()});
  on_identity_proven();
}

void Raft::take_new_identity(StateCertainty certainty) {
  REACHED(new_identity);
  certainty_ = certainty;
  state_.set_incarnation(Incarnation(options_.boot.value()));
  if (role_ != Role::kFollower) become_follower(vote_.term, NodeId());
  check_identity_proven();
}

}  // namespace conclave::raft
