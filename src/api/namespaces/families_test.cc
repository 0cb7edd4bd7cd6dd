// Tests of tasks that await others, and of the copies of dead tasks.
#include <chrono>
#include <string>
#include <vector>

#include "api/testing/namespaces.h"
#include "conclave/v1/queue.pb.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;

// The children are in a/parts, and the parent "whole" is in a/wholes.
class FamiliesTest : public testing::NamespacesFixture {
 protected:
  FamiliesTest() : NamespacesFixture({.servers = 3}) {
    enable();
    open_for(kFamilySession, 1h);
    EXPECT_EQ(ask("Create", "name: 'a/parts' settings { keep_result_ms: 20000 open: true }"), "OK");
    EXPECT_EQ(ask("Create", "name: 'a/wholes' settings { keep_result_ms: 40000 }"), "OK");
  }
  void open_for(int64_t session, std::chrono::milliseconds ttl) {
    call_expecting_ok(
        "ann", "/conclave.v1.Sessions/Open",
        fmt::format("session: {} secret: '{}' ttl_ms: {}", session, testing::secret_of(session), ttl.count()));
  }
  static std::string path_of(const std::string& method) { return "/conclave.v1.Queues/" + method; }
  std::string ask(const std::string& method, const std::string& request) {
    return reason("ann", path_of(method), request);
  }
  std::string enqueue(const std::string& queue, const std::string& task, const std::string& more = "") {
    const std::string what =
        fmt::format("enqueue_after {{ queue: '{}' tasks {{ task: '{}' {} }} }}", queue, task, more);
    return ask("EnqueueAfter", operation(kFamilySession, what));
  }
  std::string enqueue_parent(const std::string& awaited, const std::string& more = "") {
    return enqueue("a/wholes", "whole", fmt::format("after {{ awaited {{ {} }} {} }}", awaited, more));
  }
  void enqueue_family(int children, const std::string& more = "") {
    for (int index = 0; index < children; ++index) ASSERT_EQ(enqueue("a/parts", fmt::format("f:{}", index)), "OK");
    ASSERT_EQ(enqueue_parent(fmt::format("name: 'a/parts/f:' count: {}", children), more), "OK");
  }
  // Returns a task without a name if none starts.
  v1::OwnedItem take(const std::string& queue) {
    const std::string request = fmt::format("take {{ queues: '{}' up_to_ms: 300 }}", queue);
    const auto taken = call("ann", path_of("Take"), operation(kFamilySession, request));
    for (int i = 0; i < 20 && taken->outcome() == "open"; ++i) cluster_.advance(100ms);
    const v1::TasksTaken tasks = taken->ok() ? taken->answer<v1::TasksTaken>() : v1::TasksTaken();
    return tasks.tasks().empty() ? v1::OwnedItem() : tasks.tasks(0).task();
  }
  void end(const std::string& queue, const v1::OwnedItem& task, bool is_done, const std::string& more) {
    const std::string what = fmt::format("{} {{ queue: '{}' task: '{}' token: {} {} }}", is_done ? "done" : "failed",
                                         queue, task.item(), task.token(), more);
    ASSERT_EQ(ask(is_done ? "Done" : "Failed", operation(kFamilySession, what)), "OK");
    cluster_.settle();
  }
  void finish_child(const std::string& result) { end("a/parts", take("a/parts"), true, "result: '" + result + "'"); }
  void kill(const std::string& queue) { end(queue, take(queue), false, "error: 'broken' do_not_retry: true"); }
  v1::TaskDescription parent() {
    cluster_.advance(100ms);
    return call("ann", path_of("Task"), "queue: 'a/wholes' task: 'whole'")->answer<v1::TaskDescription>();
  }
  v1::QueueDescription described(const std::string& queue) {
    return call("ann", path_of("Describe"), "name: '" + queue + "'")->answer<v1::QueueDescription>();
  }
  // Returns the results and the other endings, separated by spaces.
  std::string outcomes() {
    const auto listed = call("ann", path_of("Outcomes"), "queue: 'a/wholes' task: 'whole'");
    if (!listed->ok()) return listed->outcome();
    const auto list = listed->answer<v1::OutcomeList>();
    std::string text;
    for (const v1::AwaitedOutcome& each : list.outcomes()) {
      const bool is_done = each.ending() == v1::AwaitedOutcome::DONE;
      text +=
          (text.empty() ? "" : " ") + (is_done ? "=" + each.result() : v1::AwaitedOutcome::Ending_Name(each.ending()));
    }
    return text;
  }
  int64_t result_bytes() { return cluster_.keyspace(server_id_).tables().task_outputs().total().results; }

