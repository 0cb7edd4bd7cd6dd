#include "tests/consensus/wal/model.h"

#include <algorithm>
#include <array>

#include <fmt/format.h>

namespace conclave::wal {

void Model::append(GroupId group, const Entry& entry) {
  ModelGroup& model = groups[group.value()];
  model.entries.erase(model.entries.lower_bound(entry.index.value()), model.entries.end());
  model.entries[entry.index.value()] = entry;
  model.last = {.term = entry.term, .index = entry.index};
}

void Model::truncate(GroupId group, LogIndex from) {
  ModelGroup& model = groups[group.value()];
  if (from > model.last.index) return;
  model.entries.erase(model.entries.lower_bound(from.value()), model.entries.end());
  model.last.index = from.prev();
  const auto at = model.entries.find(model.last.index.value());
  if (at != model.entries.end()) {
    model.last.term = at->second.term;
  } else {
    model.last.term = model.metadata.last.index == model.last.index ? model.metadata.last.term : Term();
  }
}

void Model::install(GroupId group, const SnapshotMetadata& metadata) {
  ModelGroup& model = groups[group.value()];
  model.entries.clear();
  model.metadata = metadata;
  model.last = metadata.last;
  model.released_through = metadata.last.index;
  model.commit = std::max(model.commit, metadata.last.index);
}

void Model::release(GroupId group, LogIndex through) {
  ModelGroup& model = groups[group.value()];
  model.released_through = std::max(model.released_through, through);
  model.entries.erase(model.entries.begin(), model.entries.upper_bound(through.value()));
}

void Model::commit(GroupId group, LogIndex index, const std::vector<DurableWatermark>& durable_watermarks) {
  ModelGroup& model = groups[group.value()];
  model.commit = std::max(model.commit, index);
  if (!durable_watermarks.empty()) model.durable_watermarks = durable_watermarks;
}

Model as_model(const Recovery& recovery) {
  Model model;
  for (const RecoveredState& recovered : recovery.groups) {
    ModelGroup& group = model.groups[recovered.group.value()];
    for (const Entry& entry : recovered.entries) group.entries[entry.index.value()] = entry;
    group.vote = recovered.vote;
    group.metadata = recovered.snapshot;
    group.last = recovered.last;
    group.commit = recovered.commit;
    group.durable_watermarks = recovered.durable_watermarks;
  }
  return model;
}

std::string difference(const Model& expected, const Model& found) {
  for (const auto& [id, group] : expected.groups) {
    const auto at = found.groups.find(id);
    // A group without any writes need not be recovered.
    if (at == found.groups.end() && group == ModelGroup{}) continue;
    if (at == found.groups.end()) return fmt::format("group {} is missing", id);
    const ModelGroup& other = at->second;
    if (group.vote != other.vote) return fmt::format("group {}: vote differs", id);
    if (group.metadata != other.metadata) return fmt::format("group {}: mark differs", id);
    if (group.last != other.last) {
      return fmt::format("group {}: last is {}/{}, should be {}/{}", id, other.last.term, other.last.index,
                         group.last.term, group.last.index);
    }
    if (group.commit != other.commit)
      return fmt::format("group {}: commit is {}, should be {}", id, other.commit, group.commit);
    if (group.durable_watermarks != other.durable_watermarks) return fmt::format("group {}: floors differ", id);
    for (const auto& [index, entry] : group.entries) {
      const auto entry_at = other.entries.find(index);
      if (entry_at == other.entries.end()) return fmt::format("group {}: entry {} is missing", id, index);
      if (!(entry_at->second == entry)) return fmt::format("group {}: entry {} differs", id, index);
    }
    if (group.entries.size() != other.entries.size()) return fmt::format("group {}: too many entries", id);
  }
  for (const auto& [id, group] : found.groups) {
    if (!expected.groups.contains(id)) return fmt::format("group {} should not be there", id);
  }
  return {};
}

SharedBytes History::payload() {
  // Vary the size so that records span one, two or many sectors.
  const size_t size = random_.below(random_.chance(1, 6) ? options_.payload_max + 1 : options_.payload_max / 4 + 1);
  std::string bytes(size, '\0');
  for (char& byte : bytes) byte = static_cast<char>(random_.below(256));
  return SharedBytes::copy_of(bytes);
}

void History::operation(GroupId group, Batch& batch, Model& model) {
  ModelGroup& state = model.groups[group.value()];
  const auto term_now = std::max(state.last.term, state.vote.term);
  const auto entry_at = [&](LogIndex index, Term term) {
    Entry entry{.index = index, .term = term, .type = EntryType::kCommand, .payload = payload()};
    if (random_.chance(1, 8)) entry.type = EntryType::kNoop;
    if (random_.chance(1, 8)) {
      entry.type = EntryType::kConfiguration;
      const std::array ids = {NodeId(1), NodeId(2), NodeId(3 + random_.below(5))};
      std::string membership;
      Membership::of_voters(ids).encode(membership);
      entry.payload = SharedBytes::copy_of(membership);
    }
    return entry;
  };
  const auto append = [&](LogIndex index, Term term) {
    const Entry entry = entry_at(index, term);
    batch.append(group, entry);
    model.append(group, entry);
  };
  const Term term = term_now.value() == 0 ? Term(1) : term_now;
  static constexpr std::array<uint32_t, 9> kWeights = {40, 8, 8, 8, 6, 3, 6, 6, 10};
  switch (random_.weighted(kWeights)) {
    case 0:
      for (uint64_t i = random_.between(1, 3); i > 0; --i) append(state.last.index.next(), term);
      return;
    case 1: {
      const Vote vote{.term = term.next(),
                      .candidate = NodeId(random_.below(4)),
                      .incarnation = Incarnation(1),
                      .has_promised_not_to_vote = random_.coin()};
      batch.vote(group, vote);
      model.vote(group, vote);
      return;
    }
    case 2: {
      // Simulate a new leader overwriting uncommitted entries.
      if (state.last.index <= state.commit || state.last.index <= state.released_through)
        return append(state.last.index.next(), term);
      const uint64_t from =
          random_.between(std::max(state.commit, state.released_through).value() + 1, state.last.index.value());
      return append(LogIndex(from), term.next());
    }
    case 3: {
      if (state.last.index <= state.commit || state.last.index <= state.released_through.next()) return;
      const LogIndex from(
          random_.between(std::max(state.commit, state.released_through).value() + 1, state.last.index.value()));
      if (from.prev() <= state.released_through) return;
      batch.truncate(group, from);
      model.truncate(group, from);
      // Start a new term, because one term never has two different entries at the same index.
      const Vote vote{.term = term.next(), .incarnation = Incarnation(1)};
      batch.vote(group, vote);
      model.vote(group, vote);
      return;
    }
    case 4: {
      if (state.commit.value() == 0 || !state.entries.contains(state.commit.value())) return;
      const std::array ids = {NodeId(1), NodeId(2), NodeId(3)};
      const SnapshotMetadata metadata{.last = {.term = state.entries[state.commit.value()].term, .index = state.commit},
                                      .membership = Membership::of_voters(ids)};
      batch.snapshot(group, metadata);
      model.snapshot(group, metadata);
      return;
    }
    case 5: {
      const std::array ids = {NodeId(1), NodeId(2), NodeId(4)};
      const SnapshotMetadata metadata{.last = {.term = term, .index = state.last.index + random_.between(1, 5)},
                                      .membership = Membership::of_voters(ids)};
      batch.install(group, metadata);
      model.install(group, metadata);
      return;
    }
    case 6: {
      if (state.metadata.last.index <= state.released_through.next()) return;
      const LogIndex through(
          random_.between(state.released_through.value() + 1, state.metadata.last.index.value() - 1));
      batch.release(group, through);
      model.release(group, through);
      return;
    }
    case 7: {
      // Repair an entry with its own content, which leaves the model unchanged.
      if (state.entries.empty()) return;
      auto filled = state.entries.begin();
      std::advance(filled, random_.below(state.entries.size()));
      batch.fill(group, filled->second);
      return;
    }
    default: {
      if (state.last.index.value() == 0) return;
      const LogIndex index(random_.between(std::min(state.commit, state.last.index).value(), state.last.index.value()));
      std::vector<DurableWatermark> durable_watermarks;
      if (random_.coin()) {
        durable_watermarks.push_back(
            {.node = NodeId(2), .incarnation = Incarnation(1), .term = term, .last = {.term = term, .index = index}});
      }
      batch.commit(group, index, durable_watermarks);
      model.commit(group, index, durable_watermarks);
      return;
    }
  }
}

void History::next(Batch& batch, Model& model) {
  batch.clear();
  while (batch.empty()) {
    for (uint64_t i = random_.between(1, options_.operations_max); i > 0; --i) {
      operation(GroupId(random_.between(1, options_.groups)), batch, model);
    }
  }
}

}  // namespace conclave::wal
