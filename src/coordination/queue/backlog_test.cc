#include "coordination/queue/backlog.h"

#include <gtest/gtest.h>

namespace conclave::coordination {
namespace {

// A server that catches up reads a task's present state before it handles the deletion of an earlier task of that name.
TEST(BacklogTest, RemovingADeletedTaskKeepsAPostponedOneOfTheSameName) {
  for (const uint32_t running_per_key_max : {0U, 1U, 2U}) {
    SCOPED_TRACE(running_per_key_max);
    Backlog backlog(running_per_key_max);
    const Backlog::Task deleted{.created = Revision(5), .name = "poll"};
    const Backlog::Task present{.created = Revision(10), .name = "poll"};
    backlog.add(deleted, Backlog::Kind::kFresh, 0);
    backlog.add(present, Backlog::Kind::kFresh, 0, Revision(12));

    backlog.remove(deleted.created, deleted.name);
    backlog.add(present, Backlog::Kind::kFresh, 0, Revision(12));
    EXPECT_EQ(backlog.size(), 1U);

    backlog.remove(present.created, present.name);
    EXPECT_TRUE(backlog.empty());
  }
}

}  // namespace
}  // namespace conclave::coordination
