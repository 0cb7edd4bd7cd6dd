#include "server/data/identity.h"

#include <fstream>

#include <gtest/gtest.h>

#include "base/boot_number.h"
#include "env/posix/disk.h"
#include "env/testing/temporary_directory.h"

namespace conclave::server {
namespace {

class IdentityTest : public testing::Test {
 protected:
  IdentityTest() { disk_ = std::move(*env::PosixDisk::open_directory(path_)); }
  static Identity expected(const std::string& name) {
    return {.cluster = ClusterId(7), .node = node_id_of(name), .name = name};
  }
  env::TemporaryDirectory directory_;
  const std::string path_ = directory_.path();
  std::unique_ptr<env::PosixDisk> disk_;
};

TEST(BootTest, FollowsARightClock) {
  constexpr int64_t kNow = 1'800'000'000'000;
  EXPECT_EQ(next_boot(BootNumber(), kNow, 7), BootNumber(kNow));
  EXPECT_EQ(next_boot(BootNumber(kNow), kNow, 7), BootNumber(kNow + 1));
}

TEST(BootTest, DoesNotRepeatIfTheClockIsBehindOrWasNeverSet) {
  constexpr int64_t kNow = 1'800'000'000'000;
  const BootNumber ahead(kNow + 3'600'000);
  EXPECT_GT(next_boot(ahead, kNow, 0), ahead);
  EXPECT_NE(next_boot(ahead, kNow, 7), next_boot(ahead, kNow, 8));
  EXPECT_NE(next_boot(BootNumber(), 5000, 7), next_boot(BootNumber(), 5000, 8));
}

TEST_F(IdentityTest, AnotherServersOrClustersIsRefused) {
  const Identity identity = expected("n1");
  EXPECT_TRUE(check_identity(identity, "n1", std::nullopt));
  EXPECT_TRUE(check_identity(identity, "n1", ClusterId(7)));
  EXPECT_EQ(check_identity(identity, "n2", std::nullopt).error().code, ErrorCode::kForeign);
  EXPECT_EQ(check_identity(identity, "n1", ClusterId(8)).error().code, ErrorCode::kForeign);
}

TEST_F(IdentityTest, TheMarkOfRemovalIsKeptButBlocksNoStart) {
  Identity identity = expected("n1");
  identity.removed = true;
  ASSERT_TRUE(write_identity(*disk_, identity));
  const Identity found = read_identity(*disk_).value();
  EXPECT_TRUE(found.removed);
  EXPECT_TRUE(check_identity(found, "n1", std::nullopt));
}

TEST_F(IdentityTest, ADivergedServerCannotRestart) {
  Identity identity = expected("n1");
  identity.diverged_at = LogIndex(4096);
  ASSERT_TRUE(write_identity(*disk_, identity));
  const Identity found = read_identity(*disk_).value();
  EXPECT_EQ(found.diverged_at, LogIndex(4096));
  const auto refused = check_identity(found, "n1", std::nullopt);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, ErrorCode::kUnreadable);
  EXPECT_NE(refused.error().message.find("differed from that of a majority after entry 4096"), std::string::npos);
}

TEST_F(IdentityTest, EveryDamagedByteIsSeen) {
  ASSERT_TRUE(write_identity(*disk_, expected("n1")));
  std::ifstream in(path_ + "/identity", std::ios::binary);
  const std::string whole{std::istreambuf_iterator<char>(in), {}};
  ASSERT_GT(whole.size(), 60U);
  for (size_t at = 0; at < whole.size(); ++at) {
    std::string damaged = whole;
    damaged[at] = static_cast<char>(damaged[at] ^ 1);
    std::ofstream(path_ + "/identity", std::ios::binary | std::ios::trunc) << damaged;
    EXPECT_EQ(read_identity(*disk_).error().code, ErrorCode::kMalformed) << at;
  }
}

TEST_F(IdentityTest, ANewerVersionIsRejectedAndKept) {
  const std::string later = "conclave identity 3\nsomething else\n";
  std::ofstream(path_ + "/identity", std::ios::binary) << later;
  const auto refused = read_identity(*disk_);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, ErrorCode::kVersion);
  EXPECT_EQ(refused.error().message, "the file identity is of version 3: a later build wrote it");
  std::ifstream in(path_ + "/identity", std::ios::binary);
  EXPECT_EQ(std::string(std::istreambuf_iterator<char>(in), {}), later);
}

TEST(JoinTest, IsParsedAndSorted) {
  const auto servers = parse_join("n2=127.0.0.1:2,n1=localhost:1").value();
  ASSERT_EQ(servers.size(), 2U);
  EXPECT_EQ(servers[0], (JoinEntry{.name = "n1", .host = "localhost", .port = 1}));
  EXPECT_EQ(cluster_id_of(servers), cluster_id_of(parse_join("n1=localhost:1,n2=127.0.0.1:2").value()));
  EXPECT_NE(cluster_id_of(servers), cluster_id_of(parse_join("n1=localhost:1,n2=127.0.0.1:3").value()));
  for (const char* bad :
       {"n1", "n1=", "=h:1", "n1=h", "n1=h:0", "n1=h:65536", "n1=h:x", "n1=h:1,n1=h:2", "n1=h:1,n2=h:1", "n1=:1",
        "n1=http://h:1", "n 1=h:1", "n1=h:1;n2=h:2", " ,", ",", "n1=h:1,n2"}) {
    EXPECT_EQ(parse_join(bad).error().code, ErrorCode::kInvalidArgument) << bad;
  }
}

TEST(JoinTest, IsTakenAsPeopleTypeIt) {
  const auto servers = parse_join(" n1=h:1, n2 = [::1]:2,\n,n3=::1:3, ").value();
  ASSERT_EQ(servers.size(), 3U);
  EXPECT_EQ(servers[0], (JoinEntry{.name = "n1", .host = "h", .port = 1}));
  EXPECT_EQ(servers[1], (JoinEntry{.name = "n2", .host = "::1", .port = 2}));
  EXPECT_EQ(servers[2].address().text(), "[::1]:3");
  EXPECT_EQ(cluster_id_of(servers), cluster_id_of(parse_join("n1=h:1,n2=[::1]:2,n3=[::1]:3").value()));
  EXPECT_TRUE(parse_join("")->empty());
}

}  // namespace
}  // namespace conclave::server
