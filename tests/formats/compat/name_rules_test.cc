// The state machine's rules about the owners of names (keyspace/commands/name_owner.h), as frozen with feature
// level 13.
#include <cstdint>
#include <string>

#include <fmt/format.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "coordination/common/command_builder.h"
#include "etcd/rpc.pb.h"
#include "keyspace/commands/command.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/keyspace.h"
#include "keyspace/snapshot.h"
#include "keyspace/tables/feature_record.h"
#include "tests/formats/compat/golden.h"

namespace conclave::compat {
namespace {

template <class Request>
std::string serialised(const std::string& text) {
  Request request;
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &request)) << text;
  return request.SerializeAsString();
}

// Session 5 has the lease 5. The lease 7 is that of an etcd client.
Named log_of_name_rules() {
  using coordination::CommandBuilder;
  using keyspace::CommandKind;
  Named log;
  const auto add = [&](const char* name, CommandKind kind, const std::string& body) {
    log.emplace_back(name, keyspace::encode_command({.kind = kind}, body).view());
  };
  const auto run = [&](const char* name, const CommandBuilder& command) {
    add(name, CommandKind::kInternal, command.build());
  };
  const auto put = [&](const char* name, const char* text) {
    add(name, CommandKind::kPut, serialised<etcdserverpb::PutRequest>(text));
  };
  const auto erase = [&](const char* name, const char* text) {
    add(name, CommandKind::kDeleteRange, serialised<etcdserverpb::DeleteRangeRequest>(text));
  };
  const auto txn = [&](const char* name, const char* text) {
    add(name, CommandKind::kTxn, serialised<etcdserverpb::TxnRequest>(text));
  };
  const std::string secret(keyspace::kSecretHashBytes, 's');
  std::string opening;
  keyspace::encode({.session = SessionId(5), .lease = LeaseId(5), .ttl_ms = 9000, .secret_hash = secret}, opening);
  add("session", CommandKind::kSessionOpen, opening);
  run("lease", CommandBuilder().grant(LeaseId(7), 9000));
  const CommandBuilder keys = CommandBuilder().put("lock/5", "", LeaseId(5)).put("group/m", "", LeaseId(5));

  run("level_12", CommandBuilder(keys).put_record(keyspace::kFeatureLevelRecordKey, "\x0c", {}));
  erase("claim_is_unprotected_below_level_13", "key: 'lock/5'");
  erase("member_is_unprotected_below_level_13", "key: 'group/' range_end: 'group0'");
  run("keys", keys);
  put("member_loses_its_lease_below_level_13", "key: 'group/m'");

  run("level_13", CommandBuilder(keys).put_record(keyspace::kFeatureLevelRecordKey, "\x0d", {}));
  erase("claim", "key: 'lock/5'");
  erase("range_with_a_claim", "key: 'lock' range_end: '\\0'");
  txn("claim_in_the_chosen_branch", "success { request_txn { success { request_delete_range { key: 'lock/5' } } } }");
  txn("claim_in_the_other_branch", "failure { request_delete_range { key: 'lock/5' } }");
  erase("range_with_a_member", "key: 'group/' range_end: 'group0'");
  put("member_loses_its_lease", "key: 'group/m'");
  put("member_changes_its_lease", "key: 'group/m' lease: 7");
  put("member_changes_its_value", "key: 'group/m' value: 'v' ignore_lease: true");
  erase("single_member", "key: 'group/m'");
  for (const char* text : {"key: 'etcd/7' lease: 7", "key: 'etcd' lease: 5", "key: 'etcd'", "key: 'etcd/' lease: 5"})
    put("no_claim_or_member_of_a_session", text);
  erase("range_without_either", "key: 'etcd' range_end: 'etcd0'");

  for (const char* text : {"key: 'q/'", "key: 'q/deeper/x'", "key: 'q/leased' lease: 7", "key: 'data/x'"})
    put("key", text);
  run("plain_child", CommandBuilder().if_no_plain_child("data/"));
  run("no_plain_child", CommandBuilder()
                            .if_no_plain_child("q/")
                            .put("/.conclave/queues/q", "{}", {})
                            .put_record("closed/q", "\2", {})
                            .put_record("closed/r", "\1", {})
                            .put("q/task", "", {}));
  for (const char* text : {"key: 'q/new'", "key: 'q/task'", "key: 'q/task' lease: 7", "key: 'q/leased'", "key: 'r/x'"})
    put("put_below_a_closed_queue", text);
  put("dead_letter", "key: 'q.dead/x'");
  for (const char* text : {"key: 'q/'", "key: 'q/deeper/y'", "key: 'q/new' lease: 7", "key: 'r.dead/x'"})
    put("put_beside_the_tasks", text);
  txn("transaction", "success { request_put { key: 'q/t' } } success { request_put { key: 'r/.every/t.once/last' } }");
  txn("every", "success { request_put { key: 'q/t' } } success { request_put { key: 'q/.every/t.once/last' } }");
  txn("restore", "compare { key: '/.conclave/queues/q' version: 1 } success { request_put { key: 'q.dead/t' } }");
  erase("range_with_a_task", "key: 'q/' range_end: 'q0'");
  erase("range_with_a_dead_letter", "key: 'q.' range_end: 'q/'");
  erase("range_with_a_declaration", "key: '/' range_end: '0'");
  erase("single_task", "key: 'q/t'");
  run("opened", CommandBuilder().erase_record("closed/q"));
  put("put_below_an_open_queue", "key: 'q/x'");
  erase("range_of_an_open_queue", "key: 'q' range_end: 'q0'");

  run("lock_delay", CommandBuilder()
                        .grant(LeaseId(6), 9000)
                        .move("lock/5", LeaseId(6))
                        .put_record("timer/lock/6", "", LeaseId(6))
                        .revoke(LeaseId(5)));
  erase("delayed_claim", "key: 'lock/5'");
  return log;
}

