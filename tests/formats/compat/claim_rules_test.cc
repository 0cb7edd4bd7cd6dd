// The state machine's rules about claims (keyspace/commands/claim_order.h), as frozen with feature level 10. A server
// that decides one entry of this log otherwise diverges from release 0.5.
#include <cstdint>
#include <string>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "coordination/common/command_builder.h"
#include "coordination/common/recipe.h"
#include "etcd/rpc.pb.h"
#include "keyspace/commands/command.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/keyspace.h"
#include "keyspace/tables/feature_record.h"
#include "tests/formats/compat/golden.h"

namespace conclave::compat {
namespace {

// Session 5 has the lease 5. The leases 7, 8 and -9 are those of etcd's clients.
Named log_of_claim_rules() {
  using coordination::CommandBuilder;
  using keyspace::CommandKind;
  Named log;
  const auto add = [&](const char* name, CommandKind kind, const std::string& body) {
    log.emplace_back(name, keyspace::encode_command({.kind = kind}, body).view());
  };
  const auto run = [&](const char* name, const CommandBuilder& command) {
    add(name, CommandKind::kInternal, command.build());
  };
  const auto put = [&](const char* name, const char* key, int64_t lease, const std::string& value = {}) {
    etcdserverpb::PutRequest request;
    request.set_key(key);
    request.set_value(value);
    request.set_lease(lease);
    add(name, CommandKind::kPut, request.SerializeAsString());
  };
  const auto recipe = [&](const char* name, const char* key) {
    add(name, CommandKind::kTxn, coordination::encode_claim(key, "", LeaseId(7)));
  };
  const std::string three_holders{'\0', '3'};
  const std::string secret(keyspace::kSecretHashBytes, 's');
  std::string opening;
  keyspace::encode(
      {.session = SessionId(5), .lease = LeaseId(5), .ttl_ms = 9000, .secret_hash = secret, .description = "five"},
      opening);
  add("session", CommandKind::kSessionOpen, opening);
  for (const int64_t lease : {7, 8, -9, 26}) run("lease", CommandBuilder().grant(LeaseId(lease), 9000));

  for (const char* key : {"old/7", "old/17", "word/config", "zero/07"}) {
    put("old_key", key, 7);
    put("moves_unrecorded_below_level_10", key, 8);
  }
  put("old_key_written_once", "once/17", 7);
  for (const int64_t lease : {7, 5}) put("old_member", "member/17", lease);
  for (const int64_t lease : {5, 0}) put("session_claim_is_unprotected_below_level_10", "early/5", lease);
  run("level_10", CommandBuilder().put_record(keyspace::kFeatureLevelRecordKey, "\x0a", {}));
  put("old_head_counts_as_claim", "old/7", 8);
  for (const char* key : {"old/17", "word/config", "zero/07", "once/17", "member/17"})
    put("other_old_key_is_data", key, 0);
  for (const int64_t lease : {7, 8, 0}) put("newer_key_is_data", "new/17", lease);

  put("data", "a/config", 0);
  put("session_claim", "a/5", 5);
  put("data_jumps_the_line", "a/config", 7);
  for (const int64_t lease : {0, 7}) put("data_joins_at_the_end", "a/later", lease);
  for (const int64_t lease : {0, 7}) put("session_claim_changes_its_lease", "a/5", lease);
  put("session_claim_changes_its_limit", "a/5", 5, three_holders);
  put("session_claim_changes_its_value", "a/5", 5, "edited");

  put("data", "b/config", 0);
  put("etcd_claim", "b/7", 7);
  put("data_jumps_a_line_of_etcd", "b/config", 8);
  put("etcd_claim_changes_its_limit", "b/7", 7, three_holders);
  for (const int64_t lease : {8, 7, 0}) put("etcd_claim_moves", "b/7", lease);
  put("moved_claim_changes_its_limit", "b/7", 0, three_holders);
  for (const int64_t lease : {-9, 0}) put("negative_claim_moves", "c/-9", lease);
  run("moved_claim_is_in_line_without_a_lease", CommandBuilder().if_no_claim_created_after("c/", Revision(1)));
  run("moved_claim_is_deleted", CommandBuilder().erase("c/-9"));
  run("no_newer_claim", CommandBuilder().if_no_claim_created_after("c/", Revision(1)));
  for (const int64_t lease : {26, 0}) put("decimal_key_is_data", "d/26", lease);

  put("data", "e/7", 0);
  recipe("recipe_finds_a_key_without_a_lease", "e/7");
  put("data", "e/7", 8);
  add("transaction_puts_either_way", CommandKind::kTxn, [] {
    etcdserverpb::TxnRequest txn;
    EXPECT_TRUE(txn.ParseFromString(coordination::encode_claim("e/7", "", LeaseId(7))));
    *txn.mutable_failure() = txn.success();
    return txn.SerializeAsString();
  }());
  recipe("recipe_finds_its_claim", "e/7");
  put("data", "f/7", 8);
  recipe("recipe_adopts_a_leased_key", "f/7");

  put("member", "g/w", 5);
  run("member_heads_the_line", CommandBuilder().if_no_group("g/"));
  run("claim_or_data_heads_the_line", CommandBuilder().if_no_group("a/").if_no_group("b/"));
  run("lock_delay", CommandBuilder()
                        .grant(LeaseId(6), 9000)
                        .move("a/5", LeaseId(6))
                        .put_record("timer/lock/6", "", LeaseId(6))
                        .revoke(LeaseId(5)));
  put("delayed_claim_changes_its_lease", "a/5", 0);
  put("data_jumps_a_delayed_claim", "a/config", 7);
  run("records_end_with_the_new_lease", CommandBuilder().revoke(LeaseId(8)));
  return log;
}

TEST(ClaimRules, TheLogIsWrittenAsItWas) {
  expect_golden_text("10/claim-rules-log.txt", "Entries that meet each rule about claims", log_of_claim_rules());
}

TEST(ClaimRules, EachEntryHasTheOutcomeThatItHad) {
  keyspace::Keyspace state;
  std::string outcomes =
      "# For each entry of claim-rules-log.txt: the digest, whether it took effect, and the records that it changed\n";
  uint64_t index = 0;
  for (const auto& [name, entry] : parse_text(read_golden("10/claim-rules-log.txt"))) {
    bool done = state.apply(LogIndex(++index), Term(1), SharedBytes::copy_of(entry));
    while (!done) done = state.run_slice();
    outcomes += fmt::format("{:016x} {} {}", state.digest(), name,
                            state.reply().error == keyspace::ErrorId::kNone ? "applied" : "refused");
    for (const auto& record : state.effects().records)
      outcomes += fmt::format(" {}{}", record.deleted ? '-' : '+', record.key);
    outcomes += '\n';
  }
  const std::string file = "10/claim-rules-outcomes.txt";
  if (is_rewriting()) expect_golden(file, outcomes);
  EXPECT_EQ(outcomes, read_golden(file));
  EXPECT_NE(state.system_record("moved-claims-since"), nullptr);
  EXPECT_NE(state.system_record("moved-claim/b/7"), nullptr);
}

}  // namespace
}  // namespace conclave::compat
