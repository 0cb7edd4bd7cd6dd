// The records, tokens and command headers of access control, as they were frozen with feature level 5.
#include <gtest/gtest.h>

#include "access/passwords.h"
#include "access/tokens.h"
#include "keyspace/commands/command.h"
#include "keyspace/tables/clearance.h"
#include "tests/formats/compat/golden.h"

namespace conclave::compat {
namespace {

using Type = access::Permission::Type;

const std::string kAccess = "5/access.txt";
const std::string kPrivateKey(access::kPrivateKeyBytes, 'k');
const access::State kState{.enabled = true, .revision = 300, .root_role_id = 2};
const access::Role kRole{.id = 7,
                         .permissions = {{Type::kRead, "config", ""}, {Type::kReadWrite, "orders/", "orders0"}}};
const access::TokenClaims kClaims{.key = LeaseId(0x2a), .user = 1'000'000, .credentials_revision = 9};

access::User user() {
  const std::string setting = access::make_bcrypt_setting(4, std::string(access::kSaltBytes, 's'));
  return {.id = kClaims.user,
          .credentials_revision = 9,
          .password_hash = access::hash_password("golden", setting),
          .roles = {{"web", 7}}};
}

std::string checked_header() {
  keyspace::KeySet keys;
  for (const access::Permission& permission : kRole.permissions) keys.add(permission.range());
  std::string bytes;
  keyspace::encode_header({.origin = NodeId(1), .rules_version = 3, .user = kClaims.user, .lease_keys = keys.encode()},
                          bytes);
  return bytes;
}

TEST(Access, IsWrittenAsItWas) {
  expect_golden_text(kAccess, "Records, tokens and headers of access control: docs/internals/access.md",
                     {{"state-key", std::string(access::kStateRecordKey)},
                      {"rules-key", std::string(keyspace::kAccessRulesVersionKey)},
                      {"user-key", access::user_record_key("app")},
                      {"role-key", access::role_record_key("web")},
                      {"session-key", keyspace::session_user_key(SessionId(0x1f))},
                      {"token-key", access::public_key_record_key(kClaims.key)},
                      {"state", access::encode(kState)},
                      {"number", keyspace::encode_number_record(300)},
                      {"user", access::encode(user())},
                      {"role", access::encode(kRole)},
                      {"public-key", access::public_key_of(kPrivateKey)},
                      {"token", access::sign_token(kClaims, kPrivateKey)},
                      {"header", checked_header()}});
}

TEST(Access, TheBuiltInRolesKeepTheirIds) {
  const access::User granted{.id = kClaims.user,
                             .no_password = true,
                             .roles = {{std::string(access::kBackup), access::kBackupRoleId},
                                       {std::string(access::kMonitor), access::kMonitorRoleId}}};
  expect_golden_text("8/roles.txt", "A user with the built-in roles backup and monitor: docs/internals/access.md",
                     {{"user", access::encode(granted)}});
  access::User read;
  EXPECT_TRUE(access::decode(read_golden_text("8/roles.txt").at("user"), read));
  EXPECT_EQ(read, granted);
}

template <class Record>
void expect_read(std::string bytes, const Record& written) {
  Record read;
  EXPECT_TRUE(access::decode(bytes, read));
  EXPECT_EQ(read, written);
  bytes[0] = 2;
  EXPECT_FALSE(access::decode(bytes, read)) << "a later version must be refused";
}

TEST(Access, WhatWasWrittenIsRead) {
  const auto golden = read_golden_text(kAccess);
  expect_read(golden.at("state"), kState);
  expect_read(golden.at("user"), user());
  expect_read(golden.at("role"), kRole);
  EXPECT_EQ(keyspace::decode_number_record(golden.at("number")), 300U);
  EXPECT_EQ(access::parse_token(golden.at("token")), kClaims);
  EXPECT_TRUE(access::verify_token(golden.at("token"), golden.at("public-key")));
  keyspace::Command command;
  ASSERT_TRUE(keyspace::decode_command(golden.at("header"), command));
  EXPECT_EQ(command.header.rules_version, 3U);
  EXPECT_EQ(command.header.user, kClaims.user);
  EXPECT_TRUE(keyspace::KeySet::decode(command.header.lease_keys.value()).value().covers({.begin = "orders/1"}));
}

}  // namespace
}  // namespace conclave::compat
