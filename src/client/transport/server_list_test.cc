#include "client/transport/server_list.h"

#include <gtest/gtest.h>

#include <set>

#include "net/testing/loop_test_base.h"

namespace conclave::client {
namespace {

using ServerListTest = net::LoopTest;

TEST_F(ServerListTest, TheGivenOrderHoldsUntilAServerHasServed) {
  ServerList servers(loop, net::parse_endpoints("a:1,b:1,c:1").value());
  for (size_t index = 0; index < 3; ++index) EXPECT_EQ(servers.after(index), (index + 1) % 3);
}

TEST_F(ServerListTest, TheClientsOfAServerSpreadAndTryEachOtherOnce) {
  std::set<size_t> seconds;
  for (int client = 0; client < 100; ++client) {
    ServerList servers(loop, net::parse_endpoints("a:1,b:1,c:1,d:1").value());
    servers.on_success(0);
    const size_t second = servers.after(0);
    const size_t third = servers.after(second);
    EXPECT_EQ((std::set<size_t>{second, third, servers.after(third)}), (std::set<size_t>{1, 2, 3}));
    seconds.insert(second);
  }
  EXPECT_EQ(seconds, (std::set<size_t>{1, 2, 3}));
}

}  // namespace
}  // namespace conclave::client
