// Tests that the record of a moved claim lasts exactly as long as its key. src/api/native/names_test.cc has the locks.
#include <cstdint>
#include <string>

#include <gtest/gtest.h>

#include "keyspace/interface.h"
#include "keyspace/snapshot.h"
#include "keyspace/tables/feature_record.h"
#include "keyspace/testing/test_commands.h"

namespace conclave::keyspace {
namespace {

void raise_to_level_10(Driver& driver) {
  InternalCommand command;
  command.operations.push_back(
      {.kind = InternalOperation::Kind::kRecordPut, .key = kFeatureLevelRecordKey, .value = "\x0a"});
  std::string body;
  encode(command, body);
  driver.apply({.kind = CommandKind::kInternal}, body);
}

TEST(MovedClaims, OnlyAKeyThatMayHaveLedBeforeTheUpgradeKeepsItsPlaceWithoutARecord) {
  Driver driver;
  for (const int64_t lease : {7, 8}) {
    driver.grant(lease, 10'000);
    for (const char* key : {"a/7", "a/17", "b/config"}) driver.put(key, "", lease);
  }
  driver.put("c/17", "old data");
  raise_to_level_10(driver);
  driver.put("a/7", "proclaimed", 8);
  EXPECT_NE(driver.keyspace.system_record("moved-claims-since"), nullptr);
  for (const int64_t lease : {7, 8}) driver.put("c/17", "", lease);
  for (const std::string key : {"a/7", "a/17", "b/config", "c/17"}) {
    driver.put(key, "edited");
    EXPECT_EQ(driver.keyspace.store().live_version(key)->is_in_line(), key == "a/7") << key;
  }
}

class MovedClaimTest : public ::testing::Test {
 protected:
  MovedClaimTest() {
    raise_to_level_10(driver);
    for (const int64_t lease : {7, 8}) {
      driver.grant(lease, 10'000);
      driver.put("a/7", "leader", lease);
    }
  }
  // The record's name is stored, so it is spelled out here.
  [[nodiscard]] bool has_record() const { return driver.keyspace.system_record("moved-claim/a/7") != nullptr; }
  void copy_by_snapshot(Driver& copy) {
    driver.put("other", "");
    driver.compact(driver.keyspace.revision().value());
    std::string bytes;
    ASSERT_TRUE(SnapshotReader(driver.keyspace).read(bytes));
    SnapshotLoader loader(copy.keyspace);
    ASSERT_TRUE(loader.feed(bytes) && loader.finish());
    copy.index = driver.index;
  }

  Driver driver;
};

TEST_F(MovedClaimTest, ItKeepsItsPlaceAfterACompactionAndASnapshot) {
  driver.revoke(7);
  Driver while_leased;
  copy_by_snapshot(while_leased);
  while_leased.put("a/7", "edited");
  EXPECT_EQ(KeyspaceView(while_leased.keyspace).count_leased_children("a/"), 1);

  driver.put("a/7", "edited");
  Driver unleased;
  copy_by_snapshot(unleased);
  EXPECT_EQ(KeyspaceView(unleased.keyspace).count_leased_children("a/"), 1);
  for (Driver* each : {&driver, &unleased}) each->remove("a/", "a0");
  EXPECT_EQ(KeyspaceView(unleased.keyspace).count_leased_children("a/"), 0);
  EXPECT_EQ(unleased.keyspace.digest(), driver.keyspace.digest());
  EXPECT_FALSE(has_record());
}

TEST_F(MovedClaimTest, ItsRecordEndsWithItsNewLease) {
  driver.revoke(7);
  EXPECT_TRUE(has_record());
  driver.revoke(8);
  EXPECT_FALSE(has_record());
}

}  // namespace
}  // namespace conclave::keyspace