  static constexpr int64_t kFamilySession = 5;
};

TEST_F(FamiliesTest, AParentStartsAfterItsLastChild) {
  enqueue_family(2);
  EXPECT_EQ(described("a/wholes").blocked(), 1);
  finish_child("1");
  EXPECT_EQ(parent().awaited(0).ShortDebugString(),
            R"(name: "a/parts/f:" unfinished: 1 first_unfinished: "a/parts/f:1")");
  EXPECT_TRUE(parent().blocked());
  EXPECT_EQ(take("a/wholes").item(), "");
  EXPECT_TRUE(outcomes().contains("TASK_NOT_FINISHED"));
  finish_child("2");
  EXPECT_EQ(take("a/wholes").item(), "whole");
  EXPECT_EQ(outcomes(), "=1 =2");
  EXPECT_EQ(described("a/wholes").blocked(), 0);
}

TEST_F(FamiliesTest, ResultsLastWhileTheyAreAwaitedAndThenExpire) {
  enqueue_family(2);
  finish_child("1");
  ASSERT_EQ(ask("Update", "name: 'a/parts' settings { keep_result_ms: 1000 }"), "OK");
  cluster_.advance(45s);
  finish_child("2");
  const v1::OwnedItem whole = take("a/wholes");
  cluster_.advance(15s);
  EXPECT_EQ(outcomes(), "=1 =2");
  end("a/wholes", whole, true, "");
  cluster_.advance(45s);
  EXPECT_EQ(result_bytes(), 0);
}

TEST_F(FamiliesTest, AParentDiesOfItsDeadChildAndBothCanBeRetried) {
  enqueue_family(2);
  kill("a/parts");
  EXPECT_TRUE(parent().blocked());
  finish_child("2");
  EXPECT_EQ(parent().state(), v1::DEAD);
  EXPECT_EQ(parent().error(), "the awaited task f:0 of a/parts has died: broken");
  EXPECT_EQ(outcomes(), "DEAD =2");
  cluster_.advance(30s);
  ASSERT_EQ(ask("Retry", "queue: 'a/parts'"), "OK");
  ASSERT_EQ(ask("Retry", "queue: 'a/wholes'"), "OK");
  EXPECT_TRUE(parent().blocked());
  finish_child("1");
  EXPECT_EQ(take("a/wholes").item(), "whole");
  EXPECT_EQ(outcomes(), "=1 =2");
}

TEST_F(FamiliesTest, NoChildIsSilentlyMissing) {
  enqueue_family(4, "runs_after_failures: true");
  const v1::OwnedItem first = take("a/parts");
  for (const char* const task : {"f:0:purged", "f:0:vanished"}) ASSERT_EQ(enqueue("a/parts", task), "OK");
  for (const char* const task : {"f:0", "f:1", "f:0:vanished"})
    call_expecting_ok("ann", "/etcdserverpb.KV/DeleteRange", fmt::format("key: 'a/parts/{}'", task));
  ASSERT_EQ(ask("Cancel", "queue: 'a/parts' task: 'f:2'"), "OK");
  finish_child("3");
  ASSERT_EQ(ask("Purge", "queue: 'a/parts'"), "OK");
  EXPECT_EQ(first.item(), "f:0");
  EXPECT_EQ(take("a/wholes").item(), "whole");
  EXPECT_EQ(outcomes(), "= CANCELLED CANCELLED CANCELLED CANCELLED =3");
  EXPECT_EQ(ask("Outcome", "queue: 'a/parts' task: 'f:0'"), "NO_TASK");
}

