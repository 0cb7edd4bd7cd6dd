// Tests of the session API through unary calls, with the code and reason of each error.
#include "api/testing/sessions_fixture.h"

namespace conclave::api {
namespace {

TEST_F(SessionsTest, ASessionIsOpenedKeptAndClosed) {
  v1::OpenSession open;
  open.set_session(7);
  open.set_secret(secret_of(7));
  open.set_ttl_ms(5000);
  const auto opened = cluster_.call("/conclave.v1.Sessions/Open", open);
  ASSERT_EQ(opened->outcome(), "OK");
  const auto answer = opened->answer<v1::SessionResponse>();
  EXPECT_EQ(answer.session(), 7);
  EXPECT_EQ(answer.opened().ttl_ms(), 5000);
  EXPECT_GT(answer.place().index(), 0U);
  EXPECT_EQ(cluster_.call("/conclave.v1.Sessions/Open", open)->outcome(), "OK") << "repeated as it was";
  open.set_secret("some other client's");
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Open", open)), "6 SESSION_EXISTS");

  UnaryClient calls(cluster_, 7);
  v1::KeepSession keep;
  *keep.mutable_identity() = calls.identity();
  for (int i = 0; i < 4; ++i) {
    cluster_.advance(4s);
    const auto kept = cluster_.call("/conclave.v1.Sessions/KeepAlive", keep);
    ASSERT_EQ(kept->outcome(), "OK");
    EXPECT_TRUE(kept->answer<v1::SessionResponse>().has_kept());
  }
  calls.hold("orders");
  EXPECT_TRUE(exists("orders/7"));
  const auto closed = cluster_.call("/conclave.v1.Sessions/Close", calls.identity());
  ASSERT_EQ(closed->outcome(), "OK");
  EXPECT_TRUE(closed->answer<v1::SessionResponse>().has_closed());
  EXPECT_FALSE(exists("orders/7")) << "with all it owned";
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Close", calls.identity())), "5 SESSION_EXPIRED");
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/KeepAlive", keep)), "5 SESSION_EXPIRED");
  EXPECT_EQ(code_and_reason(*calls.acquire({"orders"})), "5 SESSION_EXPIRED");
}

TEST_F(SessionsTest, WhatIsNotKeptExpires) {
  UnaryClient calls(cluster_, 7);
  ASSERT_EQ(calls.open(2000), "OK");
  calls.hold("orders");
  cluster_.advance(3s);
  EXPECT_FALSE(exists("orders/7"));
  EXPECT_EQ(code_and_reason(*calls.release("orders", 2)), "5 SESSION_EXPIRED");
}

TEST_F(SessionsTest, BadSessionsAreRefusedBeforeAnythingIsProposed) {
  const uint64_t applied = cluster_.keyspace().applied().value();
  v1::OpenSession open;
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Open", open)), "3 INVALID_REQUEST") << "no number";
  open.set_session(-5);
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Open", open)), "3 INVALID_REQUEST");
  open.set_session(5);
  open.set_secret("too short");
  open.set_ttl_ms(10'000);
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Open", open)), "3 INVALID_REQUEST");
  open.set_secret(secret_of(5));
  for (const int64_t ttl : {int64_t{-1}, int64_t{0}, int64_t{999}, int64_t{2'592'000'001}, INT64_MAX}) {
    open.set_ttl_ms(ttl);
    EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Open", open)), "3 INVALID_TTL") << ttl;
  }
  open.set_ttl_ms(10'000);
  open.set_description(std::string(257, 'd'));
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Open", open)), "3 INVALID_REQUEST");
  const auto malformed = cluster_.open("/conclave.v1.Sessions/Open");
  malformed->send_request(std::string("\xff\xff\xff"));
  EXPECT_EQ(code_and_reason(*malformed), "3 INVALID_REQUEST");
  for (const char* name : {"/conclave.v1.Locks/Acquire", "/conclave.v1.Sessions/Close", "/conclave.v1.Locks/List"}) {
    const auto bytes = cluster_.open(name);
    bytes->send_request(std::string("\x0a\xff\xff\xff\xff\x7f"));
    EXPECT_EQ(code_and_reason(*bytes), "3 INVALID_REQUEST") << name;
  }
  EXPECT_EQ(cluster_.keyspace().applied().value(), applied);
}

TEST_F(SessionsTest, SecretsAndIncarnations) {
  UnaryClient calls(cluster_, 7);
  ASSERT_EQ(calls.open(), "OK");
  v1::SessionIdentity identity = calls.identity();
  identity.set_secret("not the secret at all");
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Close", identity)), "16 WRONG_SECRET");
  identity.set_secret(std::string(100'000, 's'));
  EXPECT_NE(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Close", identity)), "OK");
  identity = calls.identity();
  identity.set_incarnation(0);
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Close", identity)), "3 INVALID_REQUEST");
  identity = calls.identity();
  identity.set_session(8);
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Close", identity)), "5 SESSION_EXPIRED");

  // Once a later incarnation has run an operation, earlier incarnations are refused.
  v1::AcquireRequest request;
  *request.mutable_identity() = calls.identity();
  request.mutable_identity()->set_incarnation(2);
  request.mutable_identity()->set_sequence(1);
  request.mutable_acquire()->add_names("a");
  ASSERT_EQ(cluster_.call("/conclave.v1.Locks/Acquire", request)->outcome(), "OK");
  calls.set_sequence(1);
  EXPECT_EQ(code_and_reason(*calls.acquire({"b"})), "9 TAKEN_OVER");
  EXPECT_FALSE(exists("b/7"));
}

TEST_F(SessionsTest, LocksAreHeldInOrder) {
  UnaryClient first(cluster_, 1);
  UnaryClient second(cluster_, 2);
  UnaryClient third(cluster_, 0x33);
  for (UnaryClient* calls : {&first, &second, &third}) ASSERT_EQ(calls->open(), "OK");
  const int64_t token = first.hold("orders");
  const auto waiting = second.acquire({"orders"});
  const auto behind = third.acquire({"orders"});
  EXPECT_EQ(waiting->outcome(), "open");
  EXPECT_TRUE(expect_metric("claims_waiting 2"));
  EXPECT_TRUE(expect_metric("sessions_attached 2"));
  EXPECT_TRUE(expect_metric("session_streams 2"));
  auto released = first.release("orders", token);
  ASSERT_EQ(released->outcome(), "OK");
  EXPECT_TRUE(released->answer<v1::Released>().held());
  ASSERT_EQ(waiting->outcome(), "OK");
  const auto held = waiting->answer<v1::LocksHeld>();
  ASSERT_EQ(held.claims_size(), 1);
  EXPECT_EQ(held.claims(0).name(), "orders");
  EXPECT_TRUE(held.claims(0).granted());
  EXPECT_GT(held.claims(0).token(), token);
  EXPECT_EQ(behind->outcome(), "open");
  released = first.release("orders", token);
  ASSERT_EQ(released->outcome(), "OK");
  EXPECT_FALSE(released->answer<v1::Released>().held()) << "it was over before";
  // Closing the holder's session grants the lock to the next waiter.
  ASSERT_EQ(cluster_.call("/conclave.v1.Sessions/Close", second.identity())->outcome(), "OK");
  EXPECT_EQ(behind->outcome(), "OK");
  EXPECT_TRUE(expect_metric("session_operations_total{operation=\"acquire\",outcome=\"OK\"} 3"));
  EXPECT_TRUE(expect_metric("session_operations_total{operation=\"release\",outcome=\"OK\"} 2"));
  EXPECT_TRUE(expect_metric("session_operations_total{operation=\"open\",outcome=\"OK\"} 3"));
  EXPECT_TRUE(expect_metric("session_streams 0"));
}

TEST_F(SessionsTest, ARepeatedCallIsOneOperation) {
  UnaryClient calls(cluster_, 7);
  ASSERT_EQ(calls.open(), "OK");
  const int64_t token = calls.hold("orders");
  calls.set_sequence(0);
  EXPECT_EQ(calls.hold("orders"), token);
  EXPECT_EQ(code_and_reason(*calls.acquire({"orders"})), "6 ALREADY_HELD") << "another operation";
}

TEST_F(SessionsTest, WhatBlocksIsSaidAndLeavesNothing) {
  UnaryClient owner(cluster_, 1);
  UnaryClient other(cluster_, 2);
  ASSERT_EQ(owner.open(), "OK");
  ASSERT_EQ(other.open(), "OK");
  const int64_t token = owner.hold("a");
  EXPECT_EQ(code_and_reason(*other.acquire({"a"}, true)), "10 WOULD_BLOCK");
  EXPECT_FALSE(exists("a/2"));
  EXPECT_EQ(other.acquire({"free"}, true)->outcome(), "OK");
  const auto limited = other.acquire({"a"}, false, 500);
  EXPECT_EQ(limited->outcome(), "open");
  EXPECT_TRUE(exists("a/2"));
  cluster_.advance(1s);
  EXPECT_EQ(code_and_reason(*limited), "10 WOULD_BLOCK");
  EXPECT_FALSE(exists("a/2"));
  EXPECT_EQ(code_and_reason(*other.acquire({"b", "c"})), "9 HOLDS_OTHERS");
  EXPECT_EQ(code_and_reason(*other.acquire({})), "3 INVALID_REQUEST");
  EXPECT_EQ(code_and_reason(*other.acquire({"b", "b"})), "3 INVALID_REQUEST");
  EXPECT_EQ(code_and_reason(*other.acquire({""})), "3 INVALID_NAME");
  EXPECT_EQ(code_and_reason(*other.acquire({"/.conclave/pool/p"})), "3 INVALID_NAME");
  EXPECT_EQ(code_and_reason(*other.acquire({std::string(513, 'n')})), "3 INVALID_NAME");
  EXPECT_EQ(code_and_reason(*other.acquire(std::vector<std::string>(129, "n"))), "3 INVALID_REQUEST");
  EXPECT_EQ(other.release("a", token)->answer<v1::Released>().held(), false) << "another's";
  EXPECT_TRUE(exists("a/1"));
}

TEST_F(SessionsTest, SeveralLocksAreHeldTogether) {
  UnaryClient owner(cluster_, 1);
  UnaryClient other(cluster_, 2);
  ASSERT_EQ(owner.open(), "OK");
  ASSERT_EQ(other.open(), "OK");
  const int64_t b = owner.hold("b");
  const auto all = other.acquire({"c", "b", "a"});
  EXPECT_EQ(all->outcome(), "open");
  EXPECT_EQ(owner.release("b", b)->outcome(), "OK");
  ASSERT_EQ(all->outcome(), "OK");
  const auto held = all->answer<v1::LocksHeld>();
  ASSERT_EQ(held.claims_size(), 3);
  EXPECT_EQ(held.claims(0).name(), "c");
  EXPECT_EQ(held.claims(2).name(), "a");
  for (const auto& claim : held.claims()) {
    EXPECT_TRUE(claim.granted());
    EXPECT_EQ(claim.token(), held.claims(0).token()) << "one revision";
  }
}

TEST_F(SessionsTest, ACallThatItsClientEndsIsWithdrawn) {
  UnaryClient owner(cluster_, 1);
  UnaryClient other(cluster_, 2);
  ASSERT_EQ(owner.open(), "OK");
  ASSERT_EQ(other.open(), "OK");
  const int64_t token = owner.hold("a");
  auto waiting = other.acquire({"a"});
  EXPECT_TRUE(exists("a/2"));
  waiting->cancel();
  cluster_.settle();
  EXPECT_FALSE(exists("a/2"));
  // The call is cancelled while its command is in flight.
  v1::AcquireRequest request;
  *request.mutable_identity() = other.identity();
  request.mutable_identity()->set_sequence(20);
  request.mutable_acquire()->add_names("b");
  {
    const auto call = cluster_.open("/conclave.v1.Locks/Acquire");
    call->send_request(request);
    call->cancel();
  }
  cluster_.settle();
  EXPECT_TRUE(exists("b/2")) << "granted at once: its client may have asked again elsewhere";
  EXPECT_EQ(cluster_.call("/conclave.v1.Locks/Acquire", request)->answer<v1::LocksHeld>().claims_size(), 1);
  // Cancelling a Campaign withdraws the candidacy.
  const auto led = owner.campaign("e", "one");
  ASSERT_EQ(led->outcome(), "OK");
  other.set_sequence(30);
  waiting = other.campaign("e", "two");
  EXPECT_EQ(waiting->outcome(), "open");
  waiting->cancel();
  cluster_.settle();
  v1::ResignRequest resign;
  resign.mutable_resign()->set_name("e");
  resign.mutable_resign()->set_token(led->answer<v1::Elected>().token());
  EXPECT_EQ(owner.send_operation("Elections/Resign", resign)->outcome(), "OK");
  EXPECT_EQ(cluster_.get("e/", "e0").count(), 0) << "nobody is elected who is gone";
  EXPECT_EQ(owner.release("a", token)->outcome(), "OK");
}

TEST_F(SessionsTest, AClaimThatIsBrokenWhileItsCallWaitsForAnother) {
  UnaryClient owner(cluster_, 1);
  UnaryClient other(cluster_, 2);
  ASSERT_EQ(owner.open(), "OK");
  ASSERT_EQ(other.open(), "OK");
  owner.hold("a");
  const auto waiting = other.acquire({"a", "b"});
  EXPECT_EQ(waiting->outcome(), "open");
  break_now("b", cluster_.get("b/2").kvs(0).create_revision());
  EXPECT_EQ(code_and_reason(*waiting), "5 CLAIM_LOST");
  cluster_.settle();
  EXPECT_FALSE(exists("a/2")) << "nothing is left of the others";
}

TEST_F(SessionsTest, Elections) {
  UnaryClient first(cluster_, 1);
  UnaryClient second(cluster_, 2);
  UnaryClient third(cluster_, 3);
  for (UnaryClient* calls : {&first, &second, &third}) ASSERT_EQ(calls->open(), "OK");
  v1::ObserveElection observe;
  observe.set_name("e");
  const auto observer = cluster_.call("/conclave.v1.Elections/Observe", observe);
  ASSERT_EQ(observer->outcome(), "open");
  ASSERT_EQ(observer->sent.size(), 1U);
  EXPECT_EQ(observer->answer<v1::Leadership>(0).token(), 0) << "a vacancy";

  const auto led = first.campaign("e", "one");
  ASSERT_EQ(led->outcome(), "OK");
  const int64_t token = led->answer<v1::Elected>().token();
  EXPECT_GT(token, 0);
  EXPECT_EQ(code_and_reason(*first.campaign("e", "again")), "6 ALREADY_HELD");
  const auto low = second.campaign("e", "two");
  const auto high = third.campaign("e", "three", 5);
  EXPECT_EQ(high->outcome(), "open");

  v1::ProclaimRequest proclaim;
  proclaim.mutable_proclaim()->set_name("e");
  proclaim.mutable_proclaim()->set_token(token);
  proclaim.mutable_proclaim()->set_value("one, still");
  const auto proclaimed = first.send_operation("Elections/Proclaim", proclaim);
  ASSERT_EQ(proclaimed->outcome(), "OK");
  EXPECT_GT(proclaimed->answer<v1::Proclaimed>().revision(), token);
  proclaim.mutable_proclaim()->set_token(token + 100);
  EXPECT_EQ(code_and_reason(*first.send_operation("Elections/Proclaim", proclaim)), "9 NOT_OWNER");

  v1::TransferRequest transfer;
  transfer.mutable_transfer()->set_name("e");
  transfer.mutable_transfer()->set_token(token);
  transfer.mutable_transfer()->set_to(99);
  EXPECT_EQ(code_and_reason(*first.send_operation("Elections/Transfer", transfer)), "5 NO_CANDIDATE");
  transfer.mutable_transfer()->set_to(2);
  const auto transferred = first.send_operation("Elections/Transfer", transfer);
  ASSERT_EQ(transferred->outcome(), "OK");
  EXPECT_TRUE(transferred->answer<v1::TermEnded>().held());
  ASSERT_EQ(low->outcome(), "OK") << "though the other has the higher priority";
  EXPECT_EQ(high->outcome(), "open");

  v1::ResignRequest resign;
  resign.mutable_resign()->set_name("e");
  resign.mutable_resign()->set_token(low->answer<v1::Elected>().token());
  EXPECT_TRUE(second.send_operation("Elections/Resign", resign)->answer<v1::TermEnded>().held());
  EXPECT_FALSE(second.send_operation("Elections/Resign", resign)->answer<v1::TermEnded>().held())
      << "it was over before";
  ASSERT_EQ(high->outcome(), "OK");
  // A transfer must not bypass a waiting client of etcd's recipe.
  cluster_.grant(60, 0xabc);
  cluster_.put("e/abc", "recipe", 0xabc);
  transfer.mutable_transfer()->set_token(high->answer<v1::Elected>().token());
  transfer.mutable_transfer()->set_to(1);
  const auto again = first.campaign("e", "one");
  EXPECT_EQ(code_and_reason(*third.send_operation("Elections/Transfer", transfer)), "9 FOREIGN_WAITERS");

  std::vector<std::string> values;
  for (size_t i = 1; i < observer->sent.size(); ++i) values.push_back(observer->answer<v1::Leadership>(i).value());
  EXPECT_EQ(values, (std::vector<std::string>{"one", "one, still", "two", "three"}));
}

TEST_F(SessionsTest, ObservingBadNames) {
  v1::ObserveElection observe;
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Elections/Observe", observe)), "3 INVALID_NAME");
  const auto nothing = cluster_.open("/conclave.v1.Elections/Observe");
  nothing->half_close();
  EXPECT_EQ(nothing->status->code, 12U);
}

TEST_F(SessionsTest, EventsOfASession) {
  UnaryClient owner(cluster_, 1);
  UnaryClient other(cluster_, 2);
  ASSERT_EQ(owner.open(), "OK");
  ASSERT_EQ(other.open(), "OK");
  const int64_t token = owner.hold("a");
  const auto events = cluster_.call("/conclave.v1.Sessions/Events", owner.identity());
  ASSERT_EQ(events->sent.size(), 1U) << events->outcome();
  const auto attached = events->answer<v1::SessionResponse>(0).attached();
  ASSERT_EQ(attached.claims_size(), 1);
  EXPECT_EQ(attached.claims(0).name(), "a");
  EXPECT_EQ(attached.claims(0).token(), token);
  EXPECT_TRUE(attached.claims(0).granted());

  v1::RequestReleaseOfLock ask;
  ask.set_name("a");
  ask.set_note("please");
  EXPECT_EQ(cluster_.call("/conclave.v1.Locks/RequestRelease", ask)->answer<v1::ReleaseWasRequested>().token(), token);
  ASSERT_EQ(events->sent.size(), 2U);
  EXPECT_EQ(events->answer<v1::SessionResponse>(1).release_requested().note(), "please");
  break_now("a", token);
  ASSERT_EQ(events->sent.size(), 3U);
  EXPECT_EQ(events->answer<v1::SessionResponse>(2).lost().reason(), v1::Lost::FORCED);
  EXPECT_EQ(owner.acquire({"b"})->outcome(), "OK") << "single calls of the same incarnation go on beside it";
  cluster_.advance(20s);
  ASSERT_TRUE(events->ok());
  EXPECT_EQ(events->answer<v1::SessionResponse>(events->sent.size() - 1).ended().reason(), v1::SessionEnded::EXPIRED);

  v1::SessionIdentity nobody = owner.identity();
  EXPECT_EQ(code_and_reason(*cluster_.call("/conclave.v1.Sessions/Events", nobody)), "5 SESSION_EXPIRED");
}

TEST(Sessions, AServerThatLagsHandsThemOver) {
  Cluster cluster({.servers = 3});
  const uint64_t leader = cluster.elect();
  const uint64_t at = cluster.follower();
  SessionStream stream(cluster, at);
  stream.ask(SessionStream::open_request(1));
  stream.ask(SessionStream::open_request(2));
  UnaryClient owner(cluster, 3, leader);
  ASSERT_EQ(owner.open(), "OK");
  owner.hold("a");
  UnaryClient other(cluster, 4, at);
  ASSERT_EQ(other.open(), "OK");
  const auto waiting = other.acquire({"a"});
  // The leader reports an applied index far ahead of this server's.
  const Term term = cluster.server(at).replica->raft().status().term;
  cluster.server(at).replica->on_frame(cluster.clock.instant, NodeId(leader),
                                       encode(node::LeaderAppliedIndex{.term = term, .index = LogIndex(1'000'000)}));
  cluster.advance(900ms);
  EXPECT_TRUE(stream.take_responses().empty());
  EXPECT_NE(metrics_of(cluster.service(at)).find("\nconclave_raft_is_lagging 0\n"), std::string::npos);
  cluster.advance(1s);
  const std::vector<v1::SessionResponse> take_responses = stream.take_responses();
  ASSERT_EQ(take_responses.size(), 2U);
  for (const v1::SessionResponse& each : take_responses) EXPECT_EQ(each.ended().reason(), v1::SessionEnded::MOVED);
  EXPECT_EQ(code_and_reason(*waiting), "14 UNKNOWN_OUTCOME");
  const std::string metrics = metrics_of(cluster.service(at));
  EXPECT_NE(metrics.find("\nconclave_raft_is_lagging 1\n"), std::string::npos);
  EXPECT_NE(metrics.find("\nconclave_sessions_handed_over_total 3\n"), std::string::npos);
  // Sessions can attach to another server, or to the lagging one again.
  SessionStream elsewhere(cluster, leader);
  EXPECT_TRUE(elsewhere.ask(SessionStream::attach_request(1, 2)).has_attached());
  EXPECT_TRUE(stream.ask(SessionStream::attach_request(2, 2)).has_attached());
  cluster.advance(1s);
  EXPECT_TRUE(stream.take_responses().empty());
}

TEST(Sessions, WithoutAQuorum) {
  Cluster cluster({.servers = 3});
  const uint64_t leader = cluster.elect();
  const uint64_t at = cluster.follower();
  UnaryClient calls(cluster, 7, at);
  ASSERT_EQ(calls.open(60'000), "OK");
  for (uint64_t id = 1; id <= 3; ++id) cluster.server(id).is_partitioned = id != at;
  cluster.advance(3s);
  // A read certainly had no effect, but a write that was forwarded to a lost leader has an unknown outcome.
  v1::GetLeader leader_request;
  leader_request.set_name("e");
  const auto read = cluster.call("/conclave.v1.Elections/Leader", leader_request, at);
  const auto lock = calls.acquire({"a"});
  cluster.advance(20s);
  EXPECT_EQ(code_and_reason(*read), "14 NO_QUORUM");
  EXPECT_EQ(code_and_reason(*lock), "14 NO_QUORUM");
  EXPECT_NE(leader, at);
}

TEST(Sessions, AFollowerServesThemAndALearnerDoesNot) {
  Cluster cluster({.servers = 4, .has_learner = true});
  cluster.elect();
  UnaryClient calls(cluster, 7, cluster.follower());
  ASSERT_EQ(calls.open(), "OK");
  EXPECT_GT(calls.hold("a"), 0);
  UnaryClient elsewhere(cluster, 8, cluster.leader());
  ASSERT_EQ(elsewhere.open(), "OK");
  const auto waiting = elsewhere.acquire({"a"});
  EXPECT_EQ(waiting->outcome(), "open");
  const auto candidate = calls.campaign("e", "v");
  EXPECT_EQ(candidate->outcome(), "OK") << "elected by the server that leads";
  UnaryClient learner(cluster, 9, 4);
  EXPECT_EQ(learner.open(), "9 etcdserver: rpc not supported for learner");
}

TEST(Sessions, GoOnWhileTheQuotaIsFullOfKeys) {
  Cluster cluster;
  cluster.elect();
  etcdserverpb::AlarmRequest alarm;
  alarm.set_action(etcdserverpb::AlarmRequest::ACTIVATE);
  alarm.set_memberid(1);
  alarm.set_alarm(etcdserverpb::NOSPACE);
  ASSERT_EQ(cluster.call("/etcdserverpb.Maintenance/Alarm", alarm)->outcome(), "OK");
  etcdserverpb::PutRequest put;
  put.set_key("k");
  ASSERT_NE(cluster.call("/etcdserverpb.KV/Put", put)->outcome(), "OK");
  UnaryClient calls(cluster, 7);
  ASSERT_EQ(calls.open(60'000), "OK");
  const int64_t token = calls.hold("a");
  EXPECT_GT(token, 0);
  EXPECT_EQ(code_and_reason(*calls.campaign("e", "v")), "OK");
  EXPECT_TRUE(calls.release("a", token)->answer<v1::Released>().held());
}

TEST(Sessions, AreRefusedOnceTheirReserveIsUsedUp) {
  // This cluster never finishes a snapshot, and large writes would wait for one.
  Cluster::Options options;
  options.replica.snapshot_threshold_bytes = uint64_t{1} << 30;
  Cluster cluster(options);
  cluster.elect();
  UnaryClient calls(cluster, 7);
  ASSERT_EQ(calls.open(60'000), "OK");
  const int64_t token = calls.hold("a");
  v1::ChangeSettingsRequest quota;
  quota.mutable_settings()->set_quota_bytes(kQuotaBytesMin);
  ASSERT_EQ(cluster.call("/conclave.v1.Cluster/ChangeSettings", quota)->outcome(), "OK");
  v3electionpb::CampaignRequest fill;
  int number = 0;
  for (const size_t bytes : {400'000, 10'000, 1}) {
    fill.set_value(std::string(bytes, 'v'));
    do {
      fill.set_name("fill" + std::to_string(++number));
    } while (number < 1000 && cluster.call("/v3electionpb.Election/Campaign", fill)->outcome() == "OK");
  }
  // Use up the rest of the reserve with small claims.
  std::string last = "OK";
  for (int i = 0; i < 100 && last == "OK"; ++i) last = code_and_reason(*calls.acquire({"more" + std::to_string(i)}));
  EXPECT_GT(live_bytes(cluster.keyspace(1)), kQuotaBytesMin + kCoordinationReserveBytes - 10'000);
  EXPECT_EQ(code_and_reason(*calls.acquire({"b"})), "8 NO_SPACE");
  EXPECT_EQ(code_and_reason(*calls.campaign("e", "v")), "8 NO_SPACE");
  last = "OK";
  for (int64_t id = 100; id < 200 && last == "OK"; ++id) last = UnaryClient(cluster, id).open();
  EXPECT_TRUE(last.starts_with("8 NO_SPACE: ")) << last;
  EXPECT_TRUE(calls.release("a", token)->answer<v1::Released>().held()) << "what gives back always passes";
}

TEST(Sessions, Overload) {
  Cluster::Options options;
  options.replica.writes_pending_max = 2;
  Cluster cluster(options);
  cluster.elect();
  UnaryClient calls(cluster, 7);
  ASSERT_EQ(calls.open(60'000), "OK");
  cluster.server().disk_stopped = true;
  const auto first = calls.acquire({"a"});
  const auto second = calls.acquire({"b"});
  const auto refused = calls.acquire({"c"});
  EXPECT_EQ(second->outcome(), "open");
  EXPECT_EQ(code_and_reason(*refused), "8 OVERLOADED");
  EXPECT_GE(refused->status->retry_after, net::kRetryAfter / 2);
}

}  // namespace
}  // namespace conclave::api
