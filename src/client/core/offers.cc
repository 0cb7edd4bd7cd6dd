#include "client/core/offers.h"

#include <utility>

namespace conclave::client {

std::vector<Offers::Change> Offers::apply_update(const v1::Items& items) {
  std::vector<Change> out;
  for (const v1::OwnedItem& offer : items.withdrawn()) {
    if (is_open(offer.item(), offer.token())) withdraw(offer.item(), out);
  }
  for (const v1::OwnedItem& offer : items.offered()) {
    if (items.whole()) items_in_full_list_.insert(offer.item());
    if (is_open(offer.item(), offer.token())) continue;
    withdraw(offer.item(), out);
    offers_[offer.item()] = offer;
    out.push_back({.offer = offer});
  }
  if (!items.whole() || items.more()) return out;
  std::vector<std::string> gone;
  for (const auto& [item, offer] : offers_) {
    if (!items_in_full_list_.contains(item)) gone.push_back(item);
  }
  for (const std::string& item : gone) withdraw(item, out);
  items_in_full_list_.clear();
  return out;
}

std::vector<Offers::Change> Offers::withdraw_all() {
  std::vector<Change> out;
  for (auto& [item, offer] : std::exchange(offers_, {}))
    out.push_back({.is_withdrawn = true, .offer = std::move(offer)});
  items_in_full_list_.clear();
  return out;
}

std::optional<v1::OwnedItem> Offers::take(const std::string& item) {
  const auto taken = offers_.extract(item);
  return taken ? std::optional(std::move(taken.mapped())) : std::nullopt;
}

bool Offers::is_open(const std::string& item, int64_t number) const {
  const auto found = offers_.find(item);
  return found != offers_.end() && found->second.token() == number;
}

void Offers::withdraw(const std::string& item, std::vector<Change>& out) {
  if (std::optional<v1::OwnedItem> offer = take(item))
    out.push_back({.is_withdrawn = true, .offer = std::move(*offer)});
}

}  // namespace conclave::client
