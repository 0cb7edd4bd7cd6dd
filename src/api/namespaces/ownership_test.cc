// What a namespace owns beside its prefix: side prefixes and leases without keys.
#include "api/testing/namespaces.h"
#include "api/testing/sessions_fixture.h"
#include "conclave/v1/monitoring.pb.h"
#include "coordination/common/namespace_room.h"

namespace conclave::api {
namespace {

class OwnershipTest : public testing::NamespacesFixture {
 protected:
  explicit OwnershipTest(const Cluster::Options& options = {.servers = 3}) : NamespacesFixture(options) {
    call_expecting_ok("", kUserAdd, "name: 'eve' password: 'eve'");
    call_expecting_ok("", kRoleAdd, "name: 'eve'");
    call_expecting_ok("", kUserGrantRole, "user: 'eve' role: 'eve'");
    grant("eve", "e");
    enable();
    log_in("eve");  // She is in "default".
  }
  // Puts a task into ann's queue "a", and fails it for good.
  void kill_task(const std::string& task) {
    EXPECT_EQ(open_session("ann", 5), "OK");
    call_expecting_ok("ann", kQueuesEnqueue, operation(5, "enqueue { queue: 'a' task: '" + task + "' }"));
    const auto taken = call("ann", kQueuesTake, operation(5, "take { queues: 'a' }"))->answer<v1::TasksTaken>();
    ASSERT_EQ(taken.tasks_size(), 1);
    call_expecting_ok("ann", "/conclave.v1.Queues/Failed",
                      operation(5, fmt::format("failed {{ queue: 'a' task: '{}' token: {} do_not_retry: true }}", task,
                                               taken.tasks(0).task().token())));
  }
  // Returns the text of doctor's finding, or an empty string.
  std::string finding(const std::string& user, const std::string& name) {
    const auto asked = call(user, "/conclave.v1.Monitoring/Diagnose", "");
    cluster_.advance(100ms);
    const auto diagnosis = asked->answer<v1::Diagnosis>();
    std::string text;
    for (const auto& problem : diagnosis.problems()) {
      if (problem.finding().name() == name) text += problem.finding().text();
    }
    return text;
  }
  int listed_leases(const std::string& user) {
    return call(user, kLeaseLeases, "")->answer<etcdserverpb::LeaseLeasesResponse>().leases_size();
  }
  // bob's put reaches a server that has not heard of ann's lease. Returns its outcome.
  std::string put_through_lagging_server() {
    const uint64_t lagging = cluster_.follower();
    cluster_.advance(1s);
    const auto granted = send("ann", kLeaseGrant, "ID: 7 TTL: 60");
    cluster_.turn(server_id_);
    const uint64_t leader = std::exchange(server_id_, lagging);
    const auto put = send("bob", kPut, "key: 'b/x' lease: 7");
    server_id_ = leader;
    cluster_.advance(1s);
    EXPECT_EQ(granted->outcome(), "OK");
    return put->outcome();
  }
};

TEST_F(OwnershipTest, TheDeadLettersOfAQueueNamedLikeThePrefixAreTheNamespaces) {
  kill_task("t");
  EXPECT_TRUE(exists("a.dead/t"));
  EXPECT_EQ(describe("ann").usage().keys(), 2U) << "the queue and the dead letter";
  EXPECT_EQ(describe("default").usage().keys(), 0U);
  EXPECT_EQ(call("ann", "/conclave.v1.Queues/Tasks", "queue: 'a.dead'")->answer<v1::TaskList>().tasks_size(), 1);
  limit_ann("stored_bytes: 1");
  grant("bob", "a.dead");
  EXPECT_EQ(outcome("bob", kPut, put_of("a.dead/more")), kNoSpace);
}

TEST_F(OwnershipTest, NoNamespaceIsCreatedAcrossASidePrefix) {
  for (const char* const prefix : {"a.dead/", "a.once/x/", "a.work", "a."})
    EXPECT_EQ(reason("root", kCreate, fmt::format("name: 'x' prefix: '{}'", prefix)), "PREFIX_OVERLAPS") << prefix;
  call_expecting_ok("root", kCreate, "name: 'c.workers'");
  EXPECT_EQ(reason("root", kCreate, "name: 'c'"), "PREFIX_OVERLAPS");
  call_expecting_ok("root", kCreate, "name: 'a.deadline'");
}

TEST_F(OwnershipTest, AnOverlapOfAnOlderReleaseKeepsItsKeysAndIsReported) {
  call_expecting_ok("root", kPut, put_of("a.dead/t"));
  EXPECT_EQ(finding("root", "namespaces_overlap"), "");
  create_as_older_release("neighbour", "a.dead/");
  EXPECT_EQ(describe("neighbour").usage().keys(), 1U);
  EXPECT_EQ(describe("ann").usage().keys(), 0U);
  EXPECT_TRUE(finding("root", "namespaces_overlap").contains("'ann' overlaps the namespace 'neighbour' in a.dead/"));
  EXPECT_TRUE(finding("ann", "namespaces_overlap").contains("'ann' overlaps another namespace"));

  kill_task("u");
  EXPECT_TRUE(exists("a/u")) << "the task is not lost";
  EXPECT_FALSE(exists("a.dead/u"));
  EXPECT_EQ(call("ann", "/conclave.v1.Queues/Describe", "name: 'a'")->answer<v1::QueueDescription>().dead(), 0);
  EXPECT_TRUE(metrics_of(cluster_.service(server_id_)).contains(R"({queue="a",state="dead"} 0)"));
  EXPECT_NE(finding("ann", "no_dead_letters"), "");

  call_expecting_ok("root", kDelete, "name: 'neighbour'");
  EXPECT_EQ(describe("ann").usage().keys(), 3U);
  EXPECT_EQ(finding("root", "namespaces_overlap") + finding("root", "no_dead_letters"), "");
}

TEST_F(OwnershipTest, AnOwnershipKeyGoesWithItsItemAndNotWithTheKeysBelowThat) {
  grant("eve", "pool/item");
  EXPECT_EQ(outcome("eve", kRange, "key: '/.conclave/owned/pool/item'"), testing::kDenied);
  call_expecting_ok("eve", kRange, "key: '/.conclave/owned/pool/item/x'");
  call_expecting_ok("eve", kRange, "key: '/.conclave/queues/pool/item'");
}

TEST_F(OwnershipTest, ALeaseWithoutKeysIsHiddenFromOtherNamespaces) {
  call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
  for (const std::string user : {"bob", "eve"}) {
    EXPECT_EQ(listed_leases(user), 0);
    EXPECT_EQ(outcome(user, kPut, fmt::format("key: '{}/x' lease: 7", user.front())), testing::kDenied);
    for (const std::string method : {"Revoke", "KeepAlive", "TimeToLive"})
      EXPECT_EQ(outcome(user, "/etcdserverpb.Lease/Lease" + method, "ID: 7"), testing::kDenied) << method;
  }
  EXPECT_EQ(listed_leases("ann"), 1);
  EXPECT_EQ(listed_leases("root"), 1);
  call_expecting_ok("ann", kPut, "key: 'a/x' lease: 7");
  EXPECT_EQ(listed_leases("bob"), 0) << "another team's keys do not make the list fail";
}

TEST_F(OwnershipTest, ARoleForTheWholePrefixGrantsItsLeases) {
  call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
  grant("bob", "a/part");
  EXPECT_EQ(outcome("bob", kLeaseRevoke, "ID: 7"), testing::kDenied);
  grant("bob", "a", "READ");
  EXPECT_EQ(listed_leases("bob"), 1);
  EXPECT_EQ(outcome("bob", kLeaseRevoke, "ID: 7"), testing::kDenied);
  grant("bob", "a");
  call_expecting_ok("bob", kLeaseRevoke, "ID: 7");
}

TEST_F(OwnershipTest, ALeaseOfDefaultFollowsEtcdsRules) {
  call_expecting_ok("eve", kLeaseGrant, "ID: 7 TTL: 60");
  EXPECT_EQ(listed_leases("ann"), 1);
  call_expecting_ok("ann", kPut, "key: 'a/x' lease: 7");
}

TEST_F(OwnershipTest, AServerThatDoesNotKnowALeaseCannotGiveItAway) {
  EXPECT_EQ(put_through_lagging_server(), testing::kDenied);
}

TEST_F(OwnershipTest, AUserOfDefaultIsToldWhenAnotherHasDeclaredAllQueuesAndPools) {
  const auto declare = [this](size_t number) {
    call_expecting_ok("root", "/conclave.v1.Queues/Create", fmt::format("name: 'q{}'", number));
    call_expecting_ok("root", kPoolsCreate, fmt::format("name: 'p{}'", number));
  };
  for (size_t i = 1; i < coordination::kPoolsOrQueuesMax; ++i) declare(i);
  EXPECT_EQ(finding("eve", "no_room_for_queues") + finding("eve", "no_room_for_pools"), "");
  declare(0);
  for (const char* const user : {"eve", "root"}) {
    for (const std::string kind : {"queues", "pools"}) {
      EXPECT_EQ(finding(user, "no_room_for_" + kind), "the namespace 'default' has reached its limit of 1000 " + kind +
                                                          ", so its users can declare no other");
    }
  }
  EXPECT_EQ(finding("ann", "no_room_for_queues"), "");
  EXPECT_EQ(open_session("eve", 5), "OK");
  EXPECT_EQ(reason("eve", kQueuesEnqueue, operation(5, "enqueue { queue: 'e/q' task: 't' }")), "TOO_MANY_QUEUES");
  EXPECT_FALSE(exists("e/q/t"));

  limit_ann("queues: 1");
  call_expecting_ok("ann", "/conclave.v1.Queues/Create", "name: 'a/q'");
  EXPECT_TRUE(finding("ann", "no_room_for_queues").contains("'ann'"));
}

}  // namespace
}  // namespace conclave::api