TEST_F(FamiliesTest, AChildsChildDoesNotStandInForOneThatWentBeforeTheParentCame) {
  for (const char* const task : {"f:0", "f:0:more"}) ASSERT_EQ(enqueue("a/parts", task), "OK");
  ASSERT_EQ(enqueue_parent("name: 'a/parts/f:' count: 2"), "OK");
  finish_child("1");
  finish_child("2");
  EXPECT_EQ(parent().state(), v1::DEAD);
  EXPECT_EQ(outcomes(), "=1 =2 MISSING");
}

TEST_F(FamiliesTest, ARetriedParentMissesAChildsChildWhoseResultHasExpired) {
  ASSERT_EQ(ask("Update", "name: 'a/parts' settings { keep_result_ms: 30000 }"), "OK");
  ASSERT_EQ(ask("Update", "name: 'a/wholes' settings { keep_result_ms: 1000 }"), "OK");
  for (const bool does_child_die : {false, true}) {
    ASSERT_EQ(enqueue("a/parts", "f:0", "delay_ms: 20000"), "OK");
    ASSERT_EQ(enqueue_parent("name: 'a/parts/f:' count: 1"), "OK");
    ASSERT_EQ(enqueue("a/parts", "f:0:more"), "OK");
    finish_child("2");
    cluster_.advance(20s);
    if (!does_child_die) finish_child("1");
    kill(does_child_die ? "a/parts" : "a/wholes");
    cluster_.advance(20s);
    if (does_child_die) {
      ASSERT_EQ(ask("Retry", "queue: 'a/parts'"), "OK");
      finish_child("1");
    }
    ASSERT_EQ(ask("Retry", "queue: 'a/wholes'"), "OK");
    EXPECT_TRUE(parent().error().contains("1 of the awaited tasks")) << does_child_die << parent().ShortDebugString();
  }
}

