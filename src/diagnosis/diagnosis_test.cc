#include <string>
#include <vector>

#include <gtest/gtest.h>

#include "diagnosis/examination.h"

namespace conclave::diagnosis {
namespace {

using Kind = Examination::CallKind;
using Texts = std::vector<std::string>;

constexpr int64_t kLongWaitMs = 300'000;

struct Lock {
  std::string name;
  std::vector<int64_t> holders;
  std::vector<int64_t> waiters;
  int64_t waited_ms = 5000;
  uint32_t holders_at_once = 0;
  uint32_t waiters_at_once = 0;
};

v1::LockDescription described(const Lock& lock) {
  v1::LockDescription out;
  out.set_name(lock.name);
  const auto fill = [](v1::LockClaim& claim, int64_t lease, uint32_t at_once) {
    claim.set_lease(lease);
    claim.set_token(100 + lease);
    claim.set_is_session(true);
    claim.set_at_once(at_once);
  };
  for (const int64_t lease : lock.holders) fill(*out.add_holders(), lease, lock.holders_at_once);
  *out.mutable_owner() = out.holders(0);
  for (const int64_t lease : lock.waiters) {
    fill(*out.add_waiters(), lease, lock.waiters_at_once);
    out.mutable_waiters()->rbegin()->set_age_ms(lock.waited_ms);
  }
  return out;
}

Problems problems_of(const std::vector<Lock>& locks) {
  std::vector<ContendedLock> contended;
  contended.reserve(locks.size());
  for (const Lock& lock : locks) contended.emplace_back(described(lock));
  return lock_problems(contended, kLongWaitMs);
}

Texts summary(const Problems& problems) {
  Texts texts;
  for (const Problem& problem : problems) texts.push_back(problem.finding().name() + " " + problem.name());
  return texts;
}

TEST(LockProblems, AForeignKeyIsNamedAtOnceAndNoBreakIsAdvised) {
  v1::LockDescription lock = described({.name = "orders", .holders = {1}, .waiters = {2}, .waited_ms = 1});
  lock.mutable_owner()->set_key("orders/17");
  const Problems problems = lock_problems({ContendedLock(lock)}, kLongWaitMs);
  ASSERT_EQ(summary(problems), Texts{"lock_blocked orders"});
  EXPECT_TRUE(problems[0].finding().text().contains("'orders/17'"));
  EXPECT_FALSE(problems[0].finding().what_to_do().contains("break"));
}

TEST(LockProblems, AClaimWithoutALeaseIsDeletedOnlyOnceItsClientHasStopped) {
  v1::LockDescription lock = described({.name = "orders", .holders = {1}, .waiters = {2}, .waited_ms = 1});
  lock.mutable_owner()->set_key("orders/1");
  lock.mutable_owner()->set_lease(0);
  lock.mutable_owner()->set_is_moved(true);
  const Problems problems = lock_problems({ContendedLock(lock)}, kLongWaitMs);
  ASSERT_EQ(summary(problems), Texts{"lock_blocked orders"});
  EXPECT_TRUE(problems[0].finding().what_to_do().contains("has stopped: `conclave kv del orders/1`"));
  lock.mutable_owner()->set_lease(8);
  EXPECT_TRUE(lock_problems({ContendedLock(lock)}, kLongWaitMs).empty()) << "a resumed leader is healthy";
  lock.mutable_waiters(0)->set_age_ms(kLongWaitMs);
  EXPECT_EQ(summary(lock_problems({ContendedLock(lock)}, kLongWaitMs)), Texts{"lock_blocked orders"});
}

TEST(LockProblems, ADeadlockNamesItsClientsAndALockToBreak) {
  const Problems problems = problems_of({{"a", {1}, {2}}, {"b c", {2}, {1}}});
  ASSERT_EQ(summary(problems), Texts{"deadlock a"});
  EXPECT_EQ(problems[0].finding().text(),
            "probable deadlock: session 1 holds 'a' and waits for 'b c'; session 2 holds 'b c' and waits for 'a'");
  EXPECT_TRUE(problems[0].finding().what_to_do().contains("`conclave locks break --token 101 a`"));
}

TEST(LockProblems, AChainOfWaitsIsNoDeadlock) {
  EXPECT_EQ(summary(problems_of({{"a", {1}, {2}}, {"b", {2}, {3}}, {"c", {3}, {4}}})), Texts{});
}

TEST(LockProblems, ACycleOfShortWaitsIsNoDeadlock) {
  EXPECT_EQ(summary(problems_of({{"a", {1}, {2}}, {"b", {2}, {1}, 1999}})), Texts{});
}

TEST(LockProblems, ACycleIsFoundBehindALockThatIsNotPartOfIt) {
  const int64_t long_ms = kLongWaitMs;
  EXPECT_EQ(summary(problems_of({{"a", {1}, {9}, long_ms}, {"b", {2}, {1}, long_ms}, {"c", {1}, {2}, long_ms}})),
            (Texts{"deadlock b", "long_wait a"}));
}

TEST(LockProblems, AWriterWaitsForEveryReaderButACountedLockForAnyHolder) {
  EXPECT_EQ(summary(problems_of({{"a", {7, 1}, {2}, 5000, 100, 0}, {"b", {2}, {1}}})), Texts{"deadlock b"});
  EXPECT_EQ(summary(problems_of({{"a", {7, 1}, {2}, 5000, 2, 2}, {"b", {2}, {1}}})), Texts{});
}

TEST(LockProblems, EachOfSeveralDeadlocksIsReportedOnceAndALongOneIsCutShort) {
  std::vector<Lock> locks = {{"x", {1001}, {1002}}, {"y", {1002}, {1001}}};
  for (int64_t i = 0; i < 400; ++i) locks.push_back({"ring/" + std::to_string(i), {i + 1}, {((i + 1) % 400) + 1}});
  const Problems problems = problems_of(locks);
  ASSERT_EQ(summary(problems), (Texts{"deadlock x", "deadlock ring/0"}));
  EXPECT_TRUE(problems[1].finding().text().ends_with("; 400 locks in all"));
}

// Serves queues with one dead task each, two to a page. Returns where each page began.
Texts list_queues(Examination& examination, const Texts& names) {
  Texts afters;
  for (auto calls = examination.next_calls(); !calls.empty(); calls = examination.next_calls()) {
    for (const Examination::Call& call : calls) {
      v1::QueueList list;
      v1::ListQueues request;
      if (call.kind == Kind::kListQueues && request.ParseFromString(call.request)) {
        afters.push_back(request.after());
        for (const std::string& name : names) {
          if (name <= request.after()) continue;
          list.set_more(list.queues_size() == 2);
          if (list.more()) break;
          list.add_queues()->set_name(name);
          list.mutable_queues()->rbegin()->set_dead(1);
        }
      }
      examination.on_answer(call.kind, list.SerializeAsString());
    }
  }
  return afters;
}

TEST(Examination, ReadsOnlyThePagesAroundItsPrefix) {
  Examination examination({.prefix = "bé"});
  EXPECT_EQ(list_queues(examination, {"a", "ba", "bé", "bé1", "c", "d", "e"}), (Texts{"b", "bé"}));
  EXPECT_EQ(summary(examination.finish().queues.problems), (Texts{"dead_tasks bé", "dead_tasks bé1"}));
}

TEST(Examination, SaysWhenItStoppedAtItsLimit) {
  Examination examination({.names_max = 2});
  (void)list_queues(examination, {"a", "b", "c"});
  const Examination::Report report = examination.finish();
  EXPECT_EQ(report.queues.checked, 2U);
  EXPECT_TRUE(report.queues.has_more);
}

TEST(Examination, ReportsRetiredSessionsThatBlockForLong) {
  v1::SessionList list;
  const auto add = [&list](int64_t id, int64_t remaining_ms, const std::string& lock) {
    v1::SessionDescription& session = *list.add_sessions();
    session.set_session(id);
    session.set_is_retired(true);
    session.set_remaining_ms(remaining_ms);
    if (!lock.empty()) session.add_claims()->set_name(lock);
  };
  add(1, kLongWaitMs - 1, "a/soon free");
  add(0x2f, 2 * kLongWaitMs, "a/report");
  add(3, kLongWaitMs, "b/report");
  add(4, kLongWaitMs, "");
  const auto problems_below = [&list](const std::string& prefix) {
    Examination examination({.prefix = prefix});
    examination.on_answer(Kind::kListSessions, list.SerializeAsString());
    return examination.finish().locks.problems;
  };
  const Problems all = problems_below("");
  ASSERT_EQ(summary(all), (Texts{"retired_session a/report", "retired_session b/report", "retired_session "}));
  EXPECT_TRUE(all[0].finding().what_to_do().contains("`conclave sessions kill --now 2f`"));
  EXPECT_EQ(summary(problems_below("b/")), Texts{"retired_session b/report"});
}

TEST(Examination, AFailedPartIsReportedOnceAndMakesNoMoreCalls) {
  Examination examination({});
  ASSERT_EQ(examination.next_calls().size(), 5U);
  v1::LockList list;
  for (int i = 0; i < 100; ++i) list.add_locks()->set_name(std::to_string(i));
  examination.on_answer(Kind::kListLocks, list.SerializeAsString());
  for (const Examination::Call& call : examination.next_calls()) examination.on_failure(call.kind, "no leader", {});
  EXPECT_TRUE(examination.next_calls().empty());
  examination.on_answer(Kind::kListPools, "\xff");
  const Examination::Report report = examination.finish();
  EXPECT_EQ(summary(report.locks.problems), Texts{"not_checked "});
  EXPECT_EQ(summary(report.pools.problems), Texts{"not_checked "});
  EXPECT_FALSE(report.queues.has_failed);
}

}  // namespace
}  // namespace conclave::diagnosis
