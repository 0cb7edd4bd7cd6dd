// Tests of what the console and `conclave locks` need: ages, lists, handing over a term, and the gauges behind alerts.
#include "api/testing/sessions.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::Cluster;
using testing::SessionStream;
using testing::UnaryClient;

constexpr int64_t kLongTtlMs = 3'600'000;
constexpr int64_t kLongTtlSeconds = 3600;

class OperatorsTest : public ::testing::Test {
 protected:
  OperatorsTest() { cluster_.elect(); }
  template <class Answer, class Request>
  Answer ask(const std::string& method, const Request& request) {
    const auto call = cluster_.call("/conclave.v1." + method, request);
    EXPECT_EQ(call->outcome(), "OK") << method;
    return call->ok() ? call->template answer<Answer>() : Answer();
  }
  v1::LockDescription lock(const std::string& name) {
    v1::DescribeLock request;
    request.set_name(name);
    return ask<v1::LockDescription>("Locks/Describe", request);
  }
  v1::ElectionDescription election(const std::string& name) {
    v1::DescribeElection request;
    request.set_name(name);
    return ask<v1::ElectionDescription>("Elections/Describe", request);
  }
  // Returns the code and the reason of the outcome.
  std::string hand_over(const std::string& name, int64_t token, int64_t to) {
    v1::HandOverElection request;
    request.set_name(name);
    request.set_token(token);
    request.set_to(to);
    request.set_reason("maintenance");
    const std::string outcome = cluster_.call("/conclave.v1.Elections/HandOver", request)->outcome();
    return outcome.substr(0, outcome.find(':'));
  }
  static void campaign(SessionStream& stream, int64_t session, const std::string& name, int32_t priority = 0) {
    stream.ask(SessionStream::open_request(session, kLongTtlMs));
    v1::SessionRequest request;
    request.set_session(session);
    request.set_sequence(1);
    request.mutable_campaign()->set_name(name);
    request.mutable_campaign()->set_priority(priority);
    stream.send_request(request);
    (void)stream.take_responses();
  }
  double gauge(const std::string& name) {
    std::string text;
    cluster_.service().on_http({.method = "GET", .target = "/metrics"},
                               [&text](net::HttpResponse response) { text = std::move(response.body); });
    const size_t at = text.find("\n" + name + " ");
    return at == std::string::npos ? -1 : std::stod(text.substr(at + name.size() + 2));
  }
  Cluster cluster_;
};

