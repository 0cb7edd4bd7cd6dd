// Creating, describing, closing and deleting namespaces.
#include "api/testing/namespaces.h"
#include "api/testing/sessions_fixture.h"

namespace conclave::api {
namespace {

using NamespaceCallsTest = testing::NamespacesFixture;

TEST_F(NamespaceCallsTest, BadRequestsAreRefusedWithTheirCause) {
  for (const char* const name : {"", "default", "root", "monitor", "backup", "a b", "-a", "a/b", "a\\\"b"}) {
    EXPECT_EQ(reason("", kCreate, fmt::format("name: '{}'", name)), "INVALID_NAME") << name;
  }
  EXPECT_EQ(reason("", kCreate, "name: 'ann'"), "NAMESPACE_EXISTS");
  EXPECT_EQ(reason("", kCreate, "name: 'x' prefix: 'a/x/'"), "PREFIX_OVERLAPS");
  EXPECT_EQ(reason("", kCreate, "name: 'x' prefix: 'a'"), "PREFIX_OVERLAPS");
  EXPECT_EQ(reason("", kCreate, "name: 'x' prefix: '/'"), "INVALID_REQUEST");
  EXPECT_EQ(reason("", kCreate, "name: 'x' prefix: 'x\\377'"), "INVALID_REQUEST");
  EXPECT_EQ(reason("", kCreate, "name: 'x' limits { pools: 1001 }"), "INVALID_REQUEST");
  EXPECT_EQ(reason("", kUpdate, "name: 'ann' limits { stored_bytes: 18446744073709551615 }"), "INVALID_REQUEST");
  EXPECT_EQ(reason("", kUpdate, "name: 'default'"), "INVALID_REQUEST");
  EXPECT_EQ(reason("", kDelete, "name: 'x'"), "NO_SUCH_NAMESPACE");
  EXPECT_EQ(reason("", kList, "name: 'x'"), "NO_SUCH_NAMESPACE");
}

TEST_F(NamespaceCallsTest, WhatExistsIsCountedAndStaysWhenTheNamespaceGoes) {
  for (int i = 0; i < 3; ++i) call_expecting_ok("", kPut, put_of(fmt::format("c/{}", i), 100));
  call_expecting_ok("", kPoolsCreate, "name: 'c/pool'");
  call_expecting_ok("", kPut, put_of("c0"));
  const v1::NamespaceUsage before = describe("default").usage();
  call_expecting_ok("", kCreate, "name: 'c'");
  const v1::NamespaceUsage usage = describe("c").usage();
  EXPECT_EQ(usage.keys(), 4U);
  EXPECT_EQ(usage.pools(), 1U);
  EXPECT_EQ(describe("default").usage().keys(), before.keys() - 4);
  call_expecting_ok("", kDelete, "name: 'c'");
  EXPECT_TRUE(exists("c/0"));
  EXPECT_EQ(describe("default").usage().keys(), before.keys());
}

TEST_F(NamespaceCallsTest, AnUpdateChangesOnlyTheLimitsThatItNames) {
  limit_ann("sessions: 5 leases: 6");
  limit_ann("leases: 0 watches: 7");
  EXPECT_EQ(describe("ann").limits().ShortDebugString(), "sessions: 5 watches: 7");
}

TEST_F(NamespaceCallsTest, AUserSeesOnlyItsOwnAndIsNotToldThatOthersAreAbsent) {
  enable();
  const auto list = call("ann", kList, "")->answer<v1::NamespaceList>();
  ASSERT_EQ(list.namespaces_size(), 1);
  EXPECT_EQ(list.namespaces(0).name(), "ann");
  EXPECT_EQ(reason("ann", kList, "name: 'bob'"), "PERMISSION_DENIED");
  EXPECT_EQ(reason("ann", kList, "name: 'x'"), "PERMISSION_DENIED");
  EXPECT_EQ(reason("ann", kUpdate, "name: 'ann' limits { sessions: 0 }"), "PERMISSION_DENIED");
}

TEST_F(NamespaceCallsTest, MetricsShowUsageLimitsAndRefusals) {
  enable();
  limit_ann("sessions: 1");
  EXPECT_EQ(open_session("ann", 5), "OK");
  EXPECT_EQ(open_session("ann", 6), "NO_SPACE");
  const std::string metrics = metrics_of(cluster_.service(server_id_));
  for (const char* const line :
       {R"(sessions{name="ann"} 1)", R"(sessions{name="bob"} 0)", R"(writes_total{name="ann"} 1)",
        R"(limit{name="ann",limit="sessions"} 1)", R"(refusals_total{name="ann",limit="sessions"} 1)"}) {
    EXPECT_TRUE(metrics.contains(fmt::format("\nconclave_namespace_{}\n", line))) << line;
  }
}

TEST_F(NamespaceCallsTest, AClosedNamespaceMayOnlyGiveBack) {
  enable();
  call_expecting_ok("ann", kPut, put_of("a/1"));
  EXPECT_EQ(open_session("ann", 5), "OK");
  const int64_t token = hold("ann", 5, "a/lock");
  const auto watch = call("ann", kWatch, "create_request { key: 'a/1' }");
  grant("bob", "a");
  call_expecting_ok("root", kUpdate, "name: 'ann' closed: true");
  EXPECT_TRUE(watch->ended());
  for (const char* const user : {"ann", "bob"}) {
    EXPECT_EQ(outcome(user, kPut, put_of("a/1")), testing::kDenied) << user;
    EXPECT_EQ(outcome(user, kRange, "key: 'a/1'"), testing::kDenied) << user;
    EXPECT_EQ(outcome(user, kDeleteRange, "key: 'a/1'"), testing::kDenied) << user;
  }
  EXPECT_EQ(open_session("ann", 6), "NAMESPACE_CLOSED");
  EXPECT_EQ(release("ann", 5, "a/lock", token), "OK");
  call_expecting_ok("bob", kPut, put_of("b/1"));
  call_expecting_ok("root", kPut, put_of("a/1"));
  call_expecting_ok("root", kUpdate, "name: 'ann' closed: false");
  call_expecting_ok("ann", kPut, put_of("a/1"));
}

TEST_F(NamespaceCallsTest, AWriteThatWaitedWhileItsNamespaceClosedHasNoEffect) {
  limit_ann("written_bytes_per_second: 1000");
  call_expecting_ok("", kPut, put_of("a/1", 1500));
  const auto waits = call("", kPut, put_of("a/2"));
  ASSERT_EQ(waits->outcome(), "open");
  call_expecting_ok("", kUpdate, "name: 'ann' closed: true");
  cluster_.advance(5s);
  EXPECT_EQ(waits->outcome(), testing::kDenied);
  EXPECT_FALSE(exists("a/2"));
}

}  // namespace
}  // namespace conclave::api
