// Tests groups, barriers and shared locks against a real server.
#include <gtest/gtest.h>

#include <atomic>
#include <map>
#include <thread>

#include "client/testing/recorder.h"
#include "conclave/client.h"
#include "tests/libraries/cpp_and_python/real_server.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

class GroupOnAServerTest : public testing::Test {
 protected:
  static void SetUpTestSuite() { server_ = std::make_unique<RealServer>(); }
  static void TearDownTestSuite() { server_.reset(); }
  Session open() {
    auto session = client.open_session({.ttl = 60s});
    if (!session) throw std::runtime_error(session.error().message);
    return std::move(*session);
  }
  std::string members() {
    std::string text;
    const auto view = client.view_group(group);
    if (!view) return view.error().message;
    for (const Member& member : view->members) text += member.name + "=" + member.value + " ";
    return text;
  }

  const std::string group = testing::UnitTest::GetInstance()->current_test_info()->name();
  Client client = std::move(*Client::open({.endpoints = server_->endpoint(), .request_timeout = 20s}));

 private:
  static inline std::unique_ptr<RealServer> server_;
};

TEST_F(GroupOnAServerTest, AMemberJoinsChangesItsValueAndLeaves) {
  Session session = open();
  auto member = session.join(group, "w1", "a");
  ASSERT_TRUE(member) << member.error().message;
  EXPECT_TRUE(member->is_member());
  EXPECT_EQ(members(), "w1=a ");
  EXPECT_TRUE(member->update("b"));
  EXPECT_EQ(members(), "w1=b ");
  EXPECT_EQ(session.join(group, "w1", "c").error().reason, "ALREADY_MEMBER");
  EXPECT_EQ(session.join(group, "a/b", "c").error().reason, "INVALID_REQUEST");
  EXPECT_EQ(member->leave(), HeldEnd::kReleased);
  EXPECT_FALSE(member->is_member());
  EXPECT_EQ(members(), "");
  {
    const auto scoped = session.join(group, "w1", "d");
  }
  EXPECT_EQ(members(), "") << "at the end of its scope it leaves";
}

TEST_F(GroupOnAServerTest, AReplacedMemberIsNotifiedAndWaits) {
  Session first = open();
  Session second = open();
  auto older = first.join(group, "w1", "a");
  ASSERT_TRUE(older);
  const auto late = second.join(group, "w1", "b", {.if_free = true, .timeout = 50ms});
  ASSERT_FALSE(late);
  EXPECT_EQ(late.error().reason, "TIMED_OUT");
  std::optional<Membership> newer;
  {
    auto joined = second.join(group, "w1", "b");
    ASSERT_TRUE(joined);
    newer.emplace(std::move(*joined));
  }
  Recorder<bool> over;
  const std::stop_callback on_end(older->stop_token(), [&over] { over.add(true); });
  EXPECT_TRUE(over.wait_for(true));
  EXPECT_EQ(older->wait_member(0ms).error().reason, "REPLACED");
  EXPECT_EQ(older->update("late").error().kind, ErrorKind::kLost);
  EXPECT_EQ(older->leave(), HeldEnd::kAlreadyLost);
  EXPECT_EQ(members(), "w1=b ");
  Recorder<bool> told;
  first.join(group, "w1", "again", {.if_free = true},
             [&](std::expected<Membership, Error> joined) { told.add(joined.has_value()); });
  EXPECT_TRUE(told.all().empty());
  newer.reset();
  EXPECT_TRUE(told.wait_for(true)) << "the name is free";
}

TEST_F(GroupOnAServerTest, WatchersGetAllMembersAndThenChanges) {
  Session session = open();
  const auto first = session.join(group, "w1", "a");
  Recorder<std::string> told;
  std::atomic<int64_t> number{0};
  int64_t with_both = 0;
  {
    const GroupWatch watch = client.watch_group(group, [&](const GroupChange& change) {
      std::string text = change.whole ? "whole" : "";
      for (const Member& member : change.left) text += " -" + member.name;
      for (const Member& member : change.joined) text += " +" + member.name;
      for (const Member& member : change.changed) text += " " + member.name;
      number = change.number;
      told.add(text);
    });
    EXPECT_TRUE(told.wait_for("whole +w1"));
    const auto second = session.join(group, "w2", "b");
    EXPECT_TRUE(told.wait_for(" +w2"));
    with_both = number;  // w2 leaves before the watch ends
  }
  // A watch that resumes at an earlier view learns that w2 has left.
  const GroupWatch again = client.watch_group(
      group, [&](const GroupChange& change) { told.add(fmt::format("then {}", change.left.size())); },
      {.number = with_both});
  EXPECT_TRUE(told.wait_for("then 1"));
  Recorder<std::string> wrong;
  const GroupWatch none = client.watch_group("", [](const GroupChange&) {},
                                             {.on_error = [&](const Error& error) { wrong.add(error.reason); }});
  EXPECT_TRUE(wrong.wait_for("INVALID_NAME"));
}