TEST_F(OperatorsTest, AHoldersAgeCountsFromTheGrantAndAWaitersFromItsRequest) {
  UnaryClient first(cluster_, 1);
  UnaryClient second(cluster_, 2);
  ASSERT_EQ(first.open(kLongTtlMs), "OK");
  ASSERT_EQ(second.open(kLongTtlMs), "OK");
  const int64_t token = first.hold("orders");
  cluster_.advance(10s);
  const auto waiting = second.acquire({"orders"});
  cluster_.advance(5s);
  EXPECT_EQ(lock("orders").owner().age_ms(), 15'000);
  EXPECT_FALSE(lock("orders").owner().age_at_least());
  EXPECT_EQ(lock("orders").waiters(0).age_ms(), 5000);
  EXPECT_EQ(gauge("conclave_lock_longest_wait_seconds{name=\"default\"}"), 5);

  ASSERT_TRUE(first.release("orders", token)->ok());
  cluster_.advance(2s);
  EXPECT_EQ(lock("orders").owner().lease(), 2);
  EXPECT_EQ(lock("orders").owner().age_ms(), 2000);
  EXPECT_EQ(ask<v1::LockList>("Locks/List", v1::ListLocks()).locks(0).owner().age_ms(), 2000);
  EXPECT_EQ(gauge("conclave_lock_longest_wait_seconds{name=\"default\"}"), 0);
}

TEST(Ages, WhatAServerAppliesWhileCatchingUpHasOnlyALowerBound) {
  coordination::Ages ages;
  const Instant start{1000s};
  ages.turn_end(start, Revision(50), false);
  ages.turn_end(start + 1s, Revision(60), true);
  ages.turn_end(start + 2s, Revision(61), false);
  EXPECT_EQ(ages.of_revision(start + 5s, Revision(7)).duration, 5s);
  EXPECT_TRUE(ages.of_revision(start + 5s, Revision(7)).is_at_least);
  EXPECT_TRUE(ages.of_revision(start + 5s, Revision(60)).is_at_least);
  EXPECT_EQ(ages.of_revision(start + 5s, Revision(61)).duration, 3s);
  EXPECT_FALSE(ages.of_revision(start + 5s, Revision(61)).is_at_least);
  ages.begin_catching_up();
  ages.turn_end(start + 9s, Revision(70), true);
  EXPECT_TRUE(ages.of_revision(start + 9s, Revision(62)).is_at_least);
  EXPECT_FALSE(ages.of_revision(start + 9s, Revision(61)).is_at_least);
}

TEST(Ages, AServerThatWasCutOffKnowsOnlyALowerBound) {
  Cluster cluster({.servers = 3});
  const uint64_t leader = cluster.elect();
  const uint64_t follower = cluster.follower();
  cluster.server(follower).is_partitioned = true;
  UnaryClient holder(cluster, 1, leader);
  ASSERT_EQ(holder.open(kLongTtlMs), "OK");
  holder.hold("orders");
  cluster.advance(8s);
  cluster.server(follower).is_partitioned = false;
  cluster.advance(3s);
  v1::DescribeLock request;
  request.set_name("orders");
  const auto owner_at = [&](uint64_t server) {
    return cluster.call("/conclave.v1.Locks/Describe", request, server)->answer<v1::LockDescription>().owner();
  };
  EXPECT_FALSE(owner_at(leader).age_at_least());
  EXPECT_TRUE(owner_at(follower).age_at_least());
}

TEST_F(OperatorsTest, ALockWithManyHoldersIsListedWithItsRealWaiters) {
  SessionStream stream(cluster_);
  for (int64_t session = 1; session <= 301; ++session) {
    stream.ask(SessionStream::open_request(session, kLongTtlMs));
    v1::SessionRequest request = SessionStream::acquire_request(session, 1, "slots");
    request.mutable_acquire()->set_at_once(300);
    stream.send_request(request);
    (void)stream.take_responses();
    if (session < 300) continue;
    v1::ListLocks list;
    EXPECT_EQ(ask<v1::LockList>("Locks/List", list).locks(0).waiting(), session - 300);
    list.set_only_waited_for(true);
    EXPECT_EQ(ask<v1::LockList>("Locks/List", list).locks_size(), session - 300);
  }
  (void)gauge("conclave_lock_longest_wait_seconds{name=\"default\"}");
  cluster_.advance(3s);
  EXPECT_EQ(gauge("conclave_lock_longest_wait_seconds{name=\"default\"}"), 3);
}

TEST_F(OperatorsTest, AHandOverRefusesALockAndACandidateWhoseKeyIsTaken) {
  SessionStream stream(cluster_);
  campaign(stream, 1, "chief");
  campaign(stream, 2, "chief");
  cluster_.put("chief/2", "a plain key");
  EXPECT_EQ(hand_over("chief", election("chief").leader().token(), 2), "5 NO_CANDIDATE");
  stream.ask(SessionStream::acquire_request(1, 2, "orders"));
  stream.ask(SessionStream::acquire_request(2, 2, "orders"));
  EXPECT_EQ(hand_over("orders", lock("orders").owner().token(), 2), "9 NOT_OWNER");
  EXPECT_EQ(lock("orders").owner().lease(), 1);
}

TEST_F(OperatorsTest, ALockDelayIsShown) {
  UnaryClient holder(cluster_, 1);
  ASSERT_EQ(holder.open(2000), "OK");
  v1::AcquireRequest request;
  request.mutable_acquire()->add_names("backup");
  request.mutable_acquire()->set_lock_delay_ms(30'000);
  ASSERT_TRUE(holder.send_operation("Locks/Acquire", request)->ok());
  EXPECT_FALSE(lock("backup").owner().is_delayed());
  cluster_.advance(5s);
  EXPECT_TRUE(lock("backup").owner().is_delayed());
}

TEST_F(OperatorsTest, WaitersAreFoundAmongManyLocks) {
  cluster_.grant(kLongTtlSeconds, 0xa);
  cluster_.grant(kLongTtlSeconds, 0xb);
  for (int i = 1000; i < 4000; ++i) cluster_.put(fmt::format("many/{}/a", i), "", 0xa);
  for (const int i : {1001, 2500, 3999}) cluster_.put(fmt::format("many/{}/b", i), "", 0xb);
  v1::ListLocks request;
  request.set_only_waited_for(true);
  request.set_count(2);
  const auto first_page = ask<v1::LockList>("Locks/List", request);
  ASSERT_EQ(first_page.locks_size(), 2);
  EXPECT_EQ(first_page.locks(1).name(), "many/2500");
  EXPECT_TRUE(first_page.more());
  request.set_after("many/2500");
  const auto last_page = ask<v1::LockList>("Locks/List", request);
  ASSERT_EQ(last_page.locks_size(), 1);
  EXPECT_EQ(last_page.locks(0).name(), "many/3999");
  EXPECT_FALSE(last_page.more());

  // With so many claims, the first scrape only starts the search.
  (void)gauge("conclave_lock_longest_wait_seconds{name=\"default\"}");
  cluster_.advance(20s);
  EXPECT_EQ(gauge("conclave_lock_longest_wait_seconds{name=\"default\"}"), 20);
}

// The holder of each of these locks is found only after a search through thousands of older keys.
TEST_F(OperatorsTest, AScrapeFindsAWaiterAmongNestedKeys) {
  cluster_.grant(kLongTtlSeconds, 0xa);
  cluster_.grant(kLongTtlSeconds, 0xb);
  for (int i = 0; i < 3000; ++i) cluster_.put(fmt::format("n/n/n/n/data/{}", i), "");
  for (const char* name : {"n", "n/n", "n/n/n", "n/n/n/n"}) cluster_.put(fmt::format("{}/a", name), "", 0xa);
  cluster_.advance(10s);
  cluster_.put("n/n/b", "", 0xb);
  cluster_.advance(5s);
  EXPECT_EQ(gauge("conclave_lock_longest_wait_seconds{name=\"default\"}"), 5);
  cluster_.advance(20s);
  EXPECT_EQ(gauge("conclave_lock_longest_wait_seconds{name=\"default\"}"), 25) << "the older claims hold their locks";
}

TEST_F(OperatorsTest, CandidatesDoNotCountAsWaitersForALock) {
  cluster_.grant(kLongTtlSeconds, 0xa);
  cluster_.grant(kLongTtlSeconds, 0xb);
  cluster_.put("chief/a", "host a", 0xa);
  cluster_.put("chief/b", "host b", 0xb);
  cluster_.advance(20s);
  EXPECT_EQ(gauge("conclave_lock_longest_wait_seconds{name=\"default\"}"), 0);
}

TEST_F(OperatorsTest, AnObservedElectionWithoutALeaderIsCounted) {
  auto observer = std::make_unique<SessionStream>(cluster_);
  v1::SessionRequest observe;
  observe.mutable_observe()->set_name("chief");
  observer->ask(observe);
  EXPECT_EQ(gauge("conclave_elections_without_leader"), 1);
  UnaryClient leader(cluster_, 1);
  ASSERT_EQ(leader.open(2000), "OK");
  ASSERT_TRUE(leader.campaign("chief", "a")->ok());
  EXPECT_EQ(gauge("conclave_elections_without_leader"), 0);
  cluster_.advance(5s);
  EXPECT_EQ(gauge("conclave_elections_without_leader"), 1);
  observer.reset();
  EXPECT_EQ(gauge("conclave_elections_without_leader"), 0);
}

// All requests arrive before the first one is answered, as they do after a reconnect.
TEST_F(OperatorsTest, ARefusedObservationIsNamedAndNotCounted) {
  constexpr size_t kLimit = 16'384;
  SessionStream observer(cluster_);
  v1::SessionRequest observe;
  for (size_t i = 0; i < kLimit; ++i) {
    observe.mutable_observe()->set_name(std::to_string(i));
    observer.send_request(observe);
  }
  observe.mutable_observe()->set_name("one too many");
  observer.send_request(observe);
  std::vector<v1::SessionResponse> responses = observer.take_responses();
  EXPECT_EQ(responses.size(), kLimit + 1);
  std::erase_if(responses, [](const v1::SessionResponse& response) { return !response.has_error(); });
  ASSERT_EQ(responses.size(), 1U);
  EXPECT_EQ(responses[0].error().reason(), "OVERLOADED");
  EXPECT_EQ(responses[0].leadership().name(), "one too many");
  EXPECT_EQ(gauge("conclave_elections_without_leader"), kLimit);

  v1::SessionRequest stop;
  stop.mutable_stop_observing()->set_name("0");
  observer.send_request(stop);
  EXPECT_FALSE(observer.ask(observe).has_error());
}

TEST_F(OperatorsTest, AnObservationThatEndsBeforeItsAnswerLeavesNothing) {
  SessionStream observer(cluster_);
  observer.ask(SessionStream::open_request(1, kLongTtlMs));
  v1::SessionRequest observe;
  observe.set_session(1);
  observe.mutable_observe()->set_name("chief");
  v1::SessionRequest stop = observe;
  stop.mutable_stop_observing()->set_name("chief");
  v1::SessionRequest detach = observe;
  detach.mutable_detach();
  for (const v1::SessionRequest& end : {stop, detach}) {
    observer.send_request(observe);
    observer.send_request(end);
    EXPECT_TRUE(observer.take_responses().empty());
    EXPECT_EQ(gauge("conclave_elections_without_leader"), 0);
  }
  SessionStream candidate(cluster_);
  campaign(candidate, 2, "chief");
  EXPECT_TRUE(observer.take_responses().empty());
}

TEST_F(OperatorsTest, AnObservationThatIsStoppedAndRequestedAgainAtOnceGoesOn) {
  SessionStream observer(cluster_);
  v1::SessionRequest observe;
  observe.mutable_observe()->set_name("chief");
  v1::SessionRequest stop;
  stop.mutable_stop_observing()->set_name("chief");
  for (const v1::SessionRequest& request : {observe, stop, observe}) observer.send_request(request);
  const std::vector<v1::SessionResponse> responses = observer.take_responses();
  ASSERT_FALSE(responses.empty());
  EXPECT_TRUE(responses.back().leadership().first());
  SessionStream candidate(cluster_);
  campaign(candidate, 2, "chief");
  EXPECT_NE(observer.answer().leadership().token(), 0);
}

TEST_F(OperatorsTest, ATermIsHandedToTheChosenCandidate) {
  SessionStream stream(cluster_);
  campaign(stream, 1, "chief");
  campaign(stream, 2, "chief", 9);
  campaign(stream, 3, "chief");
  cluster_.advance(7s);
  const int64_t token = election("chief").leader().token();
  const auto listed = ask<v1::ElectionList>("Elections/List", v1::ListElections()).elections(0);
  EXPECT_EQ(listed.age_ms(), 7000);
  EXPECT_EQ(listed.waiting(), 2);
  EXPECT_EQ(hand_over("chief", token + 1, 3), "9 NOT_OWNER");
  EXPECT_EQ(hand_over("chief", token, 4), "5 NO_CANDIDATE");
  EXPECT_EQ(hand_over("chief", token, 1), "5 NO_CANDIDATE");
  EXPECT_EQ(hand_over("chief", 0, 3), "3 INVALID_REQUEST");
  EXPECT_EQ(hand_over("", token, 3), "3 INVALID_NAME");
  ASSERT_EQ(election("chief").leader().lease(), 1);

  ASSERT_EQ(hand_over("chief", token, 3), "OK");
  EXPECT_EQ(election("chief").leader().lease(), 3);
  EXPECT_GT(election("chief").leader().token(), token);
  std::map<int64_t, v1::SessionResponse> told;
  for (const v1::SessionResponse& response : stream.take_responses()) told[response.session()] = response;
  EXPECT_EQ(told[1].lost().reason(), v1::Lost::FORCED);
  EXPECT_EQ(told[1].lost().note(), "maintenance");
  EXPECT_EQ(told[3].granted().token(), election("chief").leader().token());
  EXPECT_EQ(hand_over("chief", token, 2), "9 NOT_OWNER") << "a repeated call must not end the next term";
}

TEST_F(OperatorsTest, AHandOverCannotBypassAClientOfEtcd) {
  SessionStream stream(cluster_);
  campaign(stream, 1, "chief");
  cluster_.grant(kLongTtlSeconds, 0xabc);
  cluster_.put("chief/abc", "etcd", 0xabc);
  campaign(stream, 2, "chief");
  const int64_t token = election("chief").leader().token();
  EXPECT_EQ(hand_over("chief", token, 2), "9 FOREIGN_WAITERS");
  EXPECT_EQ(hand_over("chief", token, 0xabc), "OK");
  EXPECT_EQ(election("chief").leader().value(), "etcd");
}

TEST_F(OperatorsTest, GroupsAreListedWithoutLocksAndPlainKeys) {
  cluster_.grant(kLongTtlSeconds, 0xa);
  cluster_.grant(kLongTtlSeconds, 0xb);
  for (int i = 0; i < 100; ++i) cluster_.put(fmt::format("web/w{}", i), "", i % 2 == 0 ? 0xa : 0xb);
  for (const char* key : {"web-old/w1", "db/eu/primary", "orders.workers/w1", "lock/a", "no-slash"})
    cluster_.put(key, "", 0xa);
  cluster_.put("config/port", "80");
  const auto list = [this](const std::string& prefix, const std::string& after, uint32_t count) {
    v1::ListGroups request;
    request.set_prefix(prefix);
    request.set_after(after);
    request.set_count(count);
    const auto page = ask<v1::GroupList>("Groups/List", request);
    std::string text;
    for (const v1::GroupSummary& group : page.groups()) text += fmt::format("{}:{} ", group.name(), group.members());
    return page.more() ? text + "more" : text;
  };
  EXPECT_EQ(list("", "", 0), "db/eu:1 web:100 web-old:1 ");
  EXPECT_EQ(list("", "", 2), "db/eu:1 web:100 more");
  EXPECT_EQ(list("", "web", 2), "web-old:1 ");
  EXPECT_EQ(list("db/", "", 0), "db/eu:1 ");

  cluster_.advance(4s);
  v1::ViewGroup view;
  view.set_group("db/eu");
  EXPECT_EQ(ask<v1::GroupView>("Groups/View", view).members(0).age_ms(), 0);
  view.set_ages(true);
  EXPECT_EQ(ask<v1::GroupView>("Groups/View", view).members(0).age_ms(), 4000);
}

TEST_F(OperatorsTest, SessionsAreListedWithDetails) {
  auto stream = std::make_unique<SessionStream>(cluster_);
  stream->call().address = "10.0.0.7:4711";
  for (int64_t session = 1; session <= 101; ++session) stream->ask(SessionStream::open_request(session, 60'000));
  stream->ask(SessionStream::acquire_request(2, 1, "orders"));
  cluster_.advance(10s);
  v1::ListSessions request;
  request.set_details(true);
  const auto list = ask<v1::SessionList>("Sessions/List", request);
  ASSERT_EQ(list.sessions_size(), 100);
  EXPECT_TRUE(list.more());
  EXPECT_EQ(list.sessions(0).claims_size(), 0);
  ASSERT_EQ(list.sessions(1).claims_size(), 1);
  EXPECT_EQ(list.sessions(1).claims(0).name(), "orders");
  EXPECT_NEAR(static_cast<double>(list.sessions(99).remaining_ms()), 50'000, 1000);
  EXPECT_EQ(list.sessions(99).address(), "10.0.0.7:4711");
  stream.reset();
  EXPECT_EQ(ask<v1::SessionList>("Sessions/List", request).sessions(99).address(), "");
  request.set_count(101);
  EXPECT_FALSE(cluster_.call("/conclave.v1.Sessions/List", request)->ok());
}

TEST_F(OperatorsTest, MetricsCanBeReadWhileALargeEntryIsApplied) {
  UnaryClient worker(cluster_, 1);
  ASSERT_EQ(worker.open(kLongTtlMs), "OK");
  v1::CreateQueue create;
  create.set_name("emails");
  create.mutable_settings()->set_open(true);
  ASSERT_TRUE(cluster_.call("/conclave.v1.Queues/Create", create)->ok());
  v1::ConsumeRequest consume;
  consume.mutable_consume()->add_queues("emails");
  consume.mutable_consume()->set_capacity(1);
  consume.mutable_consume()->set_worker("w");
  ASSERT_TRUE(worker.send_operation("Queues/Consume", consume)->ok());
  cluster_.put("emails.dead/t", "");
  for (int i = 0; i < 20'000; ++i) cluster_.put(fmt::format("many/{}", i), "");
  etcdserverpb::DeleteRangeRequest erase;
  erase.set_key("many/");
  erase.set_range_end("many0");
  const auto call = cluster_.open("/etcdserverpb.KV/DeleteRange");
  call->send_request(erase);
  call->half_close();
  Cluster::Server& server = cluster_.server();
  for (int turn = 0; turn < 10 && !cluster_.keyspace().is_busy(); ++turn) {
    server.finish_pending_writes(cluster_.clock.instant);
    cluster_.turn();
  }
  ASSERT_TRUE(cluster_.keyspace().is_busy());
  EXPECT_EQ(gauge(R"(conclave_queue_tasks{queue="emails",state="dead"})"), 1);
  cluster_.settle();
}

}  // namespace
}  // namespace conclave::api
