#include "coordination/queue/attempt_history.h"

#include <chrono>
#include <string>

#include <gtest/gtest.h>

namespace conclave::coordination {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

class AttemptHistoryTest : public testing::Test {
 protected:
  // Each task has one attempt, and one in `successes_apart` succeeds.
  void attempt(int tasks, int successes_apart = 0) {
    for (int task = 1; task <= tasks; ++task) {
      const bool succeeds = successes_apart > 0 && task % successes_apart == 0;
      succeeds ? history_.on_success(now_) : history_.on_failure(now_, std::to_string(task));
    }
  }
  void keep_attempting(Duration time, int tasks, int successes_apart = 0) {
    for (const Instant end = now_ + time; now_ < end; now_ += seconds(1)) attempt(tasks, successes_apart);
  }
  void attempt_long_ago() { history_.on_undated_attempt(now_); }
  void wait(Duration time) { now_ += time; }
  [[nodiscard]] bool is_failing(bool has_retrying_tasks = true) const {
    return history_.failing_for(now_, has_retrying_tasks) > Duration();
  }
  [[nodiscard]] std::vector<AttemptHistory::Counts> by_minute() const { return history_.by_minute(now_); }

 private:
  Instant now_ = Instant() + std::chrono::hours(1);
  AttemptHistory history_{now_};
};

TEST_F(AttemptHistoryTest, AnOutageShowsAfterAMinuteAndEndsWithAFewSuccesses) {
  keep_attempting(seconds(59), 1000, 20);
  EXPECT_FALSE(is_failing());
  keep_attempting(seconds(2), 1000, 20);
  EXPECT_TRUE(is_failing());
  attempt(8, 1);
  EXPECT_FALSE(is_failing());
}

TEST_F(AttemptHistoryTest, OneBadTaskIsNoOutageButAFewAre) {
  keep_attempting(minutes(30), 1);
  EXPECT_FALSE(is_failing());
  keep_attempting(minutes(2), 9);
  EXPECT_TRUE(is_failing());
}

TEST_F(AttemptHistoryTest, WhatAServerAppliesLateIsNotChartedAsThisMinute) {
  attempt(1);
  wait(minutes(1));
  attempt(1);
  wait(minutes(2));
  attempt_long_ago();
  wait(minutes(1));
  std::string chart;
  for (const AttemptHistory::Counts& minute : by_minute())
    chart += std::to_string(minute.failed) + (minute.is_unknown ? "? " : " ");
  EXPECT_EQ(chart, "1 1? 0? 0? 0 ");
}

TEST_F(AttemptHistoryTest, AQueueThatFailsHalfOfItsAttemptsIsNotFailing) {
  keep_attempting(minutes(5), 1000, 2);
  EXPECT_FALSE(is_failing());
}

TEST_F(AttemptHistoryTest, AnOutageLastsThroughTheBackOffButABurstOfDeathsIsNone) {
  attempt(20);
  wait(minutes(2));
  EXPECT_TRUE(is_failing(true));
  EXPECT_FALSE(is_failing(false));
}

TEST_F(AttemptHistoryTest, OneFailureLongAfterAnOutageDoesNotReviveIt) {
  keep_attempting(minutes(2), 20);
  wait(minutes(6));
  EXPECT_FALSE(is_failing(false));
  wait(minutes(60));
  attempt(1);
  wait(minutes(2));
  EXPECT_FALSE(is_failing());
}

TEST_F(AttemptHistoryTest, ChartsTheLastHour) {
  attempt(4, 4);
  wait(minutes(2));
  ASSERT_EQ(by_minute().size(), 3U);
  EXPECT_EQ(by_minute().front().done, 1U);
  EXPECT_EQ(by_minute().front().failed, 3U);
  wait(minutes(58));
  attempt(2, 1);
  ASSERT_EQ(by_minute().size(), 60U);
  EXPECT_EQ(by_minute().front().failed, 0U);
  EXPECT_EQ(by_minute().back().done, 2U);
}

}  // namespace
}  // namespace conclave::coordination
