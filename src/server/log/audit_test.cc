#include "server/log/audit.h"

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

TEST(AuditText, KeepsTextAndEscapesOtherBytes) {
  EXPECT_EQ(audit_text(""), "");
  EXPECT_EQ(audit_text("orders/\xc3\xa4\xf0\x9f\x94\x92"), "orders/\xc3\xa4\xf0\x9f\x94\x92");
  EXPECT_EQ(audit_text("\xff/\xc3\xa4\xc3"), "\\xff/\xc3\xa4\\xc3");
  EXPECT_NE(audit_text("\\xff"), audit_text("\xff"));
}

TEST(AuditText, StaysTextWhenItIsCutWithinACharacter) {
  const std::string start(1023, 'k');
  EXPECT_EQ(audit_text(start + "k"), start + "k");
  EXPECT_EQ(audit_text(start + "\xc3\xa4"), start + "\\xc3...");
}

}  // namespace
}  // namespace conclave::server
