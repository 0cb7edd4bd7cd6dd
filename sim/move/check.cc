#include "sim/move/check.h"

#include <utility>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "coordination/claims/holders.h"
#include "coordination/common/recipe.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::sim {

const keyspace::Namespace* moving_namespace_in(const keyspace::Keyspace& state) {
  return state.namespaces().named(kMovingNamespace);
}

void MoveCheck::note_use(const std::string& resource, int64_t token) {
  ++uses_;
  int64_t& highest = highest_tokens_[resource];
  if (token < highest) violate(fmt::format("{} was used with token {} after token {}", resource, token, highest));
  highest = token;
}

void MoveCheck::check_states(const std::array<const keyspace::Keyspace*, 2>& states) {
  for (size_t side = 0; side < states.size(); ++side) {
    const keyspace::Namespace* const space = moving_namespace_in(*states.at(side));
    const bool is_open = space != nullptr && !space->is_closed;
    if (is_open && !was_open_.at(side)) check_content(*states.at(side));
    was_open_.at(side) = is_open;
    if (space != nullptr) check_no_grant(*states.at(side), space->move, drains_.at(side));
  }
  if (was_open_[0] && was_open_[1]) violate("the namespace is open in both clusters");
}

void MoveCheck::check_no_grant(const keyspace::Keyspace& state, const keyspace::MoveRecord& move,
                               std::optional<Drain>& drain) {
  if (!move.blocks_writes() || move.state == keyspace::MoveState::kClosing) return drain.reset();
  const keyspace::KeyspaceView view(state);
  const bool is_new = !drain || drain->move != move.id;
  if (is_new) drain = {.move = move.id, .revision = state.revision()};
  for (const char* const name : kMovingClaims) {
    const std::optional<keyspace::KeyValue> owner = coordination::owner_of(view, name);
    if (owner && drain->tokens.insert(owner->create).second && !is_new)
      violate(fmt::format("{} was granted while the namespace was closed", name));
  }
  const std::string owned = std::string(kOwnershipKeyPrefix) + kMovingQueue + '/';
  const std::string end = coordination::claim_prefix_end(owned);
  view.scan(keyspace::KeyRange::of(owned, end), SIZE_MAX, [&](const keyspace::KeyValue& owner) {
    if (owner.create > drain->revision)
      violate(fmt::format("{} was assigned while the namespace was closed", owner.key));
    return true;
  });
}

void MoveCheck::check_content(const keyspace::Keyspace& state) {
  const keyspace::KeyspaceView view(state);
  std::map<uint64_t, Revision> created;
  for (const auto& [key, position] : keys_) {
    const std::optional<keyspace::KeyValue> found = view.get(key);
    if (!found || found->value != key) return violate(fmt::format("the key {} was acknowledged, and is lost", key));
    if (position != 0) created[position] = found->create;
  }
  Revision previous;
  for (const auto& [position, revision] : created) {
    if (std::exchange(previous, revision) >= revision) violate("the keys have lost their order of creation");
  }
  const std::string dead_letters = coordination::dead_letter_queue_name(kMovingQueue);
  for (const std::string& task : tasks_) {
    if (!done_tasks_.contains(task) && !view.get(coordination::item_key(kMovingQueue, task)) &&
        !view.get(coordination::item_key(dead_letters, task))) {
      violate(fmt::format("the task {} was acknowledged, and is lost", task));
    }
  }
}

void MoveCheck::violate(std::string text) {
  if (violation_.empty()) violation_ = std::move(text);
}

}  // namespace conclave::sim
