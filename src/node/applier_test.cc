#include <algorithm>

#include <gtest/gtest.h>

#include "node/testing/group.h"

namespace conclave::node {
namespace {

TEST(ApplierTest, ATurnIsLimitedByTheKeysThatItsEntriesChange) {
  ReplicaOptions options;
  options.entries_per_turn = 20;
  testing::Group group(1, options);
  group.elect();
  for (int64_t lease = 1; lease <= 10; ++lease) {
    group.grant(1, lease, 60'000);
    for (int64_t key = 0; key < 10; ++key) group.put(1, std::to_string(10 * lease + key), lease);
  }
  group.settle();
  for (char lease = 1; lease <= 10; ++lease) {
    constexpr char kIdField = 0x08;
    group.write(1, {.kind = keyspace::CommandKind::kLeaseRevoke}, {kIdField, lease});
  }
  testing::Group::Member& member = group.member(1);
  int64_t most_in_a_turn = 0;
  for (int turn = 0; turn < 10; ++turn) {
    const int64_t before = member.keyspace().revision().value();
    group.turn(member);
    most_in_a_turn = std::max(most_in_a_turn, member.keyspace().revision().value() - before);
    group.finish_writes(member);
  }
  EXPECT_EQ(most_in_a_turn, 4) << "a turn applies two entries before its requests, and two after them";
  EXPECT_FALSE(member.keyspace().lease(LeaseId(10)).has_value());
}

}  // namespace
}  // namespace conclave::node
