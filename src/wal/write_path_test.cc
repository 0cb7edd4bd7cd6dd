#include "wal/write_path.h"

#include <chrono>
#include <functional>
#include <memory>
#include <string>

#include <gtest/gtest.h>

#include "env/posix/disk.h"
#include "env/testing/forwarding_disk.h"
#include "env/testing/temporary_directory.h"
#include "wal/segment_maker.h"

namespace conclave::wal {
namespace {

using namespace std::chrono_literals;

// A device that stores nothing. It counts the cached bytes, and its writes advance its own clock.
struct Device final : env::Clock {
  std::function<Duration(bool is_direct, int number)> write_time;
  Instant time;
  int writes = 0;
  uint64_t cached_bytes = 0;
  uint64_t flushed_until = 0;

  Instant now() override { return time; }
  int64_t wall_milliseconds() override { return 0; }
};

class DeviceFile final : public env::File {
 public:
  DeviceFile(Device& device, bool is_direct) : device_(device), is_direct_(is_direct) {}

  Status write(uint64_t /*offset*/, ByteView bytes) override {
    device_.cached_bytes += bytes.size();
    return {};
  }
  Status write_durable(uint64_t /*offset*/, ByteView /*bytes*/) override {
    device_.time += device_.write_time(is_direct_, device_.writes++);
    return {};
  }
  Status write_back(uint64_t offset, uint64_t bytes) override {
    device_.flushed_until = offset + bytes;
    return {};
  }
  // Like the kernel, this keeps dirty pages.
  void drop_cache(uint64_t offset, uint64_t bytes) override {
    if (offset + bytes <= device_.flushed_until) device_.cached_bytes -= bytes;
  }
  Status read(uint64_t /*offset*/, std::span<char> /*into*/) override { return {}; }
  Status sync() override { return {}; }
  Result<uint64_t> size() override { return 0; }
  Status resize(uint64_t /*bytes*/) override { return {}; }

 private:
  Device& device_;
  bool is_direct_;
};

class DeviceDisk final : public env::ForwardingDisk {
 public:
  DeviceDisk(env::Disk& names, Device& device) : ForwardingDisk(names), device_(device) {}

  Result<std::unique_ptr<env::File>> open(std::string_view path, env::OpenOptions options) override {
    auto opened = ForwardingDisk::open(path, {.mode = options.mode});
    if (!opened) return opened;
    return std::make_unique<DeviceFile>(device_, options.direct);
  }

 private:
  Device& device_;
};

class WritePathTest : public testing::Test {
 protected:
  void SetUp() override { ASSERT_TRUE(disk_.create_directory("wal")); }

  WritePath probe() {
    WritePath path = WritePath::kProbe;
    std::string explanation;
    EXPECT_TRUE(choose_write_path(disk_, &device_, path, explanation));
    return path;
  }

  env::TemporaryDirectory directory_;
  std::unique_ptr<env::PosixDisk> names_ = env::PosixDisk::open_directory(directory_.path()).value();
  Device device_;
  DeviceDisk disk_{*names_, device_};
};

TEST_F(WritePathTest, DirectWritesWinANearTie) {
  device_.write_time = [](bool is_direct, int) { return is_direct ? 220us : 200us; };
  EXPECT_EQ(probe(), WritePath::kDirect);
}

TEST_F(WritePathTest, BufferedWritesWinIfTheyAreMuchFaster) {
  device_.write_time = [](bool is_direct, int) { return is_direct ? 400us : 200us; };
  EXPECT_EQ(probe(), WritePath::kBuffered);
}

TEST_F(WritePathTest, ADiskThatBecomesBusyDoesNotDecide) {
  device_.write_time = [](bool, int number) { return number <= 16 ? 200us : 2000us; };
  EXPECT_EQ(probe(), WritePath::kDirect);
}

TEST_F(WritePathTest, TheZerosOfANewSegmentDoNotStayInThePageCache) {
  SegmentMaker maker(disk_, 8 * kWriteBackBytes);
  for (bool is_done = false; !is_done;) {
    is_done = maker.step(1).value();
    EXPECT_EQ(device_.cached_bytes, 0U);
  }
  EXPECT_EQ(device_.flushed_until, 8 * kWriteBackBytes);
}

}  // namespace
}  // namespace conclave::wal
