#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "server/memory/memory_budget.h"
#include "server/memory/memory_limit.h"

namespace conclave::server {
namespace {

using api::MemoryPressure;

class MemoryLimitTest : public testing::Test {
 protected:
  ~MemoryLimitTest() override { std::filesystem::remove_all(root_); }
  void write(const std::string& path, const std::string& text) {
    std::filesystem::create_directories(std::filesystem::path(root_ + path).parent_path());
    std::ofstream(root_ + path) << text;
  }
  const std::string root_ = testing::TempDir() + "conclave-memory-" + std::to_string(::getpid());
};

TEST_F(MemoryLimitTest, IsTheLowestOfTheMachineAndTheGroupsAbove) {
  write("/proc/meminfo", "MemTotal:        8 kB\nMemFree: 1 kB\n");
  write("/proc/self/cgroup", "0::/a/b:c\n");
  write("/sys/fs/cgroup/a/b:c/memory.max", "max\n");
  EXPECT_EQ(read_memory_limit(root_), 8192U);
  write("/sys/fs/cgroup/a/memory.max", "5000\n");
  EXPECT_EQ(read_memory_limit(root_), 5000U);
  write("/sys/fs/cgroup/a/b:c/memory.max", "4000\n");
  EXPECT_EQ(read_memory_limit(root_), 4000U);
  write("/sys/fs/cgroup/a/memory.high", "3500\n");
  EXPECT_EQ(read_memory_limit(root_), 3500U);
}

TEST_F(MemoryLimitTest, TheMachineIsKnownWithoutProc) {
  EXPECT_EQ(read_memory_limit(root_), static_cast<uint64_t>(::sysconf(_SC_PHYS_PAGES) * ::sysconf(_SC_PAGESIZE)));
}

TEST_F(MemoryLimitTest, AContainerOfVersion1SeesItsGroupAsTheRoot) {
  write("/proc/self/cgroup", "5:cpu,cpuacct:/other\n4:memory:/docker/1f\n0::/\n");
  write("/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n");
  EXPECT_EQ(read_memory_limit(root_), 3000U);
}

TEST(MemoryBudgetTest, PressureBeginsBeforeTheLimitAndEndsWithRoom) {
  MemoryBudget budget;
  const auto after = [&budget](uint64_t resident, uint64_t store) {
    budget.update({.limit = 1000, .resident = resident, .store = store});
    return budget.pressure();
  };
  EXPECT_EQ(after(799, 640), MemoryPressure::kNone);
  EXPECT_EQ(after(800, 640), MemoryPressure::kShort);
  EXPECT_EQ(after(760, 640), MemoryPressure::kShort);
  EXPECT_EQ(after(900, 640), MemoryPressure::kCritical);
  EXPECT_EQ(after(820, 100), MemoryPressure::kNone) << "the memory of deleted keys is used again";
  EXPECT_EQ(after(820, 560), MemoryPressure::kShort);
  EXPECT_EQ(after(749, 560), MemoryPressure::kNone);
  budget.update({.limit = 0, .resident = 5000, .store = 5000});
  EXPECT_EQ(budget.pressure(), MemoryPressure::kNone);
}

TEST(MemoryBudgetTest, AResponseMayTakeAQuarterOfWhatIsFree) {
  MemoryBudget budget;
  const auto room_mib = [&budget](uint64_t limit, uint64_t resident) {
    budget.update({.limit = limit << 20, .resident = resident << 20});
    return budget.response_room() >> 20;
  };
  EXPECT_EQ(room_mib(1000, 600), 100U);
  EXPECT_EQ(room_mib(1000, 1200), 4U);
  EXPECT_EQ(room_mib(0, 600), UINT64_MAX >> 20);
}

TEST(MemoryBudgetTest, MemoryIsAmpleOnlyFarBelowAKnownLimit) {
  MemoryBudget budget;
  const auto is_ample = [&budget](uint64_t limit, uint64_t resident) {
    budget.update({.limit = limit, .resident = resident});
    return budget.is_ample();
  };
  EXPECT_TRUE(is_ample(1000, 399));
  EXPECT_FALSE(is_ample(1000, 400));
  EXPECT_FALSE(is_ample(0, 1));
}

TEST(MemoryBudgetTest, NoQuotaIsTooLargeToCompare) {
  EXPECT_GT(memory_needed(uint64_t{1} << 63, 0), uint64_t{1} << 60);
  EXPECT_EQ(memory_needed(0, 1), 0U);
  EXPECT_EQ(memory_needed(1, UINT64_MAX), 0U);
}

}  // namespace
}  // namespace conclave::server
