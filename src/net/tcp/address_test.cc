#include "net/tcp/address.h"

#include <gtest/gtest.h>

namespace conclave::net {
namespace {

TEST(AddressTest, IsReadAndWrittenAsInAUrl) {
  for (const char* text : {"127.0.0.1:2380", "n-1.my_cluster.example:1", "[::1]:2380", "[2001:db8::7]:65535",
                           "[fe80::1%eth0]:2380", "localhost:80"}) {
    const auto address = parse_address(text);
    ASSERT_TRUE(address) << text;
    EXPECT_EQ(address->text(), text);
  }
  EXPECT_EQ(parse_address("[::1]:2380").value(), (Address{.host = "::1", .port = 2380}));
  EXPECT_EQ(parse_address("::1:2380")->text(), "[::1]:2380") << "brackets forgotten, and no doubt what is meant";
  EXPECT_EQ(parse_address(" n1:2380\n")->text(), "n1:2380");
}

TEST(AddressTest, InvalidInputIsExplained) {
  for (const std::string bad : {"", "n1", "n1:", ":2380", "n1:0", "n1:65536", "n1:x", "n1:-1", "http://n1:2380",
                                "n 1:1", "a@n1:1", "[n1]:1", "[::1]", "[::1:1", "[]:1", "n1/:1", "1::2::3:4"}) {
    const auto address = parse_address(bad);
    ASSERT_FALSE(address) << bad;
    EXPECT_EQ(address.error().code, ErrorCode::kInvalidArgument);
    EXPECT_TRUE(address.error().message.starts_with("'" + bad + "' is not HOST:PORT")) << address.error().message;
  }
  EXPECT_EQ(parse_address("2001:db8::7").error().message, "'2001:db8::7' is not HOST:PORT: write [2001:db8::7]:PORT");
}

TEST(AddressTest, ListsAreTakenAsPeopleTypeThem) {
  using Items = std::vector<std::string_view>;
  EXPECT_EQ(split_list("a,b"), (Items{"a", "b"}));
  EXPECT_EQ(split_list(" a , b,\n c ,, "), (Items{"a", "b", "c"}));
  EXPECT_EQ(split_list(" , "), Items());
  EXPECT_EQ(split_list(""), Items());
}

}  // namespace
}  // namespace conclave::net
