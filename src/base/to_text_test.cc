#include "base/to_text.h"

#include <gtest/gtest.h>

#include "base/metric_label.h"

namespace conclave {
namespace {

TEST(ToText, OnlyInvalidBytesChange) {
  const std::string valid = std::string("k\xc3\xb6ln \\xf6\n") + '\0';
  EXPECT_EQ(to_text(valid), valid);
  EXPECT_EQ(to_text(valid + "\xf6\xed\xa0\x80"), valid + R"(\xf6\xed\xa0\x80)");
  EXPECT_EQ(escape_label("k\xf6ln"), R"(k\\xf6ln)");
}

TEST(ToText, ACutWithinACharacterLeavesText) {
  const std::string start(kShortTextBytesMax - 1, 'k');
  EXPECT_EQ(to_short_text(start + "k"), start + "k");
  EXPECT_EQ(to_short_text(start + "\xc3\xb6"), start + "\\xc3...");
}

}  // namespace
}  // namespace conclave
