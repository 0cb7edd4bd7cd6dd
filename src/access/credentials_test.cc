#include <gtest/gtest.h>

#include "access/passwords.h"
#include "access/tokens.h"
#include "base/base64.h"

namespace conclave::access {
namespace {

const std::string kSalt(kSaltBytes, 's');

TEST(Passwords, OnlyTheWholePasswordMatches) {
  const std::string longest(72, 'x');
  const std::string hash = hash_password(longest, make_bcrypt_setting(4, kSalt));
  EXPECT_TRUE(is_password_hash(hash));
  EXPECT_TRUE(verify_password(longest, hash));
  EXPECT_FALSE(verify_password(longest + "y", hash));
  EXPECT_FALSE(verify_password(longest.substr(1), hash));
  EXPECT_FALSE(verify_password(std::string("a\0b", 3), hash_password("a", make_bcrypt_setting(4, kSalt))));
}

TEST(Passwords, NothingMatchesWithoutAPasswordOrAHash) {
  const std::string setting = make_bcrypt_setting(4, kSalt);
  EXPECT_FALSE(verify_password("", hash_password("", setting)));
  EXPECT_FALSE(verify_password("a", setting));
  EXPECT_FALSE(verify_password("a", ""));
}

TEST(Passwords, HashesWithThePrefixOfGoAreAcceptedUnlessTheyTakeTooLong) {
  std::string hash = hash_password("secret", make_bcrypt_setting(4, kSalt));
  hash[2] = 'a';
  EXPECT_TRUE(is_password_hash(hash));
  EXPECT_TRUE(verify_password("secret", hash));
  EXPECT_FALSE(is_password_hash(hash.replace(4, 2, "31")));
  EXPECT_FALSE(is_password_hash("secret"));
}

TEST(Tokens, NoByteCanBeChangedAndNoOtherKeyFits) {
  const std::string key(kPrivateKeyBytes, 'k');
  const TokenClaims claims{.key = LeaseId(7), .user = 99, .credentials_revision = 300};
  const std::string token = sign_token(claims, key);
  EXPECT_EQ(parse_token(token), claims);
  EXPECT_TRUE(verify_token(token, public_key_of(key)));
  EXPECT_FALSE(verify_token(token, public_key_of(std::string(kPrivateKeyBytes, 'o'))));
  const std::string bytes = from_base64(token).value();
  for (size_t at = 0; at < bytes.size(); ++at) {
    std::string changed = bytes;
    changed[at] ^= 1;
    EXPECT_FALSE(verify_token(to_base64(changed), public_key_of(key))) << at;
  }
}

}  // namespace
}  // namespace conclave::access
