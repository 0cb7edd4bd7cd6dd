#include "base/base64.h"

#include <gtest/gtest.h>

namespace conclave {
namespace {

TEST(Base64, WritesTheStandardAlphabetWithPadding) {
  EXPECT_EQ(to_base64(""), "");
  EXPECT_EQ(to_base64("f"), "Zg==");
  EXPECT_EQ(to_base64("fo"), "Zm8=");
  EXPECT_EQ(to_base64("foobar"), "Zm9vYmFy");
  EXPECT_EQ(to_base64("\xfb\xff\xfe"), "+//+");
}

TEST(Base64, ReadsOnlyWhatItWrites) {
  for (const std::string& bytes : {std::string(), std::string("a"), std::string("a\0", 2), std::string(1000, '\xff')}) {
    EXPECT_EQ(from_base64(to_base64(bytes)), bytes);
  }
  for (const char* text : {"YQ", "YR==", " YQ==", "YQ==\n", "====", "=", "Y!==", "YQ==YQ=="}) {
    EXPECT_EQ(from_base64(text), std::nullopt) << text;
  }
}

}  // namespace
}  // namespace conclave
