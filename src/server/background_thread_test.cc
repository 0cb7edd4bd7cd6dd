#include "server/background_thread.h"

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <algorithm>
#include <future>
#include <vector>

#include "net/testing/loop_test_base.h"

namespace conclave::server {
namespace {

class BackgroundThreadTest : public net::LoopTest {};

TEST_F(BackgroundThreadTest, WorksOffTheLoopAndFinishesOnItInOrder) {
  const std::thread::id own = std::this_thread::get_id();
  const int niceness = ::getpriority(PRIO_PROCESS, 0);
  const auto work = [&] {
    EXPECT_NE(std::this_thread::get_id(), own);
    EXPECT_GE(::getpriority(PRIO_PROCESS, 0), std::min(niceness + 1, 19));
  };
  std::vector<int> finished;
  BackgroundThread background(loop);
  background.run(work, [&] {
    EXPECT_EQ(std::this_thread::get_id(), own);
    finished.push_back(1);
    background.run(work, [&] { finished.push_back(3); });
  });
  background.run(work, [&] { finished.push_back(2); });
  ASSERT_TRUE(run_until([&] { return finished.size() == 3; }));
  EXPECT_EQ(finished, (std::vector{1, 2, 3}));
  EXPECT_EQ(::getpriority(PRIO_PROCESS, 0), niceness);
}

TEST_F(BackgroundThreadTest, FinishesNothingAfterItIsDestroyed) {
  std::promise<void> begun;
  const std::future<void> has_begun = begun.get_future();
  {
    BackgroundThread background(loop);
    background.run([&] { begun.set_value(); }, [] { ADD_FAILURE(); });
    has_begun.wait();
  }
  bool passed = false;
  loop.post([&] { passed = true; });
  EXPECT_TRUE(run_until([&] { return passed; }));
}

}  // namespace
}  // namespace conclave::server
