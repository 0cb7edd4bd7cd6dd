// The encoding of a claim's holder limit, as frozen with feature level 2.
#include <gtest/gtest.h>

#include "coordination/claims/shared_lock_queue.h"
#include "coordination/testing/fake_backend.h"
#include "tests/compat/golden.h"

namespace conclave::compat {
namespace {

const std::string kClaimsFile = "2/claims.txt";

TEST(Claims, AreWrittenAsTheyWere) {
  expect_golden_text(kClaimsFile, "Values of a lock's claims: docs/internals/coordination.md",
                     {{"exclusive", coordination::encode_holder_limit(1)},
                      {"three", coordination::encode_holder_limit(3)},
                      {"thousand", coordination::encode_holder_limit(1000)},
                      {"shared", coordination::encode_holder_limit(coordination::kUnlimitedHolders)}});
}

TEST(Claims, WhatWasWrittenIsRead) {
  const auto golden = read_golden_text(kClaimsFile);
  coordination::FakeBackend backend;
  const auto allows = [&](const std::string& name) {
    backend.put("orders/a", {}, golden.at(name));
    return coordination::holder_limit_of(backend.view(), *backend.view().get("orders/a"));
  };
  EXPECT_EQ(allows("exclusive"), 1U);
  EXPECT_EQ(allows("three"), 3U);
  EXPECT_EQ(allows("thousand"), 1000U);
  EXPECT_EQ(allows("shared"), coordination::kUnlimitedHolders);
}

}  // namespace
}  // namespace conclave::compat
