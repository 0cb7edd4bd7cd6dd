// The last change of a setting wins, whether a service's code or an operator made it.
#include "api/testing/namespaces.h"
#include "conclave/v1/move.pb.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;

class DeclarationsTest : public testing::NamespacesFixture {
 protected:
  // Returns the settings that are in force afterwards.
  std::string change(const std::string& method, const std::string& request, const std::string& name = "a/x") {
    call_expecting_ok("", "/conclave.v1." + method, "name: '" + name + "' " + request);
    const auto key = keyspace::KeyspaceView(cluster_.keyspace(server_id_))
                         .get((method.starts_with("Pools") ? "/.conclave/pools/" : "/.conclave/queues/") + name);
    std::string text(key ? key->value : "none");
    std::erase(text, '"');
    return text;
  }
  std::string declare(const std::string& settings, const std::string& declarer = "") {
    return change("Queues/Declare", "settings { " + settings + " } declarer { " + declarer + " }");
  }
  void tune(const std::string& settings) { change("Queues/Update", "settings { " + settings + " }"); }
  bool is_remembered() { return cluster_.keyspace(server_id_).system_record("declared/a/x") != nullptr; }
};

TEST_F(DeclarationsTest, OnlyWhatTheCodeHasChangedTakesEffect) {
  EXPECT_EQ(declare("attempts: 5 running_max: 2 paused: true"), "{attempts:5,running_max:2}");
  tune("running_max: 9 paused: true");
  const LogIndex before = cluster_.keyspace(server_id_).applied();
  EXPECT_EQ(declare("attempts: 5 running_max: 2 paused: false"), "{attempts:5,running_max:9,paused:true}");
  EXPECT_EQ(cluster_.keyspace(server_id_).applied(), before) << "a restart writes nothing";
  tune("paused: false");
  EXPECT_EQ(declare("attempts: 3 running_max: 2"), "{attempts:3,running_max:9}");
  EXPECT_EQ(declare(""), "{attempts:3,running_max:9}");
  EXPECT_EQ(declare("attempts: 3 running_max: 2"), "{attempts:3,running_max:9}");
  EXPECT_EQ(declare("running_max: 0"), "{attempts:3}");
  tune("backoff_max_ms: 10");
  EXPECT_EQ(declare("backoff_ms: 50"), "{attempts:3,backoff_ms:50,backoff_max_ms:50}");
}

TEST_F(DeclarationsTest, TheFirstOneFillsInOnlyWhatIsUnset) {
  change("Queues/Create", "settings { attempts: 7 backoff_max_ms: 10 }");
  EXPECT_EQ(declare("attempts: 5 backoff_ms: 50"), "{attempts:7,backoff_ms:10,backoff_max_ms:10}");
  change("Pools/Create", "settings { delay_ms: 7 }", "a/p");
  EXPECT_EQ(change("Pools/Declare", "delay_ms: 1 rejoin_ms: 2", "a/p"), "{delay_ms:7,rejoin_ms:2}");
  EXPECT_EQ(change("Pools/Declare", "delay_ms: 1 rejoin_ms: 0", "a/p"), "{delay_ms:7}");
}

TEST_F(DeclarationsTest, AnOldCopyThatStartedLastCountsUntilItIsGone) {
  for (const int64_t session : {5, 6}) ASSERT_EQ(open_session("", session), "OK");
  declare("attempts: 2", "session: 5");
  declare("attempts: 1", "session: 6");
  EXPECT_EQ(declare("attempts: 2", "session: 5 again: true"), "{attempts:1}");
  call_expecting_ok("", kSessionsClose, identity(6));
  EXPECT_EQ(declare("attempts: 2", "session: 5 again: true"), "{attempts:2}");
}

TEST_F(DeclarationsTest, ALimitThatWasRolledBackAndLiftedByHandCanBeAddedAgain) {
  declare("running_max: 1");
  const auto rollback = call("", "/conclave.v1.Queues/Declare", "name: 'a/x'")->answer<v1::Declared>();
  EXPECT_TRUE(rollback.other_settings().contains("running_max"));
  tune("running_max: 0");
  EXPECT_EQ(declare("running_max: 1"), "{running_max:1}");
}

TEST_F(DeclarationsTest, SoCanOneWhoseRollbackStartedBeforeItsReleaseHadEnded) {
  for (const int64_t session : {5, 6}) ASSERT_EQ(open_session("", session), "OK");
  declare("running_max: 1", "session: 5");
  declare("", "session: 6");
  call_expecting_ok("", "/conclave.v1.Queues/Consume", operation(6, "consume { queues: 'a/x' capacity: 1 }"));
  call_expecting_ok("", kSessionsClose, identity(5));
  tune("running_max: 0");
  EXPECT_EQ(declare("running_max: 1"), "{running_max:1}");
}

