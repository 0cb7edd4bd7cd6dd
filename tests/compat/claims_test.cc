// The encoding of a claim's holder limit, as frozen with feature level 2.
#include <gtest/gtest.h>

#include "layers/shared_line.h"
#include "layers/testing/session_world.h"
#include "tests/compat/golden.h"

namespace conclave::compat {
namespace {

const std::string kClaims = "2/claims.txt";

TEST(Claims, AreWrittenAsTheyWere) {
  expect_golden_text(kClaims, "Values of a lock's claims: docs/internals/layers.md",
                     {{"exclusive", layers::encode_at_once(1)},
                      {"three", layers::encode_at_once(3)},
                      {"thousand", layers::encode_at_once(1000)},
                      {"shared", layers::encode_at_once(layers::kAnyNumber)}});
}

TEST(Claims, WhatWasWrittenIsRead) {
  const auto golden = read_golden_text(kClaims);
  layers::TestWorld world;
  const auto allows = [&](const std::string& name) {
    world.put("orders/a", {}, golden.at(name));
    return layers::at_once_of(world.view(), *world.view().get("orders/a"));
  };
  EXPECT_EQ(allows("exclusive"), 1U);
  EXPECT_EQ(allows("three"), 3U);
  EXPECT_EQ(allows("thousand"), 1000U);
  EXPECT_EQ(allows("shared"), layers::kAnyNumber);
}

}  // namespace
}  // namespace conclave::compat
