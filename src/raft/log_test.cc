#include "raft/log.h"

#include <deque>
#include <string>

#include <gtest/gtest.h>

#include "base/random.h"

namespace conclave::raft {
namespace {

Entry entry_at(LogIndex index) {
  return {.index = index, .term = Term(1), .payload = SharedBytes::copy_of(std::to_string(index.value()))};
}

// Compacted entries leave the log immediately, but their memory is freed over many steps.
TEST(Log, AgreesWithADequeWhileItIsFreedInPieces) {
  Random random(1);
  Log log;
  std::deque<Entry> model;
  for (int round = 0; round < 2000; ++round) {
    switch (random.below(8)) {
      case 0:
        if (!model.empty()) {
          const size_t dropped = 1 + random.below(model.size());
          log.drop_through(log.position_at(model[dropped - 1].index));
          model.erase(model.begin(), model.begin() + static_cast<ptrdiff_t>(dropped));
        }
        break;
      case 1:
        if (!model.empty()) {
          const size_t kept = random.below(model.size());
          log.truncate_from(model[kept].index);
          model.erase(model.begin() + static_cast<ptrdiff_t>(kept), model.end());
        }
        break;
      case 2:
        log.free_dropped_entries();
        break;
      default:
        for (uint64_t count = random.below(700); count > 0; --count) {
          model.push_back(entry_at(log.last_index().next()));
          log.append(model.back());
        }
    }
    ASSERT_EQ(log.last_index() - log.start().index, model.size());
    if (model.empty()) continue;
    ASSERT_EQ(log.first_index(), model.front().index);
    const size_t from = random.below(model.size());
    const size_t count = random.below(model.size() - from + 1);
    const EntrySlices slices = log.slices(model[from].index, count);
    ASSERT_EQ(slices.size(), count);
    for (size_t i = 0; i < count; ++i) ASSERT_EQ(slices[i], model[from + i]);
  }
}

}  // namespace
}  // namespace conclave::raft
