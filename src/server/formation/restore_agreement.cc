#include "server/formation/restore_agreement.h"

#include <algorithm>
#include <cstdlib>
#include <tuple>
#include <utility>

#include "server/formation/first_revision.h"

namespace conclave::server {
namespace {

bool lists(const Offer& offer, uint64_t nonce) {
  return std::ranges::find(offer.founders, nonce) != offer.founders.end();
}

// It lies strictly above the directory's, so a directory shows by its revision whether it has been continued.
int64_t wanted_revision(int64_t of_directory, int64_t wall_microseconds) {
  return std::max(of_directory + 1, std::min(wall_microseconds, kBaseRevisionMax));
}

}  // namespace

RestoreAgreement::RestoreAgreement(Options options, int64_t wall_microseconds)
    : options_(std::move(options)),
      own_{.nonce = options_.nonce, .revision = wanted_revision(options_.revision, wall_microseconds)} {}

void RestoreAgreement::on_presence(NodeId from, const Presence& presence) {
  if (std::ranges::find(options_.voters, from) == options_.voters.end()) return;
  peers_[from] = presence;
  if (presence.prepared && presence.prepared->offer) consider(*presence.prepared->offer);
}

void RestoreAgreement::consider(const Offer& offer) {
  // Once a peer may have begun the offer that this server holds, changing to another would leave that peer alone.
  if (!lists(offer, own_.nonce) || agreed()) return;
  const auto rank = [](const Offer& each) { return std::tie(each.revision, each.generation); };
  if (!own_.offer || rank(offer) > rank(*own_.offer)) own_.offer = offer;
}

std::map<NodeId, const Prepared*> RestoreAgreement::partners() const {
  std::map<NodeId, const Prepared*> found{{options_.self, &own_}};
  for (const auto& [id, presence] : peers_) {
    if (presence.prepared && std::abs(presence.prepared->revision - own_.revision) <= kClockSpreadMax) {
      found[id] = &*presence.prepared;
    }
  }
  return found;
}

void RestoreAgreement::tick(Instant now, int64_t wall_microseconds, uint64_t random) {
  own_.revision = wanted_revision(options_.revision, wall_microseconds);
  const std::map<NodeId, const Prepared*> present = partners();
  if (!is_majority(present.size())) {
    majority_since_ = kNever;
    return;
  }
  majority_since_ = std::min(majority_since_, now);
  if (agreed()) return;
  const auto place = std::distance(present.begin(), present.find(options_.self));
  const bool may_offer_at_once = place == 0 && present.size() == options_.voters.size();
  if (!may_offer_at_once && now - majority_since_ < (place + 1) * kLateServerGracePeriod) return;

  Offer offer{.generation = random | 1};
  size_t may_take_held_offer = 0;
  for (const auto& [id, prepared] : present) {
    offer.founders.push_back(prepared->nonce);
    // The highest clock counts, so that a slow one repeats no token. The offer must also beat those that are held.
    offer.revision =
        std::max({offer.revision, prepared->revision, prepared->offer ? prepared->offer->revision + 1 : 0});
    const bool holds_a_better_one = own_.offer && prepared->offer &&
                                    prepared->offer->revision >= own_.offer->revision &&
                                    prepared->offer->generation != own_.offer->generation;
    if (own_.offer && lists(*own_.offer, prepared->nonce) && !holds_a_better_one) ++may_take_held_offer;
  }
  offer.revision = std::min(offer.revision, kFirstRevisionMax);
  if (!is_majority(may_take_held_offer)) own_.offer = std::move(offer);
}

std::optional<Offer> RestoreAgreement::agreed() const {
  if (!own_.offer) return std::nullopt;
  size_t holders = 1;
  for (const auto& [id, presence] : peers_) {
    if (presence.generation == own_.offer->generation) return own_.offer;
    if (presence.prepared && presence.prepared->offer == own_.offer) ++holders;
  }
  return is_majority(holders) ? own_.offer : std::nullopt;
}

bool RestoreAgreement::are_clocks_apart() const {
  const auto prepared =
      std::ranges::count_if(peers_, [](const auto& peer) { return peer.second.prepared.has_value(); });
  return is_majority(static_cast<size_t>(prepared) + 1) && !is_majority(partners().size());
}

}  // namespace conclave::server
