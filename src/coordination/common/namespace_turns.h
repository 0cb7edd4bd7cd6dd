// Lets namespaces, and the queues in each, take turns at the leader's work, so that one team's backlog holds up nobody
// else.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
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

// Keys in the order of some time, in numbered lines that each belong to a namespace. The keys must outlive their
// entries.
template <class Time>
class NamespaceLines {
 public:
  using Line = std::pair<keyspace::NamespaceId, uint64_t>;
  struct Entry {
    keyspace::NamespaceId owner;
    uint64_t line = 0;
    Time time{};
    const std::string* key = nullptr;
    [[nodiscard]] Line place() const { return {owner, line}; }
    friend bool operator<(const Entry& a, const Entry& b) {
      return std::tie(a.owner, a.line, a.time, *a.key) < std::tie(b.owner, b.line, b.time, *b.key);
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
    if (const auto next = std::next(at); is_in_line(next, entry.place())) fronts_.erase({next->time, entry.place()});
    fronts_.emplace(entry.time, entry.place());
  }
  void erase(const Entry& entry) {
    const auto at = entries_.find(entry);
    if (at == entries_.end()) return;
    const bool was_front = is_front(at);
    const auto next = entries_.erase(at);
    if (!was_front) return;
    fronts_.erase({entry.time, entry.place()});
    if (is_in_line(next, entry.place())) fronts_.emplace(next->time, entry.place());
  }
  void discard(Garbage& garbage) {
    garbage.take(entries_);
    fronts_.clear();
  }

  // Returns up to `count_max` entries whose time is_due(). Namespaces take turns entry by entry, and so do the lines of
  // each, beginning after those that were served last. It leaves out the lines of `passed_over`.
  template <class IsDue>
  [[nodiscard]] std::vector<Entry> due_in_turns(IsDue is_due, size_t count_max,
                                                const std::set<Line>& passed_over = {}) const {
    std::map<keyspace::NamespaceId, Turns> owners;
    for (auto at = fronts_.begin(); at != fronts_.end() && is_due(at->first); ++at) {
      if (!passed_over.contains(at->second)) owners[at->second.first].lines.push_back(at->second.second);
    }
    for (auto& [owner, turns] : owners) {
      std::ranges::sort(turns.lines);
      if (const auto last = last_served_lines_.find(owner); last != last_served_lines_.end())
        std::ranges::rotate(turns.lines, std::ranges::upper_bound(turns.lines, last->second));
    }
    std::vector<Entry> due;
    for (auto owner = owners.upper_bound(last_served_); due.size() < count_max && !owners.empty();) {
      if (owner == owners.end()) owner = owners.begin();
      auto& [lines, later, taken] = owner->second;
      const auto at = taken < lines.size() ? front_of({owner->first, lines[taken]}) : later[taken - lines.size()];
      due.push_back(*at);
      if (const auto next = std::next(at); is_in_line(next, at->place()) && is_due(next->time)) later.push_back(next);
      owner = ++taken == lines.size() + later.size() ? owners.erase(owner) : std::next(owner);
    }
    return due;
  }
  void on_served(const Entry& entry) {
    last_served_ = entry.owner;
    last_served_lines_[entry.owner] = entry.line;
  }

  // For work that has a command for each namespace, and only line 0.
  [[nodiscard]] std::vector<keyspace::NamespaceId> owners_due_at(Time time) const {
    std::vector<keyspace::NamespaceId> owners;
    for (auto at = fronts_.begin(); at != fronts_.end() && at->first <= time; ++at) owners.push_back(at->second.first);
    return owners;
  }
  [[nodiscard]] std::vector<Entry> due_in_line(keyspace::NamespaceId owner, Time time, size_t count_max) const {
    std::vector<Entry> due;
    for (auto at = front_of({owner, 0}); due.size() < count_max && is_in_line(at, {owner, 0}) && at->time <= time;
         ++at) {
      due.push_back(*at);
    }
    return due;
  }

 private:
  using Position = typename std::set<Entry>::const_iterator;
  // The order within one namespace: the first entry of each line, and then the later ones.
  struct Turns {
    std::vector<uint64_t> lines;
    std::vector<Position> later;
    size_t taken = 0;
  };

  [[nodiscard]] Position front_of(Line line) const {
    const std::string lowest_key;
    return entries_.lower_bound({.owner = line.first, .line = line.second, .time = Time::min(), .key = &lowest_key});
  }
  [[nodiscard]] bool is_in_line(Position at, Line line) const { return at != entries_.end() && at->place() == line; }
  [[nodiscard]] bool is_front(Position at) const {
    return at == entries_.begin() || std::prev(at)->place() != at->place();
  }

  std::set<Entry> entries_;
  std::set<std::pair<Time, Line>> fronts_;
  keyspace::NamespaceId last_served_;
  std::map<keyspace::NamespaceId, uint64_t> last_served_lines_;
};

}  // namespace conclave::coordination
