#include "server/peers/address_frames.h"

#include <gtest/gtest.h>

#include "base/limits.h"

namespace conclave::server {
namespace {

TEST(MemberAddressesTest, ComesBackAsItWasAndABrokenOneIsRefused) {
  const std::vector<net::PeerAddress> members{{.id = NodeId(7), .host = "127.0.0.1", .port = 2380, .name = "n1"},
                                              {.id = NodeId(9), .host = "localhost", .port = 1, .name = ""}};
  const std::string frame = encode_member_addresses(members);
  const auto decoded = decode_member_addresses(frame);
  ASSERT_TRUE(decoded.has_value());
  ASSERT_EQ(decoded->size(), 2U);
  EXPECT_EQ((*decoded)[0].id, NodeId(7));
  EXPECT_EQ((*decoded)[0].host, "127.0.0.1");
  EXPECT_EQ((*decoded)[0].port, 2380);
  EXPECT_EQ((*decoded)[0].name, "n1");
  EXPECT_EQ(encode_member_addresses(*decoded), frame);
  for (size_t cut = 0; cut < frame.size(); ++cut) EXPECT_FALSE(decode_member_addresses(ByteView(frame).substr(0, cut)));
  EXPECT_FALSE(decode_member_addresses(frame + "x"));
  EXPECT_FALSE(decode_member_addresses(encode_member_addresses({{.id = NodeId(7), .host = "h", .port = 0}})));
  EXPECT_FALSE(decode_member_addresses(encode_member_addresses({{.host = "h", .port = 1}})));
  EXPECT_FALSE(decode_member_addresses(encode_member_addresses({{.id = NodeId(7), .port = 1}})));
  const std::vector<net::PeerAddress> many(kMembersMax + 1, members[0]);
  EXPECT_FALSE(decode_member_addresses(encode_member_addresses(many)));
}

TEST(OwnAddressTest, ComeBackAsTheyWereAndBrokenOnesAreRefused) {
  for (const net::Address& address :
       {net::Address{.host = "n1.example", .port = 1}, net::Address{.host = "::1", .port = 2}}) {
    const std::string frame = encode_own_address(address);
    EXPECT_EQ(decode_own_address(frame).value(), address);
    for (size_t cut = 0; cut < frame.size(); ++cut) EXPECT_FALSE(decode_own_address(ByteView(frame).substr(0, cut)));
    EXPECT_FALSE(decode_own_address(frame + "x"));
  }
  EXPECT_FALSE(decode_own_address(encode_own_address({.host = "h", .port = 0})));
  EXPECT_FALSE(decode_own_address(encode_own_address({.host = "", .port = 1})));
  EXPECT_FALSE(decode_own_address(encode_own_address({.host = "a b", .port = 1})));
  EXPECT_FALSE(decode_own_address(encode_own_address({.host = std::string(254, 'a'), .port = 1})));
}

}  // namespace
}  // namespace conclave::server
