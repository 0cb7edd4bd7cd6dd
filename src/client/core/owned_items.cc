#include "client/core/owned_items.h"

#include <utility>

#include "client/core/headers.h"

namespace conclave::client {

std::vector<OwnedItems::Change> OwnedItems::apply_update(const v1::Items& items) {
  std::vector<Change> out;
  for (const v1::OwnedItem& lost : items.lost()) {
    if (token_of(lost.item()) == lost.token()) lose(lost.item(), out);
  }
  for (const v1::OwnedItem& item : items.yours()) {
    if (items.whole()) items_in_full_list_.insert(item.item());
    add(item, out);
  }
  for (const v1::OwnedItem& item : items.wanted()) {
    const auto found = owned_items_.find(item.item());
    if (found == owned_items_.end() || found->second.token != item.token()) continue;
    if (recalled_items_.insert(item.item()).second)
      out.push_back({.kind = Change::Kind::kRecalled, .item = found->second});
  }
  if (!items.whole() || items.more()) return out;
  std::vector<std::string> gone;
  for (const auto& [name, item] : owned_items_) {
    if (!items_in_full_list_.contains(name)) gone.push_back(name);
  }
  for (const std::string& name : gone) lose(name, out);
  items_in_full_list_.clear();
  return out;
}

std::vector<PoolItem> OwnedItems::apply_new_values(const v1::Items& items) {
  std::vector<PoolItem> out;
  for (const auto* const list : {&items.yours(), &items.changed()}) {
    for (const v1::OwnedItem& told : *list) {
      const auto found = owned_items_.find(told.item());
      if (found == owned_items_.end() || found->second.token != told.token()) continue;
      PoolItem& item = found->second;
      if (told.revision() <= item.revision) continue;
      item.value = told.value();
      item.is_large = told.large();
      item.revision = told.revision();
      out.push_back(item);
    }
  }
  return out;
}

std::vector<OwnedItems::Change> OwnedItems::recall_all() {
  std::vector<Change> out;
  for (const auto& [name, item] : owned_items_) {
    if (recalled_items_.insert(name).second) out.push_back({.kind = Change::Kind::kRecalled, .item = item});
  }
  return out;
}

void OwnedItems::add(const v1::OwnedItem& assignment, std::vector<Change>& out) {
  if (is_returning(assignment.item(), assignment.token()) || token_of(assignment.item()) == assignment.token()) return;
  lose(assignment.item(), out);
  const PoolItem item{.name = assignment.item(),
                      .token = assignment.token(),
                      .value = assignment.value(),
                      .is_large = assignment.large(),
                      .attempts = assignment.attempts(),
                      .revision = assignment.revision(),
                      .headers = headers_of(assignment.headers())};
  owned_items_[assignment.item()] = item;
  out.push_back({.kind = Change::Kind::kAssigned, .item = item});
}

void OwnedItems::lose(const std::string& item, std::vector<Change>& out) {
  const auto found = owned_items_.find(item);
  if (found == owned_items_.end()) return;
  out.push_back({.kind = Change::Kind::kLost, .item = std::move(found->second)});
  owned_items_.erase(found);
  recalled_items_.erase(item);
}

std::vector<OwnedItems::Change> OwnedItems::abandon_all() {
  std::vector<Change> out;
  while (!owned_items_.empty()) lose(std::string(owned_items_.begin()->first), out);
  for (const Change& change : out) pending_returns_.insert({change.item.name, change.item.token});
  return out;
}

std::vector<OwnedItems::Change> OwnedItems::lose_all() {
  std::vector<Change> out = abandon_all();
  items_in_full_list_.clear();
  pending_returns_.clear();
  return out;
}

int64_t OwnedItems::token_of(const std::string& item) const {
  const auto found = owned_items_.find(item);
  return found == owned_items_.end() ? 0 : found->second.token;
}

void OwnedItems::begin_return(const std::string& item, int64_t token) {
  if (token_of(item) != token) return;
  owned_items_.erase(item);
  recalled_items_.erase(item);
  pending_returns_.insert({item, token});
}

}  // namespace conclave::client
