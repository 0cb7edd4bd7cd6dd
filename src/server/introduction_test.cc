#include "server/introduction.h"

#include <gtest/gtest.h>

#include "base/limits.h"

namespace conclave::server {
namespace {

TEST(MemberAddressesTest, ComesBackAsItWasAndABrokenOneIsRefused) {
  const std::vector<net::PeerAddress> members{{.id = NodeId(7), .host = "127.0.0.1", .port = 2380, .name = "n1"},
                                              {.id = NodeId(9), .host = "localhost", .port = 1, .name = ""}};
  const std::string frame = encode_introduction(members);
  const auto decoded = decode_introduction(frame);
  ASSERT_TRUE(decoded.has_value());
  ASSERT_EQ(decoded->size(), 2U);
  EXPECT_EQ((*decoded)[0].id, NodeId(7));
  EXPECT_EQ((*decoded)[0].host, "127.0.0.1");
  EXPECT_EQ((*decoded)[0].port, 2380);
  EXPECT_EQ((*decoded)[0].name, "n1");
  EXPECT_EQ(encode_introduction(*decoded), frame);
  for (size_t cut = 0; cut < frame.size(); ++cut) EXPECT_FALSE(decode_introduction(ByteView(frame).substr(0, cut)));
  EXPECT_FALSE(decode_introduction(frame + "x"));
  EXPECT_FALSE(decode_introduction(encode_introduction({{.id = NodeId(7), .host = "h", .port = 0}})));
  EXPECT_FALSE(decode_introduction(encode_introduction({{.host = "h", .port = 1}})));
  EXPECT_FALSE(decode_introduction(encode_introduction({{.id = NodeId(7), .port = 1}})));
  const std::vector<net::PeerAddress> many(kMembersMax + 1, members[0]);
  EXPECT_FALSE(decode_introduction(encode_introduction(many)));
}

TEST(OwnAddressTest, ComeBackAsTheyWereAndBrokenOnesAreRefused) {
  for (const net::Address& address :
       {net::Address{.host = "n1.example", .port = 1}, net::Address{.host = "::1", .port = 2}}) {
    const std::string frame = encode_whereabouts(address);
    EXPECT_EQ(decode_whereabouts(frame).value(), address);
    for (size_t cut = 0; cut < frame.size(); ++cut) EXPECT_FALSE(decode_whereabouts(ByteView(frame).substr(0, cut)));
    EXPECT_FALSE(decode_whereabouts(frame + "x"));
  }
  EXPECT_FALSE(decode_whereabouts(encode_whereabouts({.host = "h", .port = 0})));
  EXPECT_FALSE(decode_whereabouts(encode_whereabouts({.host = "", .port = 1})));
  EXPECT_FALSE(decode_whereabouts(encode_whereabouts({.host = "a b", .port = 1})));
  EXPECT_FALSE(decode_whereabouts(encode_whereabouts({.host = std::string(254, 'a'), .port = 1})));
}

}  // namespace
}  // namespace conclave::server
