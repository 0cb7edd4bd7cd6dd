// What the other logins of a team, and strangers, may do with its sessions.
#include "api/testing/namespaces.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;

// Session 5 is ann's. bob is of another team, until a test gives him rights in hers.
class TeamSessionsTest : public testing::NamespacesFixture {
 protected:
  void SetUp() override {
    enable();
    ASSERT_EQ(open_session("ann", 5), "OK");
  }
  // Returns whether bob may list, describe and kill the session, as three digits.
  std::string bobs_rights(int64_t session = 5) {
    const auto list = call("bob", "/conclave.v1.Sessions/List", "")->answer<v1::SessionList>();
    std::string digits = std::to_string(std::ranges::count(list.sessions(), session, &v1::SessionDescription::session));
    for (const char* method : {"/conclave.v1.Sessions/Describe", "/conclave.v1.Sessions/Kill"})
      digits += call("bob", method, fmt::format("session: {}", session))->ok() ? '1' : '0';
    return digits;
  }
  std::unique_ptr<testing::FakeCall> bob_breaks(int64_t token) {
    return call("bob", "/conclave.v1.Locks/Break", fmt::format("name: 'a/lock' token: {}", token));
  }
  void renew_for(Duration time) {
    for (; time > 0s; time -= 10s) {
      (void)call("ann", kSessionsKeepAlive, "identity { " + identity(5) + " }");
      cluster_.advance(10s);
    }
  }
};

TEST_F(TeamSessionsTest, OnlyTheRightToTheWholeNamespaceCounts) {
  EXPECT_EQ(bobs_rights(), "000");
  grant("bob", "a/lock");
  EXPECT_EQ(bobs_rights(), "000") << "although it is empty";
  (void)hold("ann", 5, "a/lock");
  EXPECT_EQ(bobs_rights(), "000");
  grant("bob", "a", "READ");
  EXPECT_EQ(bobs_rights(), "000");
  grant("bob", "a");
  grant("ann", "a.workers");
  call_expecting_ok("ann", kPoolsCreate, "name: 'a'");
  call_expecting_ok("ann", kPoolsServe, operation(5, "serve { pool: 'a' worker: 'w' }"));
  call_expecting_ok("ann", kQueuesCreate, "name: 'a/q' settings { open: true }");
  call_expecting_ok("ann", kQueuesConsume, operation(5, "consume { queues: 'a/q' capacity: 1 }"));
  call_expecting_ok("ann", kPut, "key: 'a/q/task'");
  ASSERT_TRUE(exists("/.conclave/owned/a/q/task"));
  EXPECT_EQ(outcome("bob", kPut, "key: 'a/x' lease: 5"), testing::kDenied) << "he may not use it";
  EXPECT_EQ(bobs_rights(), "111");
  EXPECT_FALSE(exists("a/lock/5"));
}

TEST_F(TeamSessionsTest, AnythingOutsideTheNamespaceProtectsASession) {
  grant("bob", "a");
  grant("ann", "shared");
  for (const int64_t session : {6, 7, 8}) ASSERT_EQ(open_session("ann", session), "OK");
  (void)hold("ann", 5, "shared/lock");
  call_expecting_ok("ann", kQueuesConsume, operation(6, "consume { queues: ['a/q', 'shared/q'] capacity: 1 }"));
  for (const int64_t session : {5, 7}) {
    call_expecting_ok("ann", "/conclave.v1.Elections/Campaign",
                      operation(session, "campaign { name: 'shared/lead' } answer_when_claimed: true"));
  }
  for (const int64_t session : {5, 6, 7}) EXPECT_EQ(bobs_rights(session), "000") << session;
  EXPECT_EQ(bobs_rights(8), "111");
}

TEST_F(TeamSessionsTest, AColleaguesBreakWaitsForTheExpiry) {
  grant("bob", "a");
  const auto breaking = bob_breaks(hold("ann", 5, "a/lock"));
  renew_for(100s);
  EXPECT_TRUE(exists("a/lock/5"));
  renew_for(30s);
  EXPECT_EQ(breaking->outcome(), "OK");
  EXPECT_FALSE(exists("a/lock/5"));
}

TEST_F(TeamSessionsTest, ABreakMayBeRetriedAfterASignOut) {
  grant("bob", "a");
  const auto breaking = bob_breaks(hold("ann", 5, "a/lock"));
  call_expecting_ok("root", kAuthSignOut, "name: 'bob'");
  renew_for(130s);
  EXPECT_TRUE(breaking->outcome().starts_with("14 NO_QUORUM")) << breaking->outcome();
  EXPECT_TRUE(exists("a/lock/5"));
}

TEST_F(TeamSessionsTest, TheRightToTheNameOnlyAsks) {
  grant("bob", "a/lock");
  const int64_t token = hold("ann", 5, "a/lock");
  const auto ignored = bob_breaks(token);
  renew_for(130s);
  EXPECT_TRUE(ignored->outcome().starts_with("7 PERMISSION_DENIED")) << ignored->outcome();
  const auto heard = bob_breaks(token);
  EXPECT_EQ(release("ann", 5, "a/lock", token), "OK");
  cluster_.advance(1s);
  EXPECT_TRUE(heard->answer<v1::BreakOutcome>().held());
}

}  // namespace
}  // namespace conclave::api
