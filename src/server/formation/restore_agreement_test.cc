#include "server/formation/restore_agreement.h"

#include <gtest/gtest.h>

#include <deque>

#include "server/formation/first_revision.h"

namespace conclave::server {
namespace {

constexpr int64_t kWallNow = kWallMicrosecondsMin;

class RestoreAgreementTest : public testing::Test {
 protected:
  // The servers get the ids 1, 2 and 3 in the order of their start.
  RestoreAgreement& start(int64_t clock = kWallNow) {
    clocks.push_back(clock);
    return servers.emplace_back(options_of(clocks.size(), 100 + clocks.size()), clock);
  }
  static RestoreAgreement::Options options_of(uint64_t id, uint64_t nonce) {
    return {.self = NodeId(id), .voters = {NodeId(1), NodeId(2), NodeId(3)}, .revision = 50, .nonce = nonce};
  }
  void talk_for(Duration duration) {
    for (const Instant end = now + duration; now < end; now += std::chrono::milliseconds(100)) {
      for (size_t from = 0; from < servers.size(); ++from) {
        servers[from].tick(now, clocks[from], ++random * 2);
        for (size_t to = 0; to < servers.size(); ++to) {
          if (to != from) servers[to].on_presence(NodeId(from + 1), {.prepared = servers[from].own()});
        }
      }
    }
  }

  std::deque<RestoreAgreement> servers;
  std::vector<int64_t> clocks;
  Instant now{};
  uint64_t random = 0;
};

TEST_F(RestoreAgreementTest, AllBeginOneGenerationAtTheHighestClock) {
  for (const int64_t ahead : {0, 9, 4}) start(kWallNow + ahead);
  talk_for(std::chrono::milliseconds(300));
  const Offer offer = servers[0].agreed().value_or(Offer());
  EXPECT_EQ(offer.revision, kWallNow + 9);
  for (const RestoreAgreement& server : servers) EXPECT_EQ(server.agreed(), offer);
}

TEST_F(RestoreAgreementTest, AMajorityWaitsAMomentForTheRest) {
  start();
  talk_for(std::chrono::hours(1));
  start();
  talk_for(kLateServerGracePeriod / 2);
  EXPECT_FALSE(servers[0].agreed());
  talk_for(kLateServerGracePeriod);
  EXPECT_TRUE(servers[0].agreed() && servers[1].agreed());
}

// It may run on a copy of the directory with which an earlier process has voted in that generation.
TEST_F(RestoreAgreementTest, AProcessThatTheOfferDoesNotListNeverBeginsIt) {
  for (int count = 0; count < 3; ++count) start();
  talk_for(std::chrono::milliseconds(300));
  RestoreAgreement restarted(options_of(3, 999), kWallNow);
  restarted.on_presence(NodeId(1), {.prepared = servers[0].own()});
  restarted.on_presence(NodeId(2), {.generation = servers[0].agreed().value_or(Offer()).generation});
  EXPECT_FALSE(restarted.agreed());
}

TEST_F(RestoreAgreementTest, OneWrongClockDecidesNothing) {
  start(kWallNow + 10 * kClockSpreadMax);
  start();
  talk_for(2 * kLateServerGracePeriod);
  EXPECT_FALSE(servers[1].agreed());
  EXPECT_TRUE(servers[1].are_clocks_apart());
  start();
  talk_for(2 * kLateServerGracePeriod);
  EXPECT_EQ(servers[1].agreed().value_or(Offer()).revision, kWallNow);
  EXPECT_FALSE(servers[0].agreed());
}

}  // namespace
}  // namespace conclave::server
