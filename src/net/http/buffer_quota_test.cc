#include "net/http/buffer_quota.h"

#include <gtest/gtest.h>

namespace conclave::net {
namespace {

TEST(BufferQuotaTest, TheStalledUploadsOfOthersLeaveRoomForASmallRequest) {
  BufferedBytes server;
  server.requests = BufferedBytes::kRequestBytesMax;
  BufferQuota bystander(server);
  EXPECT_TRUE(bystander.resize_request(0, 500));
  EXPECT_FALSE(bystander.resize_request(0, 20'000));
  EXPECT_TRUE(bystander.resize_request(20'000, 0));
  EXPECT_TRUE(bystander.resize_request(0, 500));
}

}  // namespace
}  // namespace conclave::net
