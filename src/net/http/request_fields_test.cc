#include "net/http/request_fields.h"

#include <gtest/gtest.h>

#include <initializer_list>
#include <utility>

namespace conclave::net {
namespace {

using Fields = std::initializer_list<std::pair<std::string_view, std::string_view>>;

bool are_valid_fields(Fields fields) {
  RequestFields rules;
  for (const auto& [name, value] : fields) {
    if (!rules.take(name, value)) return false;
  }
  return rules.end_of_headers();
}

// Validates one header that follows the required pseudo-headers.
bool is_valid_field(std::string_view name, std::string_view value) {
  return are_valid_fields({{":method", "POST"}, {":scheme", "http"}, {":path", "/a"}, {name, value}});
}

TEST(RequestFields, ARequestNeedsItsThreePseudoHeaders) {
  EXPECT_TRUE(are_valid_fields({{":path", "/a"}, {":method", "POST"}, {":scheme", "http"}}));
  EXPECT_FALSE(are_valid_fields({{":path", "/a"}, {":method", "POST"}}));
  EXPECT_FALSE(are_valid_fields({{":scheme", "http"}, {":method", "POST"}}));
  EXPECT_FALSE(are_valid_fields({{":scheme", "http"}, {":path", "/a"}}));
  EXPECT_FALSE(are_valid_fields({{":path", ""}, {":method", "POST"}, {":scheme", "http"}}));
  EXPECT_FALSE(are_valid_fields({}));
}

TEST(RequestFields, PseudoHeadersComeOnceAndFirst) {
  EXPECT_FALSE(is_valid_field(":path", "/a"));
  EXPECT_FALSE(is_valid_field(":status", "200"));
  EXPECT_FALSE(is_valid_field(":", ""));
  EXPECT_FALSE(are_valid_fields({{":path", "/a"}, {":method", "POST"}, {"x", "y"}, {":scheme", "http"}}));
}

TEST(RequestFields, AnAuthorityIsAnyText) {
  EXPECT_TRUE(is_valid_field(":authority", "here:2379"));
  EXPECT_TRUE(is_valid_field(":authority", "http://127.0.0.1:2379"));
  EXPECT_TRUE(is_valid_field(":authority", ""));
  EXPECT_FALSE(is_valid_field(":authority", "here\n"));
}

TEST(RequestFields, NamesAreTokensWithoutCapitals) {
  EXPECT_TRUE(is_valid_field("x-test.1_bin", "y"));
  for (const std::string_view name : {"", "X", "x y", "x:", "x\n", "x\x80"})
    EXPECT_FALSE(is_valid_field(name, "y")) << name;
}

TEST(RequestFields, ValuesHaveNoControlCharacters) {
  EXPECT_TRUE(is_valid_field("x", " \tany text, \xc3\xa4 too "));
  EXPECT_TRUE(is_valid_field("x", ""));
  for (const char c : {'\0', '\n', '\r', '\x1f', '\x7f'}) {
    EXPECT_FALSE(is_valid_field("x", std::string_view(&c, 1))) << static_cast<int>(c);
  }
}

TEST(RequestFields, EveryByteOfALongValueIsChecked) {
  for (size_t size = 1; size <= 50; ++size) {
    for (size_t at = 0; at < size; ++at) {
      for (const char c : {'\0', '\x1f', '\x7f', '\t', ' ', '\x80', '\xff'}) {
        std::string value(size, 'v');
        value[at] = c;
        ASSERT_EQ(is_valid_field("token", value), c != '\0' && c != '\x1f' && c != '\x7f') << at << " of " << size;
      }
    }
  }
}

TEST(RequestFields, ConnectionHeadersAreRejected) {
  for (const std::string_view name : {"connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"}) {
    EXPECT_FALSE(is_valid_field(name, "x")) << name;
  }
  EXPECT_TRUE(is_valid_field("te", "Trailers"));
  EXPECT_FALSE(is_valid_field("te", "gzip"));
  EXPECT_FALSE(is_valid_field("te", "trailers, gzip"));
}

TEST(RequestFields, TrailersHaveNoPseudoHeaders) {
  RequestFields rules;
  EXPECT_TRUE(rules.take(":method", "POST") && rules.take(":scheme", "http") && rules.take(":path", "/a"));
  EXPECT_TRUE(rules.end_of_headers());
  EXPECT_TRUE(rules.take("x", "y"));
  EXPECT_FALSE(rules.take(":authority", "here"));
}

}  // namespace
}  // namespace conclave::net
