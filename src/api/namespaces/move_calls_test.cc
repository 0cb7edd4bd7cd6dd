// The calls of conclave/v1/move.proto that work on any prefix, and lists among many namespaces.
#include "api/testing/namespaces.h"
#include "conclave/v1/move.pb.h"

namespace conclave::api {
namespace {

class MoveCallsTest : public testing::NamespacesFixture {
 protected:
  static constexpr std::string_view kHolders = "/conclave.v1.Moves/Holders";
  static constexpr std::string_view kExport = "/conclave.v1.Moves/Export";
  static constexpr std::string_view kImport = "/conclave.v1.Moves/Import";
  // It holds while the key does not exist.
  static constexpr std::string_view kFence = "fence { key: 'marker' }";

  std::string import_facts(const std::string& facts) {
    return reason("", kImport, fmt::format("{} {}", kFence, facts));
  }
  std::vector<std::string> exported(const std::string& prefix) {
    std::vector<std::string> facts;
    v1::ExportFacts request;
    request.set_prefix(prefix);
    do {
      const auto page = call("", kExport, request.ShortDebugString())->answer<v1::FactPage>();
      for (const v1::Fact& fact : page.facts()) facts.push_back(fact.ShortDebugString());
      request.set_cursor(page.cursor());
    } while (!request.cursor().empty());
    return facts;
  }
};

TEST_F(MoveCallsTest, HoldersAreThoseOfThePrefix) {
  for (const int session : {1, 2}) EXPECT_EQ(open_session("", session), "OK");
  call_expecting_ok("", kLocksAcquire, operation(1, "acquire { names: 'a' lock_delay_ms: 700 }"));
  hold("", 2, "ab");
  const auto list = call("", kHolders, "name: 'ann'")->answer<v1::HolderList>();
  EXPECT_EQ(list.ShortDebugString(), R"(holders { lease: 1 key: "a/1" ttl_ms: 60000 lock_delay_ms: 700 })");
}

TEST_F(MoveCallsTest, AClaimThatHasLostItsLeaseIsStillAHolder) {
  cluster_.grant(60, 7);
  for (const int lease : {7, 0}) cluster_.put("a/7", "leader", lease);
  EXPECT_EQ(call("", kHolders, "name: 'ann'")->answer<v1::HolderList>().ShortDebugString(),
            R"(holders { key: "a/7" })");
}

TEST_F(MoveCallsTest, OnlyWhatBelongsToThePrefixIsExported) {
  EXPECT_EQ(import_facts("facts { name: 'a' queue {} } facts { name: 'a.b' queue {} } facts { name: 'a/q' queue {} } "
                         "facts { name: 'ab' queue {} } facts { name: 'a/p' pool { delay_ms: 5 } }"),
            "OK");
  EXPECT_EQ(exported("a/"), (std::vector<std::string>{R"(name: "a/p" pool { delay_ms: 5 })", R"(name: "a" queue { })",
                                                      R"(name: "a/q" queue { })"}));
}

TEST_F(MoveCallsTest, NothingChangesWithoutTheFence) {
  EXPECT_EQ(import_facts("facts { name: 'a/q' queue {} }"), "OK");
  call_expecting_ok("", kPut, put_of("marker"));
  EXPECT_EQ(import_facts("facts { name: 'a/r' queue {} }"), "GUARD_FAILED");
  EXPECT_EQ(exported("a/").size(), 1U);
}

TEST_F(MoveCallsTest, BadFactsAreRefused) {
  call_expecting_ok("", kPut, put_of("a/q/t"));
  call_expecting_ok("", kPoolsCreate, "name: 'a/p'");
  for (const char* const fact :
       {"name: 'a/q' task: 't'", "name: 'a/q' task: 'absent' due_in_ms: 1", "name: 'a/q' task: 'x/y' done_for_ms: 1",
        "name: 'a/q' task: 't' due_in_ms: 34560000001", "name: 'a/q' task: 't' failures { attempts: 1001 }",
        "name: 'a/p' queue {}", "name: 'a/q' queue { attempts: 0 }", "name: 'a/r' pool { ends: true }", "queue {}"}) {
    EXPECT_EQ(import_facts(fmt::format("facts {{ {} }}", fact)), "INVALID_REQUEST") << fact;
  }
  EXPECT_EQ(reason("", kExport, "prefix: 'a/' cursor: '\\377'"), "OK");
}

TEST_F(MoveCallsTest, ATeamFindsItsQueueBehindThousandsThatAreHidden) {
  for (int page = 0; page < 20; ++page) {
    std::string facts;
    for (int i = 0; i < 128; ++i) facts += fmt::format("facts {{ name: 'a/{}-{}' queue {{}} }}", page, i);
    ASSERT_EQ(import_facts(facts), "OK");
  }
  EXPECT_EQ(import_facts("facts { name: 'b/q' queue {} }"), "OK");
  enable();
  const auto asked = call("bob", "/conclave.v1.Queues/List", "");
  cluster_.advance(std::chrono::seconds(1));
  const auto list = asked->answer<v1::QueueList>();
  ASSERT_EQ(list.queues_size(), 1);
  EXPECT_EQ(list.queues(0).name(), "b/q");
  EXPECT_TRUE(list.partial());
}

}  // namespace
}  // namespace conclave::api
