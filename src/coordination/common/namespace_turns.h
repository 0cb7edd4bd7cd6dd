// Lets namespaces take turns at the leader's work, so that one team's backlog holds up nobody else.
#pragma once

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "coordination/common/garbage.h"
#include "keyspace/tables/namespaces.h"

namespace conclave::coordination {

// For work that is kept in the order of names: returns the name at which the turn after that of `name` begins. The
// names of "default" lie between those of the others, so each has a turn of its own.
[[nodiscard]] inline std::string name_of_next_turn(const keyspace::Namespaces& namespaces, ByteView name) {
  const keyspace::Namespace* const space = namespaces.of_name(name);
  if (space != nullptr && name.starts_with(space->prefix)) return keyspace::main_range_of(*space).end;
  return std::string(name) + '\0';
}

// Keys in the order of some time, in one line for each namespace. The keys must outlive their entries.
template <class Time>
class NamespaceLines {
 public:
  struct Entry {
    keyspace::NamespaceId owner;
    Time time{};
    const std::string* key = nullptr;
    friend bool operator<(const Entry& a, const Entry& b) {
      return std::tie(a.owner, a.time, *a.key) < std::tie(b.owner, b.time, *b.key);
    }
  };

  [[nodiscard]] bool empty() const { return entries_.empty(); }
  [[nodiscard]] size_t size() const { return entries_.size(); }
  [[nodiscard]] bool contains(const Entry& entry) const { return entries_.contains(entry); }
  // There must be an entry.
  [[nodiscard]] Time earliest() const { return fronts_.begin()->first; }

  void insert(const Entry& entry) {
    const auto at = entries_.insert(entry).first;
    if (!is_front(at)) return;
    if (const auto next = std::next(at); is_in_line(next, entry.owner)) fronts_.erase({next->time, entry.owner});
    fronts_.emplace(entry.time, entry.owner);
  }
  void erase(const Entry& entry) {
    const auto at = entries_.find(entry);
    if (at == entries_.end()) return;
    const bool was_front = is_front(at);
    const auto next = entries_.erase(at);
    if (!was_front) return;
    fronts_.erase({entry.time, entry.owner});
    if (is_in_line(next, entry.owner)) fronts_.emplace(next->time, entry.owner);
  }
  void discard(Garbage& garbage) {
    garbage.take(entries_);
    fronts_.clear();
  }

  // Returns up to `count_max` entries whose time is_due(): the first of each line, then the second of each, and so on.
  // It begins with the line after the one that was served last, and leaves out those of `passed_over`.
  template <class IsDue>
  [[nodiscard]] std::vector<Entry> due_in_turns(IsDue is_due, size_t count_max,
                                                const std::set<keyspace::NamespaceId>& passed_over = {}) const {
    std::vector<keyspace::NamespaceId> owners;
    for (auto at = fronts_.begin(); at != fronts_.end() && is_due(at->first); ++at) {
      if (!passed_over.contains(at->second)) owners.push_back(at->second);
    }
    std::ranges::sort(owners);
    std::ranges::rotate(owners, std::ranges::upper_bound(owners, last_served_));
    owners.resize(std::min(owners.size(), count_max));
    const std::string lowest_key;
    std::vector<Position> turns;
    turns.reserve(count_max);
    for (const keyspace::NamespaceId owner : owners)
      turns.push_back(entries_.lower_bound({.owner = owner, .time = Time::min(), .key = &lowest_key}));
    std::vector<Entry> due;
    for (size_t i = 0; i < turns.size(); ++i) {
      due.push_back(*turns[i]);
      const auto next = std::next(turns[i]);
      if (turns.size() < count_max && is_in_line(next, due.back().owner) && is_due(next->time)) turns.push_back(next);
    }
    return due;
  }
  void on_served(const Entry& entry) { last_served_ = entry.owner; }

  // For work that has a command for each namespace.
  [[nodiscard]] std::vector<keyspace::NamespaceId> owners_due_at(Time time) const {
    std::vector<keyspace::NamespaceId> owners;
    for (auto at = fronts_.begin(); at != fronts_.end() && at->first <= time; ++at) owners.push_back(at->second);
    return owners;
  }
  [[nodiscard]] std::vector<Entry> due_in_line(keyspace::NamespaceId owner, Time time, size_t count_max) const {
    const std::string lowest_key;
    std::vector<Entry> due;
    for (auto at = entries_.lower_bound({.owner = owner, .time = Time::min(), .key = &lowest_key});
         due.size() < count_max && is_in_line(at, owner) && at->time <= time; ++at) {
      due.push_back(*at);
    }
    return due;
  }

 private:
  using Position = typename std::set<Entry>::const_iterator;

  [[nodiscard]] bool is_in_line(Position at, keyspace::NamespaceId owner) const {
    return at != entries_.end() && at->owner == owner;
  }
  [[nodiscard]] bool is_front(Position at) const { return at == entries_.begin() || std::prev(at)->owner != at->owner; }

  std::set<Entry> entries_;
  std::set<std::pair<Time, keyspace::NamespaceId>> fronts_;
  keyspace::NamespaceId last_served_;
};

}  // namespace conclave::coordination