TEST_F(GroupOnAServerTest, ABarrierSaysWhoWasLost) {
  constexpr size_t kProcesses = 4;
  std::atomic<int> inside{0};
  std::vector<std::vector<std::string>> lost(kProcesses);
  std::vector<std::thread> threads;
  for (size_t i = 0; i < kProcesses; ++i) {
    threads.emplace_back([&, i] {
      Session session = open();
      auto barrier = Barrier::enter(session, group, "p" + std::to_string(i), kProcesses);
      ASSERT_TRUE(barrier) << barrier.error().message;
      EXPECT_EQ(barrier->members().size(), kProcesses);
      ++inside;
      if (i == 0) return (void)session.close();  // This member never finishes.
      auto finished = barrier->finish();
      ASSERT_TRUE(finished) << finished.error().message;
      EXPECT_EQ(inside, static_cast<int>(kProcesses));
      lost[i] = *finished;
    });
  }
  for (std::thread& thread : threads) thread.join();
  for (size_t i = 1; i < kProcesses; ++i) EXPECT_EQ(lost[i], std::vector<std::string>{"p0"});
  EXPECT_TRUE(client.wait_members(group, 0, {.timeout = 20s})) << "all have left";
  EXPECT_EQ(client.wait_members(group, 1, {.timeout = 20ms}).error().reason, "TIMED_OUT");
}

TEST_F(GroupOnAServerTest, ABarrierOpensIfAllWereInForOnlyAMoment) {
  Session waiting = open();
  Session others = open();
  auto first = others.join(group, "first", "");
  ASSERT_TRUE(first);
  const std::jthread waiter([&] {
    const auto barrier = Barrier::enter(waiting, group, "waiter", 3, {.timeout = 20s});
    ASSERT_TRUE(barrier) << barrier.error().message;
    EXPECT_EQ(barrier->members(), (std::vector<std::string>{"first", "last", "waiter"}));
  });
  ASSERT_TRUE(client.wait_members(group, 2, {.timeout = 20s}));
  // The server batches changes that follow each other closely.
  ASSERT_TRUE(first->update("soon gone"));
  const auto last = others.join(group, "last", "");
  EXPECT_TRUE(last);
  (void)first->leave();
}

TEST_F(GroupOnAServerTest, AMemberThatIsReplacedStopsWaitingAtTheBarrier) {
  Session waiting = open();
  Session successor = open();
  const std::jthread waiter([&] {
    const auto barrier = Barrier::enter(waiting, group, "part", 2);
    ASSERT_FALSE(barrier);
    EXPECT_EQ(barrier.error().kind, ErrorKind::kLost) << barrier.error().message;
  });
  EXPECT_TRUE(client.wait_members(group, 1, {.timeout = 20s}));
  EXPECT_TRUE(successor.join(group, "part", ""));
}

TEST_F(GroupOnAServerTest, ReadersShareALockAndAWriterIsAlone) {
  Session first = open();
  Session second = open();
  Session third = open();
  auto one = first.lock(group, {.at_once = kShared});
  auto two = second.lock(group, {.at_once = kShared});
  ASSERT_TRUE(one && two);
  EXPECT_EQ(third.try_lock(group).error().reason, "WOULD_BLOCK");
  const auto lock = client.describe_lock(group);
  ASSERT_TRUE(lock);
  EXPECT_EQ(lock->holding, 2);
  ASSERT_EQ(lock->holders.size(), 2U);
  EXPECT_EQ(lock->holders[1].at_once, kShared);
  EXPECT_EQ(*client.request_release(group, "please", two->token()), two->token());
  EXPECT_TRUE(*client.owns(group, two->token()));
  EXPECT_EQ(one->release(), HeldEnd::kReleased);
  EXPECT_EQ(two->release(), HeldEnd::kReleased);
  EXPECT_TRUE(third.try_lock(group));
}

TEST_F(GroupOnAServerTest, AnAssignmentEndsWhatTheTargetHeld) {
  Session session = open();
  std::optional<HeldEnd> ended;
  Hold hold = session.lock(group + "1", {.on_end = [&](HeldEnd end) { ended = end; }}).value();
  const int64_t token = hold.token();
  hold = session.lock(group + "2").value();
  EXPECT_EQ(ended, HeldEnd::kReleased);
  EXPECT_EQ(client.owns(group + "1", token), false);
  EXPECT_TRUE(hold.is_held());

  Term term = session.campaign(group + "3", "").value();
  const std::stop_token first_term = term.stop_token();
  term = session.campaign(group + "4", "").value();
  EXPECT_TRUE(first_term.stop_requested());
  EXPECT_TRUE(term.proclaim("second"));

  session = open();
  EXPECT_EQ(client.owns(group + "2", hold.token()), false);
  EXPECT_EQ(session.state(), State::kSafe);
}

}  // namespace
}  // namespace conclave::client
