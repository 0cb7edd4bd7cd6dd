#include "base/json.h"

#include <gtest/gtest.h>

#include <limits>

#include "base/bytes.h"

namespace conclave {
namespace {

TEST(Json, IsCompactAndKeepsTheOrderOfMembers) {
  Json list = Json::array();
  list.append(-1);
  list.append(std::numeric_limits<uint64_t>::max());
  list.append(0.25);
  Json all = Json::object({{"z", "text"}, {"list", list}, {"none", Json()}, {"empty", Json::object({})}});
  all.set({"a", true});
  EXPECT_EQ(all.text(), R"({"z":"text","list":[-1,18446744073709551615,0.25],"none":null,"empty":{},"a":true})");
}

TEST(Json, ControlBytesAreEscapedAndOtherTextIsNot) {
  EXPECT_EQ(Json(std::string_view("a\"b\\c\n\0\x1b", 8)).text(), R"("a\"b\\c\n\u0000\u001b")");
  EXPECT_EQ(Json("caf\xc3\xa9").text(), "\"caf\xc3\xa9\"");
}

TEST(Json, InvalidUtf8IsReplacedInNamesAndValues) {
  EXPECT_EQ(Json::object({{"\xff", "x\xc3"}}).text(), "{\"\xef\xbf\xbd\":\"x\xef\xbf\xbd\"}");
  for (const char* bytes : {"\x80", "\xc0\xaf", "\xed\xa0\x80", "\xf4\x90\x80\x80", "\xe2\x82\"", "\xf0\x9f\\"}) {
    const std::string text = Json(bytes).text();
    EXPECT_TRUE(is_utf8(text)) << text;
    EXPECT_EQ(Json::parse(text).text(), text);
  }
}

TEST(Json, EmbedsTheOutputOfAnotherWriter) {
  EXPECT_EQ(Json::object({{"in", Json::parse(R"({"b":"1","a":[2]})")}}).text(), R"({"in":{"b":"1","a":[2]}})");
  EXPECT_EQ(Json::parse("{").text(), "null");
}

}  // namespace
}  // namespace conclave