void apply_in_slices(keyspace::Keyspace& state, const std::string& entry, uint32_t units) {
  bool done = state.apply(state.applied().next(), Term(1), SharedBytes::copy_of(entry), units);
  while (!done) done = state.run_slice(units);
}

std::string outcome_of_entry(const keyspace::Keyspace& state, const keyspace::Reply& reply, const std::string& name) {
  const bool is_refused = reply.error != keyspace::ErrorId::kNone;
  return fmt::format("{:016x} {} {}\n", state.digest(), name, is_refused ? "refused for " + reply.body : "applied");
}

constexpr std::string_view kNameOutcomesHead = "# For each entry of name-rules-log.txt: the digest, and its outcome\n";

TEST(NameRules, TheLogIsWrittenAsItWas) {
  expect_golden_text("13/name-rules-log.txt", "Entries that meet each rule about the owners of names",
                     log_of_name_rules());
}

TEST(NameRules, EachEntryHasTheOutcomeThatItHadInSlicesOfAnySize) {
  const std::string file = "13/name-rules-outcomes.txt";
  for (const uint32_t units : {keyspace::kWorkUnitsPerSlice, 1U, 2U}) {
    keyspace::Keyspace state;
    std::string outcomes(kNameOutcomesHead);
    for (const auto& [name, entry] : parse_text(read_golden("13/name-rules-log.txt"))) {
      apply_in_slices(state, entry, units);
      outcomes += outcome_of_entry(state, state.reply(), name);
    }
    if (is_rewriting()) expect_golden(file, outcomes);
    EXPECT_EQ(outcomes, read_golden(file)) << units;
  }
}

TEST(NameRules, AServerThatHasLoadedASnapshotDecidesAlike) {
  keyspace::Keyspace state;
  std::string outcomes(kNameOutcomesHead);
  for (const auto& [name, entry] : parse_text(read_golden("13/name-rules-log.txt"))) {
    std::string bytes;
    ASSERT_TRUE(keyspace::SnapshotReader(state).read(bytes));
    keyspace::Keyspace copy;
    keyspace::SnapshotLoader loader(copy);
    ASSERT_TRUE(loader.feed(bytes) && loader.finish());
    for (keyspace::Keyspace* const each : {&state, &copy}) apply_in_slices(*each, entry, keyspace::kWorkUnitsPerSlice);
    outcomes += outcome_of_entry(copy, copy.reply(), name);
  }
  EXPECT_EQ(outcomes, read_golden("13/name-rules-outcomes.txt"));
}

}  // namespace
}  // namespace conclave::compat
