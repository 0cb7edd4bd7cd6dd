#include "sim/coordination/checks/leader_check.h"

#include <fmt/format.h>

#include <algorithm>

namespace conclave::sim {

void LeaderCheck::note_reported_gone(int64_t session) {
  std::erase_if(positions_, [&](const auto& place) { return place.first.first == session; });
}

void LeaderCheck::note_session_id_changed(int64_t session, int64_t renamed) {
  std::map<std::pair<int64_t, std::string>, ObserverPosition> places;
  for (const auto& [observer, place] : positions_) {
    const auto& [id, name] = observer;
    places[{id == session ? renamed : id, name}] = place;
  }
  positions_ = std::move(places);
}

void LeaderCheck::note_leader_seen(int64_t session, const client::LeaderSeen& seen) {
  const auto found = positions_.find({session, seen.name});
  const std::string who = fmt::format("session {:x} was shown that {}", session, seen.name);
  const std::string what = seen.token == 0 ? fmt::format("{} has no leader at revision {}", who, seen.revision)
                                           : fmt::format("{} is led with token {} and '{}' of revision {}", who,
                                                         seen.token, seen.value, seen.revision);
  if (found == positions_.end()) {
    check_.report_violation(what + ", and does not observe it");
    return;
  }
  ObserverPosition& place = found->second;
  const std::vector<ClaimHistory::Owner>& owners = claims_.owners(seen.name);
  size_t owner_index = kNoPosition;
  if (seen.token == 0) {
    // A vacancy may be reported with any revision during which it lasted.
    const auto after = std::ranges::upper_bound(owners, seen.revision, {}, &ClaimHistory::Owner::since_revision);
    const auto vacancy = std::prev(after);
    if (vacancy->token == 0) owner_index = static_cast<size_t>(vacancy - owners.begin());
    ++seen_vacancy_count_;
  } else {
    const auto owner = std::ranges::find_if(owners, [&](const ClaimHistory::Owner& one) {
      return one.token == seen.token && one.mod_revision == seen.revision && one.value == seen.value;
    });
    if (owner != owners.end()) owner_index = static_cast<size_t>(owner - owners.begin());
    ++seen_leader_count_;
  }
  if (owner_index == kNoPosition) {
    check_.report_violation(what + ", which was never true");
    return;
  }
  if (seen.skipped) ++skip_count_;
  const bool goes_back = place.owner_index != kNoPosition &&
                         (owner_index < place.owner_index || (owner_index == place.owner_index && !seen.skipped));
  if (goes_back) {
    check_.report_violation(fmt::format("{}, which is older than its previous notification", what));
  } else if (place.owner_index != kNoPosition && owner_index > place.owner_index + 1 && !seen.skipped) {
    check_.report_violation(
        fmt::format("{}, and {} earlier changes were skipped", what, owner_index - place.owner_index - 1));
  }
  place.owner_index = owner_index;
}

std::string LeaderCheck::describe_lagging_observer() const {
  for (const auto& [observer, place] : positions_) {
    const auto& [session, name] = observer;
    if (place.owner_index == claims_.owners(name).size() - 1) continue;
    return fmt::format("session {:x} has not seen the current leader of {}", session, name);
  }
  return {};
}

}  // namespace conclave::sim
