#include "server/formation/admission.h"

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

TEST(Admission, AWatermarkBehindTheNewestConfigurationCountsOnlyWhereRemovalsAreRecorded) {
  const Position configured_at{.term = Term(3), .index = LogIndex(100)};
  const auto at = [](uint64_t index) {
    return DurableWatermark{.term = Term(3), .last = {.term = Term(3), .index = LogIndex(index)}};
  };
  EXPECT_TRUE(was_added_meanwhile(at(100), configured_at, std::nullopt));
  EXPECT_FALSE(was_added_meanwhile(at(99), configured_at, std::nullopt));
  EXPECT_TRUE(was_added_meanwhile(at(99), configured_at, LogIndex(50)));
  // This caller may have been removed before the records began.
  EXPECT_FALSE(was_added_meanwhile(at(49), configured_at, LogIndex(50)));
}

}  // namespace
}  // namespace conclave::server
