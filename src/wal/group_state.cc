#include "wal/group_state.h"

#include <algorithm>

#include "base/assert.h"

namespace conclave::wal {

void GroupState::truncate(LogIndex from) {
  if (from > last.index) return;
  while (!terms.empty() && terms.back().first >= from) terms.pop_back();
  last.index = from.prev();
  last.term = term_at(last.index);
}

void GroupState::extend(LogIndex first, uint64_t count, Term term) {
  if (count == 0) return;
  truncate(first);
  if (terms.empty() || terms.back().term != term) terms.push_back({.first = first, .term = term});
  last = {.term = term, .index = first + (count - 1)};
}

Term GroupState::term_at(LogIndex index) const {
  if (index == snapshot_last.index) return snapshot_last.term;
  if (index > last.index) return {};
  const auto after = std::ranges::upper_bound(terms, index, {}, &TermStart::first);
  return after == terms.begin() ? Term() : std::prev(after)->term;
}

bool GroupState::includes_position(const Position& snapshot) const {
  if (snapshot.index > last.index) return false;
  return snapshot.index <= std::max(snapshot_last.index, commit) || term_at(snapshot.index) == snapshot.term;
}

void GroupState::mark_uncertain(StateCertainty why) {
  // Keep the more severe reason. A lost vote is worse than a lost log position.
  if (certainty == StateCertainty::kCertain) uncertain_incarnation = vote.incarnation;
  if (certainty == StateCertainty::kCertain || why > certainty) certainty = why;
}

void GroupState::forget_old_terms() {
  size_t unneeded = 0;
  while (unneeded + 1 < terms.size() && terms[unneeded + 1].first <= released_through) ++unneeded;
  terms.erase(terms.begin(), terms.begin() + static_cast<ptrdiff_t>(unneeded));
}

void GroupState::apply(const Change& change) {
  switch (change.kind) {
    case ChangeKind::kEntries:
      extend(change.index, change.count, change.term);
      return;
    case ChangeKind::kTruncate:
      truncate(change.index);
      return;
    case ChangeKind::kVote:
      vote = {.term = change.term,
              .candidate = change.candidate,
              .incarnation = change.incarnation,
              .has_promised_not_to_vote = change.has_promised_not_to_vote};
      if (certainty != StateCertainty::kCertain && vote.incarnation > uncertain_incarnation) {
        certainty = StateCertainty::kCertain;
        uncertain_incarnation = Incarnation();
      }
      return;
    case ChangeKind::kSnapshot:
      snapshot_last = {.term = change.term, .index = change.index};
      membership.assign(change.bytes);
      return;
    case ChangeKind::kInstall:
      snapshot_last = {.term = change.term, .index = change.index};
      membership.assign(change.bytes);
      terms.assign(1, {.first = change.index, .term = change.term});
      last = snapshot_last;
      released_through = change.index;
      commit = std::max(commit, change.index);
      return;
    case ChangeKind::kRelease:
      released_through = std::max(released_through, change.index);
      forget_old_terms();
      return;
    case ChangeKind::kCommit:
      commit = std::max(commit, change.index);
      if (!change.bytes.empty()) durable_watermarks.assign(change.bytes);
      return;
    case ChangeKind::kFill:
    case ChangeKind::kConfiguration:
      return;
  }
}

}  // namespace conclave::wal
