// Tests claims behind more keys than release 0.4 looks past, before and after the feature level rises.
#include "coordination/claims/claim_level.h"

#include <string>

#include <gtest/gtest.h>

#include "coordination/claims/holders.h"
#include "coordination/claims/owned_claim.h"
#include "coordination/inspection/listing.h"
#include "coordination/testing/sessions_fixture.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::coordination {
namespace {

class HiddenClaims : public SessionsTest {
 protected:
  HiddenClaims() {
    for (int i = 0; i < 4096; ++i) backend_.put(fmt::format("orders/data/{}", i));
    open(1);
    v1::SessionRequest request = acquire_of(1, 1, "orders");
    request.mutable_acquire()->set_up_to_ms(1000);
    send_request(request);
    EXPECT_FALSE(run_until_idle().contains("granted"));
  }
  void raise_level() {
    backend_.level = kClaimsFeatureLevel;
    const std::string level(1, static_cast<char>(kClaimsFeatureLevel));
    backend_.apply({.kind = keyspace::CommandKind::kInternal},
                   CommandBuilder().put_record(keyspace::kFeatureLevelRecordKey, level, {}).build());
  }
};

TEST_F(HiddenClaims, WaitUntilTheLevelRises) {
  EXPECT_EQ(leadership_of(backend_.view(), "orders").token(), 0);
  EXPECT_FALSE(owned_claim_of(backend_.view(), "orders", create_revision_of("orders/data/0")));
  EXPECT_TRUE(ClaimScan("orders").lock(backend_.view()).owner().note().contains("until feature level 10"));
  raise_level();
  EXPECT_TRUE(run_until_idle().contains("granted"));
}

TEST_F(HiddenClaims, AreWithdrawnWhenTheirWaitEnds) {
  backend_.advance(milliseconds(1100));
  backend_.settle();
  EXPECT_EQ(create_revision_of("orders/1"), 0);
}

TEST_F(HiddenClaims, SurviveAWithdrawalThatWasPlannedBeforeTheLevelRose) {
  backend_.now += milliseconds(1100);
  backend_.coordinator().tick(backend_.now);
  ASSERT_EQ(backend_.writes_waiting(), 1U);
  raise_level();
  backend_.settle();
  EXPECT_NE(create_revision_of("orders/1"), 0);
}

}  // namespace
}  // namespace conclave::coordination
