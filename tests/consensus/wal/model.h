// A simple reference model of the log's contents for the crash and damage tests. It shares no logic with src/wal.
#pragma once

#include <map>
#include <string>

#include "base/entry.h"
#include "base/random.h"
#include "wal/batch.h"
#include "wal/log.h"

namespace conclave::wal {

struct ModelGroup {
  std::map<uint64_t, Entry> entries;  // keyed by log index
  Vote vote;
  SnapshotMetadata metadata;
  LogIndex released_through;
  Position last;
  LogIndex commit;
  std::vector<DurableWatermark> durable_watermarks;
  friend bool operator==(const ModelGroup&, const ModelGroup&) = default;
};

struct Model {
  std::map<uint64_t, ModelGroup> groups;

  void append(GroupId group, const Entry& entry);
  void truncate(GroupId group, LogIndex from);
  void vote(GroupId group, const Vote& vote) { groups[group.value()].vote = vote; }
  void snapshot(GroupId group, const SnapshotMetadata& metadata) { groups[group.value()].metadata = metadata; }
  void install(GroupId group, const SnapshotMetadata& metadata);
  void release(GroupId group, LogIndex through);
  void commit(GroupId group, LogIndex index, const std::vector<DurableWatermark>& durable_watermarks);
  friend bool operator==(const Model&, const Model&) = default;
};

// Converts the result of recovery to a model. Holes become entries of type kHole.
[[nodiscard]] Model as_model(const Recovery& recovery);

// Describes the first difference, or returns an empty string.
[[nodiscard]] std::string difference(const Model& expected, const Model& found);

struct HistoryOptions {
  uint64_t groups = 2;
  size_t payload_max = 200;
  uint64_t operations_max = 4;  // per batch
};

// Generates random batches like those that Raft would write.
class History {
 public:
  History(uint64_t seed, HistoryOptions options) : random_(seed), options_(options) {}
  // Generates one batch and applies it to the model.
  void next(Batch& batch, Model& model);

 private:
  void operation(GroupId group, Batch& batch, Model& model);
  SharedBytes payload();
  Random random_;
  HistoryOptions options_;
};

}  // namespace conclave::wal
