// The encoding of a claim's holder limit, as frozen with feature level 2.
#include <gtest/gtest.h>

#include "coordination/claims/shared_lock_queue.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/command_builder.h"
#include "coordination/testing/fake_backend.h"
#include "keyspace/commands/internal_command.h"
#include "tests/formats/compat/golden.h"

namespace conclave::compat {
namespace {

const std::string kClaimsFile = "2/claims.txt";

TEST(Claims, AreWrittenAsTheyWere) {
  expect_golden_text(kClaimsFile, "Values of a lock's claims: docs/internals/coordination.md",
                     {{"exclusive", coordination::encode_holder_limit(1)},
                      {"three", coordination::encode_holder_limit(3)},
                      {"thousand", coordination::encode_holder_limit(1000)},
                      {"shared", coordination::encode_holder_limit(kUnlimitedHolders)}});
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
  EXPECT_EQ(allows("shared"), kUnlimitedHolders);
}

TEST(Claims, TheGuardsAndTheRecordOfABreakStayAsTheyWere) {
  const std::string file = "10/claims.txt";
  const coordination::ReleaseRequestRecord record{.token = 7, .forced = true, .note = "it hangs"};
  coordination::CommandBuilder command;
  command.if_no_claim_created_after("orders/", Revision(7)).if_no_group("orders/");
  command.put_record(coordination::expire_record_key("orders/a"), encode(record), LeaseId(10));
  expect_golden_text(file, "Guards on claims, and the record of a break: docs/internals/coordination.md",
                     {{"command", command.build()}});
  const auto golden = read_golden_text(file);
  keyspace::InternalCommand read;
  ASSERT_EQ(keyspace::decode(golden.at("command"), read), keyspace::ErrorId::kNone);
  EXPECT_EQ(read.guards.at(0).kind, keyspace::Guard::Kind::kNoNewerClaim);
  EXPECT_EQ(read.guards.at(1).kind, keyspace::Guard::Kind::kNoGroup);
}

}  // namespace
}  // namespace conclave::compat
