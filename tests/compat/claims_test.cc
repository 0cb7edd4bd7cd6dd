// The encoding of a claim's holder limit, as frozen with feature level 2.
#include <gtest/gtest.h>

#include "layers/shared_lock_queue.h"
#include "layers/testing/fake_backend.h"
#include "tests/compat/golden.h"

namespace conclave::compat {
namespace {

const std::string kClaims = "2/claims.txt";

TEST(Claims, AreWrittenAsTheyWere) {
  expect_golden_text(kClaims, "Values of a lock's claims: docs/internals/layers.md",
                     {{"exclusive", layers::encode_holder_limit(1)},
                      {"three", layers::encode_holder_limit(3)},
                      {"thousand", layers::encode_holder_limit(1000)},
                      {"shared", layers::encode_holder_limit(layers::kUnlimitedHolders)}});
}

TEST(Claims, WhatWasWrittenIsRead) {
  const auto golden = read_golden_text(kClaims);
  layers::FakeBackend backend;
  const auto allows = [&](const std::string& name) {
    backend.put("orders/a", {}, golden.at(name));
    return layers::holder_limit_of(backend.view(), *backend.view().get("orders/a"));
  };
  EXPECT_EQ(allows("exclusive"), 1U);
  EXPECT_EQ(allows("three"), 3U);
  EXPECT_EQ(allows("thousand"), 1000U);
  EXPECT_EQ(allows("shared"), layers::kUnlimitedHolders);
}

}  // namespace
}  // namespace conclave::compat
