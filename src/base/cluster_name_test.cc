#include "base/cluster_name.h"

#include <gtest/gtest.h>

namespace conclave {
namespace {

TEST(ClusterNameTest, ItIsReadAsPeopleTypeIt) {
  for (const char* text : {"ab12", "AB12", "0xab12", "000000000000ab12", " ab12\r\n", "ab12-0"}) {
    EXPECT_EQ(ClusterName::parse(text), (ClusterName{.id = 0xab12})) << text;
  }
  const ClusterName largest{.id = UINT64_MAX, .generation = UINT64_MAX};
  EXPECT_EQ(ClusterName::parse(largest.text()), largest);
  EXPECT_EQ((ClusterName{.id = 0xab, .generation = 0xc}).text(), "ab-c");
}

TEST(ClusterNameTest, AnythingElseIsNoName) {
  for (const char* text : {"", " ", "0", "-", "ab-", "-ab", "ab-c-d", "a b", "prod", "'ab'", "10000000000000000"}) {
    EXPECT_EQ(ClusterName::parse(text), std::nullopt) << text;
  }
}

TEST(ClusterNameTest, AnUnknownGenerationMatchesAny) {
  const ClusterName name{.id = 1, .generation = 5};
  EXPECT_TRUE(name.matches({.id = 1}));
  EXPECT_TRUE((ClusterName{.id = 1}).matches(name));
  EXPECT_FALSE(name.matches({.id = 1, .generation = 6}));
  EXPECT_FALSE(name.matches({.id = 2, .generation = 5}));
}

}  // namespace
}  // namespace conclave
