// Tests of the session API through its bidirectional stream.
#include "api/testing/sessions_fixture.h"

namespace conclave::api {
namespace {

TEST_F(SessionsTest, OneStreamDoesEverything) {
  SessionStream stream(cluster_);
  EXPECT_TRUE(stream.ask(SessionStream::open_request(1)).has_opened());
  EXPECT_TRUE(stream.ask(SessionStream::open_request(2)).has_opened());
  auto answer = stream.ask(SessionStream::acquire_request(1, 1, "a"));
  EXPECT_EQ(answer.sequence(), 1U);
  ASSERT_EQ(answer.claimed().claims_size(), 1);
  EXPECT_TRUE(answer.claimed().claims(0).granted());
  const int64_t token = answer.claimed().claims(0).token();
  answer = stream.ask(SessionStream::acquire_request(2, 1, "a"));
  EXPECT_EQ(answer.session(), 2);
  EXPECT_FALSE(answer.claimed().claims(0).granted());
  EXPECT_TRUE(expect_metric("claims_waiting 1"));
  EXPECT_TRUE(expect_metric("sessions_attached 2"));

  v1::SessionRequest request;
  request.set_session(1);
  request.set_sequence(2);
  request.mutable_release()->set_name("a");
  request.mutable_release()->set_token(token);
  stream.send_request(request);
  const auto all = stream.take_responses();
  ASSERT_EQ(all.size(), 2U);
  const auto is_grant = [](const v1::SessionResponse& each) { return each.has_granted() && each.session() == 2; };
  EXPECT_EQ(std::ranges::count_if(all, is_grant), 1);

  request.Clear();
  request.mutable_keep_alive()->set_id(77);
  answer = stream.ask(request);
  EXPECT_EQ(answer.kept().id(), 77U);
  EXPECT_EQ(answer.kept().gone_size() + answer.kept().failed_size(), 0);

  request.Clear();
  request.set_session(1);
  request.mutable_close();
  stream.send_request(request);
  EXPECT_TRUE(
      std::ranges::any_of(stream.take_responses(), [](const v1::SessionResponse& each) { return each.has_closed(); }));
  answer = stream.ask(SessionStream::acquire_request(1, 3, "b"));
  EXPECT_EQ(answer.error().reason(), "NOT_ATTACHED");
  EXPECT_EQ(answer.error().code(), 9U);
  EXPECT_EQ(answer.sequence(), 3U);
  answer = stream.ask(v1::SessionRequest());
  EXPECT_EQ(answer.error().reason(), "INVALID_REQUEST");
  EXPECT_TRUE(expect_metric("session_operations_total{operation=\"acquire\",outcome=\"NOT_ATTACHED\"} 1"));
}

TEST_F(SessionsTest, ASessionGoesOnWithAnotherStream) {
  SessionStream before(cluster_);
  before.ask(SessionStream::open_request(1));
  before.ask(SessionStream::acquire_request(1, 1, "a"));
  SessionStream after(cluster_);
  const auto attached = after.ask(SessionStream::attach_request(1, 2));
  ASSERT_EQ(attached.attached().claims_size(), 1);
  EXPECT_TRUE(attached.attached().claims(0).granted());
  EXPECT_EQ(before.answer().ended().reason(), v1::SessionEnded::TAKEN_OVER);
  v1::SessionRequest stale = SessionStream::attach_request(1, 1);
  EXPECT_EQ(before.ask(stale).error().reason(), "TAKEN_OVER");
  stale = SessionStream::attach_request(1, 3);
  stale.mutable_attach()->mutable_place()->set_index(1'000'000);
  EXPECT_EQ(before.ask(stale).error().reason(), "PLACE_UNKNOWN");
  // Closing a stream does not release the session's locks.
  after.call().cancel();
  cluster_.settle();
  EXPECT_TRUE(exists("a/1"));
}

TEST_F(SessionsTest, AStreamWhoseClientIsDoneEndsOnceAllIsAnswered) {
  SessionStream stream(cluster_);
  stream.send_request(SessionStream::open_request(1));
  v1::SessionRequest keep;
  keep.mutable_keep_alive()->set_id(1);
  stream.send_request(keep);
  stream.call().half_close();
  EXPECT_FALSE(stream.call().ended());
  cluster_.settle();
  EXPECT_TRUE(stream.call().ok());
  EXPECT_EQ(stream.call().sent.size(), 2U);
  SessionStream silent(cluster_);
  silent.call().half_close();
  EXPECT_TRUE(silent.call().ok());
}

TEST_F(SessionsTest, WhatAnEndedSessionAskedHasNoAnswer) {
  SessionStream stream(cluster_);
  stream.ask(SessionStream::open_request(1));
  stream.ask(SessionStream::open_request(2));
  cluster_.server().disk_stopped = true;
  stream.send_request(SessionStream::acquire_request(1, 1, "a"));
  v1::SessionRequest detach;
  detach.set_session(1);
  detach.mutable_detach();
  stream.send_request(detach);
  EXPECT_TRUE(stream.take_responses().empty());
  EXPECT_TRUE(expect_metric("session_operations_total{operation=\"acquire\",outcome=\"UNANSWERED\"} 1"));
  cluster_.server().disk_stopped = false;
  stream.call().half_close();
  EXPECT_TRUE(stream.call().ok()) << "nothing is waited for";
  cluster_.settle();
  EXPECT_TRUE(exists("a/1")) << "what is under way still happens";
}

TEST_F(SessionsTest, AnotherStateTakesThePlace) {
  SessionStream stream(cluster_);
  stream.ask(SessionStream::open_request(1));
  UnaryClient owner(cluster_, 2);
  ASSERT_EQ(owner.open(), "OK");
  owner.hold("a");
  UnaryClient other(cluster_, 3);
  ASSERT_EQ(other.open(), "OK");
  const auto waiting = other.acquire({"a"});
  cluster_.service().before_state_replaced();
  cluster_.service().on_state_loaded();
  EXPECT_TRUE(waiting->ended()) << "before the turn ends, and so before any read of the new state";
  EXPECT_EQ(stream.answer().ended().reason(), v1::SessionEnded::MOVED);
  EXPECT_EQ(code_and_reason(*waiting), "14 UNKNOWN_OUTCOME");
  EXPECT_TRUE(exists("a/3")) << "asked again under its sequence it finds its claim";
  EXPECT_TRUE(stream.ask(SessionStream::attach_request(1, 2)).has_attached());
}

// ---- Hostile clients ----

TEST_F(SessionsTest, AClientThatDoesNotReadIsEnded) {
  SessionStream stream(cluster_);
  stream.ask(SessionStream::open_request(1));
  stream.call().is_slow = true;
  v1::SessionRequest request = SessionStream::acquire_request(1, 1, "");
  request.mutable_acquire()->set_note(std::string(100, 'n'));
  // Each request gets an error response. First the responses pile up, and then the requests.
  size_t said = 0;
  while (!stream.call().ended() && said < 2 * kSessionRequestsWaitingMax) {
    stream.send_request(request);
    ++said;
  }
  cluster_.settle();
  EXPECT_EQ(code_and_reason(stream.call()), "8 OVERLOADED");
  EXPECT_LT(stream.call().sent.size(), 10'000U) << "no more are answered than wait to be read";
  EXPECT_TRUE(expect_metric("session_held_bytes 0"));
}

TEST_F(SessionsTest, WhoReadsAgainIsServedOn) {
  SessionStream stream(cluster_);
  stream.ask(SessionStream::open_request(1));
  stream.call().is_slow = true;
  const v1::SessionRequest request = SessionStream::acquire_request(1, 1, "");
  for (int i = 0; i < 20'000; ++i) stream.send_request(request);
  const size_t answered = stream.take_responses().size();
  EXPECT_LT(answered, 20'000U);
  size_t all = answered;
  for (int i = 0; i < 100 && all < 20'000; ++i) {
    stream.call().drain();
    all += stream.take_responses().size();
  }
  EXPECT_EQ(all, 20'000U);
}

TEST_F(SessionsTest, ManyStreamsThatSayNothingAndReadNothing) {
  std::vector<std::unique_ptr<FakeCall>> streams;
  for (int64_t i = 1; i <= 10'000; ++i) {
    streams.push_back(cluster_.open("/conclave.v1.Sessions/Session"));
    streams.back()->is_slow = true;
    streams.back()->send_request(SessionStream::open_request(i, 600'000));
  }
  cluster_.settle();
  EXPECT_TRUE(expect_metric("sessions_attached 10000"));
  EXPECT_TRUE(expect_metric("session_streams 10000"));
  UnaryClient calls(cluster_, 20'000);
  ASSERT_EQ(calls.open(), "OK");
  EXPECT_GT(calls.hold("a"), 0);
  streams.clear();
  cluster_.settle();
  EXPECT_TRUE(expect_metric("sessions_attached 0"));
}

TEST_F(SessionsTest, GarbageOnAStream) {
  SessionStream stream(cluster_);
  stream.call().send_request(std::string("\xff\x00\x17", 3));
  EXPECT_EQ(code_and_reason(stream.call()), "3 INVALID_REQUEST");
  SessionStream odd(cluster_);
  odd.ask(SessionStream::open_request(1));
  for (const uint64_t sequence : {uint64_t{0}, UINT64_MAX, uint64_t{1} << 63}) {
    EXPECT_EQ(odd.ask(SessionStream::acquire_request(1, sequence, "a")).error().reason(), "INVALID_REQUEST")
        << sequence;
  }
  v1::SessionRequest observe;
  observe.set_session(INT64_MIN);
  observe.mutable_observe()->set_name("e");
  EXPECT_EQ(odd.ask(observe).error().reason(), "INVALID_REQUEST");
}

// A proxy reattaches thousands of sessions at once. They are processed in batches, and all succeed.
TEST_F(SessionsTest, ManySessionsAreAttachedAtOnce) {
  constexpr int64_t kSessions = 5000;
  SessionStream before(cluster_);
  for (int64_t i = 1; i <= kSessions; ++i) before.send_request(SessionStream::open_request(i, 600'000));
  EXPECT_EQ(before.take_responses().size(), static_cast<size_t>(kSessions));
  SessionStream after(cluster_);
  for (int64_t i = 1; i <= kSessions; ++i) after.send_request(SessionStream::attach_request(i, 2));
  const auto all = after.take_responses();
  EXPECT_EQ(std::ranges::count_if(all, [](const v1::SessionResponse& each) { return each.has_attached(); }), kSessions);
}

TEST_F(SessionsTest, TheCorruptAlarmIsReportedAsTheCause) {
  SessionStream stream(cluster_);
  ASSERT_TRUE(stream.ask(SessionStream::open_request(1)).has_opened());
  UnaryClient calls(cluster_, 2);
  ASSERT_EQ(calls.open(), "OK");
  etcdserverpb::AlarmRequest alarm;
  alarm.set_action(etcdserverpb::AlarmRequest::ACTIVATE);
  alarm.set_alarm(etcdserverpb::CORRUPT);
  alarm.set_memberid(1);
  ASSERT_EQ(cluster_.call("/etcdserverpb.Maintenance/Alarm", alarm)->outcome(), "OK");

  EXPECT_EQ(code_and_reason(*calls.acquire({"a"})), "15 CORRUPT");
  EXPECT_EQ(stream.ask(SessionStream::open_request(3)).error().reason(), "CORRUPT");
  v1::SessionRequest request = SessionStream::acquire_request(1, 1, "a");
  EXPECT_EQ(stream.ask(request).error().reason(), "CORRUPT");

  // A client must keep retrying an operation that may have been applied, and any release.
  request.set_again(true);
  EXPECT_EQ(stream.ask(request).error().reason(), "NO_QUORUM");
  request.set_again(false);
  request.mutable_release()->set_name("a");
  const v1::Error error = stream.ask(request).error();
  EXPECT_EQ(error.reason(), "NO_QUORUM");
  EXPECT_TRUE(error.message().contains("CORRUPT")) << error.message();
}

}  // namespace
}  // namespace conclave::api