TEST_F(DeclarationsTest, AnOperatorsValueOutlastsRestartsBesideAServiceWithoutSettings) {
  for (const int64_t session : {5, 6, 7}) ASSERT_EQ(open_session("", session), "OK");
  declare("running_max: 1", "session: 5");
  declare("running_max: 1", "session: 7");
  call_expecting_ok("", kSessionsClose, identity(5));
  declare("", "session: 6");
  tune("running_max: 9");
  call_expecting_ok("", kSessionsClose, identity(7));
  declare("", "session: 6");
  EXPECT_EQ(declare("running_max: 1"), "{running_max:9}");
}

TEST_F(DeclarationsTest, AnOperatorsValueOutlastsAStopAndTheEndOfOneCopy) {
  for (const int64_t session : {5, 6, 7}) ASSERT_EQ(open_session("", session), "OK");
  declare("running_max: 1");
  tune("running_max: 8");
  EXPECT_EQ(declare("running_max: 1", "session: 5"), "{running_max:8}");
  declare("running_max: 1", "session: 7");
  declare("", "session: 6");
  call_expecting_ok("", kSessionsClose, identity(7));
  tune("running_max: 9");
  EXPECT_EQ(declare("running_max: 1", "session: 5 again: true"), "{running_max:9}");
  EXPECT_EQ(declare("running_max: 1"), "{running_max:9}");
}

TEST_F(DeclarationsTest, AScriptWithoutSettingsThatHasEndedIsNoRollback) {
  ASSERT_EQ(open_session("", 5), "OK");
  declare("running_max: 1", "session: 5");
  declare("");
  call_expecting_ok("", kSessionsClose, identity(5));
  tune("running_max: 9");
  EXPECT_EQ(declare("running_max: 1"), "{running_max:9}");
}

TEST_F(DeclarationsTest, ManyAtOnceDoNotExceedTheLimitOfQueues) {
  call_expecting_ok("", kUpdate, "name: 'ann' limits { queues: 3 }");
  std::vector<std::unique_ptr<testing::FakeCall>> calls;
  calls.reserve(20);
  for (int i = 0; i < 20; ++i)
    calls.push_back(send("", "/conclave.v1.Queues/Declare", fmt::format("name: 'a/q{}'", i % 10)));
  cluster_.advance(1s);
  EXPECT_EQ(std::ranges::count_if(calls, [](const auto& each) { return each->ok(); }), 6);
}

TEST_F(DeclarationsTest, ItIsDeletedWithItsQueueOrPool) {
  for (const std::string service : {"Queues", "Pools"}) {
    change(service + "/Declare", "");
    EXPECT_TRUE(is_remembered());
    change(service + "/Delete", "");
    cluster_.advance(1s);
    EXPECT_EQ(change(service + "/Declare", "declarer { again: true }"), "none");
    EXPECT_FALSE(is_remembered()) << service;
  }
}

TEST_F(DeclarationsTest, ItTravelsWithTheFactsOfItsQueue) {
  declare("attempts: 5");
  const auto page = call("", "/conclave.v1.Moves/Export", "prefix: 'a/'")->answer<v1::FactPage>();
  ASSERT_EQ(page.facts_size(), 1);
  change("Queues/Delete", "");
  call_expecting_ok("", kPut, "key: 'fence'");
  call_expecting_ok("", "/conclave.v1.Moves/Import",
                    fmt::format("fence {{ key: 'fence' mod_revision: {} }} facts {{ {} }}",
                                cluster_.keyspace(server_id_).revision(), page.facts(0).ShortDebugString()));
  EXPECT_EQ(declare("attempts: 3"), "{attempts:3}");
  EXPECT_FALSE(call("", "/conclave.v1.Queues/Describe", "name: 'a/x'")->answer<v1::QueueDescription>().is_open());
}

TEST_F(DeclarationsTest, APostponedTaskThatIsImportedIsNotRetrying) {
  declare("open: true");
  call_expecting_ok("", kPut, "key: 'a/x/task'");
  call_expecting_ok("", kPut, "key: 'fence'");
  call_expecting_ok(
      "", "/conclave.v1.Moves/Import",
      fmt::format("fence {{ key: 'fence' mod_revision: {} }} facts {{ name: 'a/x' task: 'task' failures {{}} }} "
                  "facts {{ name: 'a/x' task: 'task' due_in_ms: 60000 }}",
                  cluster_.keyspace(server_id_).revision()));
  const auto queue = call("", "/conclave.v1.Queues/Describe", "name: 'a/x'")->answer<v1::QueueDescription>();
  EXPECT_EQ(queue.later(), 1);
  EXPECT_EQ(queue.retrying(), 0);
}

}  // namespace
}  // namespace conclave::api
