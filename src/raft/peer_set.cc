#include "raft/peer_set.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/mark.h"

namespace conclave::raft {

void merge_watermark(Peer& peer, const DurableWatermark& watermark) {
  auto raise = [](DurableWatermark& known, const DurableWatermark& reported) {
    const auto rank = [](const DurableWatermark& f) { return std::tuple(f.incarnation, f.term, f.last); };
    if (known.term.value() == 0 || rank(known) < rank(reported)) known = reported;
  };
  if (watermark.term.value() == 0) return;
  if (watermark.boot > peer.watermark.boot) {
    if (peer.watermark.term.value() > 0) raise(peer.earlier_boot_watermark, peer.watermark);
    peer.watermark = watermark;
  } else if (watermark.boot == peer.watermark.boot) {
    raise(peer.watermark, watermark);
  } else {
    raise(peer.earlier_boot_watermark, watermark);
  }
}

PeerSet::PeerSet(const StepContext& context, const PersistentState& state)
    : context_(context), state_(state), options_(context.options), log_(state.log()), vote_(state.vote()) {}

void PeerSet::sync_with_membership() {
  // A removed member keeps receiving messages until its removal is committed.
  const Configuration& newest = state_.configurations().back();
  const Membership* leaving = state_.configurations().size() > 1 && newest.index > state_.commit()
                                  ? &state_.configurations()[state_.configurations().size() - 2].membership
                                  : nullptr;
  std::erase_if(peers_, [&](const Peer& peer) {
    return !newest.membership.contains(peer.id) && (leaving == nullptr || !leaving->contains(peer.id));
  });
  for (const Member& member : state_.membership().members()) {
    if (member.id == options_.self || find_peer(member.id) != nullptr) continue;
    Peer peer;
    peer.id = member.id;
    peer.watermark.node = member.id;
    peer.next = log_.last_index().next();
    peer.last_response_at = context_.now;
    peers_.push_back(std::move(peer));
  }
  std::ranges::sort(peers_, {}, &Peer::id);
}

bool PeerSet::record_sender(const Header& header) {
  Peer* peer = find_peer(header.from);
  if (peer == nullptr) return false;
  peer->link_broken = false;
  const bool is_new_boot = header.boot > peer->boot;
  if (is_new_boot) {
    if (peer->boot.value() != 0) REACHED(peer_rebooted);
    // The peer restarted, so discard everything learned from its previous boot.
    peer->boot = header.boot;
    peer->incarnation = Incarnation();
    peer->identity_proven = false;
    peer->hello_answered = false;
    peer->match = LogIndex();
    peer->mode = Peer::ReplicationMode::kProbe;
    peer->probe_sent = false;
    peer->next = log_.last_index().next();
    peer->inflight_last_indexes.clear();
    peer->promised_not_to_vote = false;
    peer->chunk_in_flight = false;
    peer->round = ReadId();
    peer->keeping_up_since = kNever;
    peer->denies_match = false;
  }
  // Within one boot an incarnation only increases and stays proven. A delayed message must not undo either.
  if (header.incarnation > peer->incarnation) {
    peer->incarnation = header.incarnation;
    peer->identity_proven = false;
  }
  if (header.incarnation == peer->incarnation) peer->identity_proven = peer->identity_proven || header.identity_proven;
  // The sender has persisted the term in the header, even if it has changed its identity since.
  const Incarnation identity = std::max(header.incarnation, peer->watermark.incarnation);
  merge_watermark(*peer,
                  {.node = header.from, .boot = header.boot, .incarnation = identity, .term = header.term, .last = {}});
  return is_new_boot;
}

std::vector<DurableWatermark> PeerSet::durable_watermarks() const {
  std::vector<DurableWatermark> durable_watermarks;
  for (const Peer& peer : peers_) {
    if (peer.watermark.term.value() > 0) durable_watermarks.push_back(peer.watermark);
    if (peer.earlier_boot_watermark.term.value() > 0) durable_watermarks.push_back(peer.earlier_boot_watermark);
  }
  return durable_watermarks;
}

WatermarkList PeerSet::watermarks_to_send() const {
  WatermarkList durable_watermarks;
  for (const Peer& peer : peers_) {
    if (peer.watermark.term.value() > 0 && durable_watermarks.size < kMembersMax)
      durable_watermarks.items[durable_watermarks.size++] = peer.watermark;
  }
  if (durable_watermarks.size < kMembersMax) {
    durable_watermarks.items[durable_watermarks.size++] = {
        .node = options_.self,
        .boot = options_.boot,
        .incarnation = vote_.incarnation,
        .term = vote_.term,
        .last = state_.durable_index() >= log_.start().index ? log_.position_at(state_.durable_index()) : Position()};
  }
  return durable_watermarks;
}

void PeerSet::merge_watermarks(const WatermarkList& durable_watermarks) {
  for (const DurableWatermark& watermark : durable_watermarks.view()) {
    if (Peer* peer = find_peer(watermark.node)) merge_watermark(*peer, watermark);
  }
}

}  // namespace conclave::raft