TEST_F(FamiliesTest, ADeadParentsResultsGiveWayToLiveTasks) {
  limit_ann("stored_bytes: 400000");
  ASSERT_EQ(ask("Update", "name: 'a/wholes' settings { keep_result_ms: 3600000 }"), "OK");
  enqueue_family(10);
  kill("a/parts");
  for (int child = 0; child < 9; ++child) finish_child(std::string(10'000, 'x'));
  EXPECT_EQ(parent().state(), v1::DEAD);
  ASSERT_EQ(enqueue("a/parts", "plain"), "OK");
  v1::OwnedItem plain;
  for (int round = 0; round < 200 && plain.item().empty(); ++round) plain = take("a/parts");
  EXPECT_EQ(plain.item(), "plain");
}

TEST_F(FamiliesTest, AQueueMayBeAwaitedBeforeItsWorkersBringItsSettings) {
  ASSERT_EQ(enqueue("a/new", "task"), "OK");
  EXPECT_EQ(enqueue_parent("name: 'a/new/task'"), "OK");
}

TEST_F(FamiliesTest, AParentOfATaskThatNeverExistedDies) {
  ASSERT_EQ(enqueue_parent("name: 'a/parts/misspelled'"), "OK");
  EXPECT_TRUE(parent().error().starts_with("1 of the awaited tasks a/parts/misspelled left no record"));
}

TEST_F(FamiliesTest, AFamilyWhoseResultsOutgrowTheirShareDiesAndItsChildrenGoOn) {
  limit_ann("stored_bytes: 400000");
  ASSERT_EQ(ask("Update", "name: 'a/wholes' settings { keep_result_ms: 3600000 }"), "OK");
  enqueue_family(12);
  int finished = 0;
  for (int round = 0; round < 200 && finished < 12; ++round) {
    const v1::OwnedItem child = take("a/parts");
    if (child.item().empty()) {
      if (round < 20) cluster_.advance(1s);
      if (round == 20) {
        EXPECT_TRUE(parent().error().starts_with("RESULTS_FULL")) << parent().ShortDebugString();
      }
      continue;
    }
    end("a/parts", child, true, "result: '" + std::string(10'000, 'x') + "'");
    ++finished;
  }
  EXPECT_EQ(finished, 12);
}

TEST_F(FamiliesTest, ACycleIsNamed) {
  ASSERT_EQ(enqueue("a/parts", "part"), "OK");
  ASSERT_EQ(enqueue_parent("name: 'a/parts/part'"), "OK");
  EXPECT_TRUE(described("a/wholes").cycle().empty());
  ASSERT_EQ(enqueue("a/parts", "part", "after { awaited { name: 'a/wholes/whole' } }"), "OK");
  const v1::QueueDescription queue = described("a/wholes");
  EXPECT_EQ(std::vector(queue.cycle().begin(), queue.cycle().end()),
            (std::vector<std::string>{"a/wholes/whole", "a/parts/part"}));
}

TEST_F(FamiliesTest, WhatCannotBeAwaitedIsRefused) {
  EXPECT_EQ(enqueue_parent("name: 'a/wholes/whole'"), "INVALID_REQUEST");
  EXPECT_EQ(enqueue_parent("name: 'whole'"), "INVALID_REQUEST");
  EXPECT_EQ(enqueue_parent("name: 'a/parts/f:' } awaited { name: 'a/parts/f:1'"), "INVALID_REQUEST");
  EXPECT_EQ(enqueue_parent("name: 'a/plain/task'"), "RESULTS_NOT_KEPT");
  EXPECT_EQ(enqueue_parent("name: 'b/parts/task'"), "PERMISSION_DENIED");
}

TEST_F(FamiliesTest, ADeadTaskIsCopiedOnceWithItsOrigin) {
  ASSERT_EQ(ask("Update", "name: 'a/parts' settings { on_dead: 'a/wholes' }"), "OK");
  ASSERT_EQ(ask("Update", "name: 'a/wholes' settings { on_dead: 'a/parts' }"), "OK");
  ASSERT_EQ(enqueue("a/parts", "part", "payload: '17' headers { name: 'tenant' value: 'acme' }"), "OK");
  kill("a/parts");
  const v1::OwnedItem copy = take("a/wholes");
  std::string headers;
  for (const v1::Header& header : copy.headers()) headers += fmt::format("{}={} ", header.name(), header.value());
  EXPECT_EQ(copy.value(), "17");
  EXPECT_EQ(
      headers,
      "tenant=acme conclave-origin-queue=a/parts conclave-origin-task=part conclave-attempts=1 conclave-error=broken ");
  end("a/wholes", copy, false, "do_not_retry: true");
  EXPECT_EQ(described("a/parts").waiting(), 0);
  EXPECT_EQ(described("a/parts").dead(), 1);
}

TEST_F(FamiliesTest, ATaskWhoseLastAttemptCrashesIsCopiedToo) {
  ASSERT_EQ(ask("Update", "name: 'a/parts' settings { on_dead: 'a/failures' attempts: 1 }"), "OK");
  ASSERT_EQ(enqueue("a/parts", "part"), "OK");
  cluster_.advance(10s);  // a loss just after an election is excused
  open_for(kFamilySession + 1, 2s);
  ASSERT_EQ(ask("Take", operation(kFamilySession + 1, "take { queues: 'a/parts' }")), "OK");
  cluster_.advance(5s);
  EXPECT_EQ(take("a/parts").item(), "");
  EXPECT_EQ(described("a/failures").waiting(), 1);
  EXPECT_EQ(ask("Delete", "name: 'a/failures'"), "IN_USE");
}

TEST_F(FamiliesTest, OnDeadNamesAnotherQueueOfTheSameTeam) {
  EXPECT_EQ(ask("Update", "name: 'a/parts' settings { on_dead: 'b/failures' }"), "PERMISSION_DENIED");
  EXPECT_EQ(ask("Update", "name: 'a/parts' settings { on_dead: 'a/parts' }"), "INVALID_REQUEST");
}

}  // namespace
}  // namespace conclave::api
