// The records and commands of namespaces, zones and replicas, as frozen with feature level 7.
#include <gtest/gtest.h>

#include "coordination/common/command_builder.h"
#include "keyspace/commands/command.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/tables/namespaces.h"
#include "node/common/frame.h"
#include "node/membership/placement.h"
#include "node/membership/upkeep_record.h"
#include "node/settings/settings.h"
#include "tests/formats/compat/golden.h"

namespace conclave::compat {
namespace {

using keyspace::NamespaceId;

constexpr const char* kGoldenNamespaces = "7/namespaces.txt";

keyspace::NamespaceRecord payments() {
  return {
      .id = NamespaceId(300), .prefix = "payments/", .is_closed = true, .limits = {1 << 28, 2, 3, 4, 5, 6, 7, 8, 9}};
}

TEST(Namespaces, AreWrittenAsTheyWere) {
  std::string header;
  keyspace::encode_header({.kind = keyspace::CommandKind::kSessionOpen, .user = 9, .owner = NamespaceId(300)}, header);
  expect_golden_text(kGoldenNamespaces, "Records and commands of namespaces: docs/internals/namespaces.md",
                     {{"namespace-key", keyspace::namespace_record_key("payments")},
                      {"session-key", keyspace::owner_record_key(NamespaceId(300), LeaseId(0x1f), true)},
                      {"lease-key", keyspace::owner_record_key(NamespaceId(300), LeaseId(-2), false)},
                      {"namespace", keyspace::encode(payments())},
                      {"owner", std::string(keyspace::kOwnerRecordValue)},
                      {"header", header},
                      {"raise", coordination::CommandBuilder().raise_revision(Revision(1000)).build()}});
}

TEST(Namespaces, WhatWasWrittenIsRead) {
  auto golden = read_golden_text(kGoldenNamespaces);
  keyspace::NamespaceRecord record;
  EXPECT_TRUE(keyspace::decode(golden.at("namespace"), record));
  EXPECT_TRUE(record == payments());
  golden.at("namespace")[0] = 3;
  EXPECT_FALSE(keyspace::decode(golden.at("namespace"), record)) << "a later version must be refused";
  EXPECT_EQ(keyspace::Usage::of_record(golden.at("session-key"), 1).sessions, 1);
  EXPECT_EQ(keyspace::Usage::of_record(golden.at("lease-key"), 1).leases, 1);
  keyspace::Command command;
  ASSERT_TRUE(keyspace::decode_command(golden.at("header"), command));
  EXPECT_EQ(command.header.owner, NamespaceId(300));
  keyspace::InternalCommand raise;
  ASSERT_EQ(keyspace::decode(golden.at("raise"), raise), keyspace::ErrorId::kNone);
  EXPECT_EQ(raise.operations.at(0).kind, keyspace::InternalOperation::Kind::kRaiseRevision);
}

TEST(Moves, AreWrittenAndReadAsTheyWere) {
  keyspace::NamespaceRecord moving = payments();
  moving.move = {.state = keyspace::MoveState::kCommitted,
                 .id = 310,
                 .version = 314,
                 .source = {.id = 0xa1, .generation = 0xa2},
                 .destination = {.id = 0xb1, .generation = UINT64_MAX},
                 .revision = Revision(1000),
                 .digest = 0x1234,
                 .had_moved = true};
  expect_golden_text(
      "8/moves.txt", "Records and commands of moves: docs/internals/moves.md",
      {{"namespace", keyspace::encode(moving)},
       {"page", coordination::CommandBuilder().put("b", "", {}).next_revision().put("a", "", {}).build()}});
  const auto golden = read_golden_text("8/moves.txt");
  keyspace::NamespaceRecord read;
  EXPECT_TRUE(keyspace::decode(golden.at("namespace"), read));
  EXPECT_TRUE(read == moving);
  keyspace::InternalCommand page;
  ASSERT_EQ(keyspace::decode(golden.at("page"), page), keyspace::ErrorId::kNone);
  EXPECT_EQ(page.operations.at(1).kind, keyspace::InternalOperation::Kind::kNextRevision);
}

TEST(Upkeep, IsWrittenAndReadAsItWas) {
  const node::UpkeepRecord record{.permits = {{.member = NodeId(0x1f),
                                               .boot = BootNumber(7),
                                               .granted_at = LogIndex(300),
                                               .duration = std::chrono::minutes(30)}},
                                  .replacements = {{.voter = NodeId(0x2f),
                                                    .spare = NodeId(0x3f),
                                                    .is_done = true,
                                                    .silence = std::chrono::hours(1)}},
                                  .swap_count = 2,
                                  .last_voter = NodeId(0x2f),
                                  .last_spare = NodeId(0x3f)};
  const node::ChangeRequest request{
      .term = Term(2),
      .boot = BootNumber(3),
      .id = 4,
      .change = {
          .kind = node::MemberChangeKind::kPermitStop, .id = NodeId(0x1f), .duration = std::chrono::minutes(30)}};
  expect_golden_text("8/upkeep.txt", "Spares and permits to stop: docs/internals/upkeep.md",
                     {{"upkeep-key", std::string(node::kUpkeepRecordKey)},
                      {"setting-key", std::string(node::kReplaceAfterSettingKey)},
                      {"upkeep", node::encode(record)},
                      {"spare", std::string(node::kSpareRecordValue)},
                      {"permit-request", node::encode(node::Frame(request))}});
  auto golden = read_golden_text("8/upkeep.txt");
  node::UpkeepRecord read;
  EXPECT_TRUE(node::decode(golden.at("upkeep"), read));
  EXPECT_TRUE(read == record);
  EXPECT_TRUE(std::get<node::ChangeRequest>(node::decode_frame(golden.at("permit-request")).value()).change ==
              request.change);
  golden.at("upkeep")[0] = 2;
  EXPECT_FALSE(node::decode(golden.at("upkeep"), read)) << "a later version must be refused";
}

TEST(Placement, IsWrittenAndReadAsItWas) {
  const node::Placement placement{.zone = "east-1", .leader_priority = 100};
  expect_golden_text("7/placement.txt", "Zones, replicas and the election timeout: docs/internals/replica.md",
                     {{"placement-key", node::placement_record_key(NodeId(0x1f))},
                      {"replica-key", node::replica_record_key(NodeId(0x1f))},
                      {"timeout-key", std::string(node::kElectionTimeoutSettingKey)},
                      {"placement", node::encode(placement)},
                      {"replica", std::string(node::kReplicaRecordValue)}});
  std::string golden = read_golden_text("7/placement.txt").at("placement");
  node::Placement read;
  EXPECT_TRUE(node::decode(golden, read));
  EXPECT_TRUE(read == placement);
  golden[0] = 2;
  EXPECT_FALSE(node::decode(golden, read)) << "a later version must be refused";
}

}  // namespace
}  // namespace conclave::compat
