#include <string>
#include <utility>
#include <vector>

#include "coordination/testing/queues_fixture.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {
namespace {

class DoneManyTest : public QueuesTest {
 protected:
  DoneManyTest() {
    backend_.enable_all_features();
    (void)consume(1, 10);
    for (const char* const task : {"a", "b", "c"}) (void)enqueue(task);
  }
  v1::SessionRequest done_many(const std::vector<std::pair<std::string, int64_t>>& tasks) {
    v1::SessionRequest request = operation_of(1);
    request.mutable_done_many()->set_queue("q");
    for (const auto& [name, token] : tasks) {
      v1::DoneTask& task = *request.mutable_done_many()->add_tasks();
      task.set_task(name);
      task.set_token(token);
      task.set_result("result of " + name);
    }
    return request;
  }
  v1::SessionRequest all_done() {
    return done_many({{"a", token_of("a")}, {"b", token_of("b")}, {"c", token_of("c")}});
  }
  std::string result_of(const std::string& task) {
    const std::optional<EndRecord> end = find_end_record(backend_.view(), {.queue = "q", .task = task});
    return end ? std::string(end->value) : "none";
  }
};

TEST_F(DoneManyTest, CompletesAllInOneEntryAndReportsNoLoss) {
  const v1::SessionRequest request = all_done();
  const uint64_t before = backend_.index();
  EXPECT_EQ(round_trip(request), fmt::format("1#{} ended", request.sequence()));
  EXPECT_EQ(backend_.index(), before + 1);
  EXPECT_EQ(running(), "");
  EXPECT_FALSE(exists("q/a") || exists("q/b") || exists("q/c"));
  EXPECT_EQ(backend_.record_keys().find("enqueued/"), std::string::npos);
}

TEST_F(DoneManyTest, EachTaskKeepsItsOwnResult) {
  set(R"({"keep_result_ms":"60000"})");
  EXPECT_EQ(answer_to(all_done()), "ended");
  EXPECT_EQ(result_of("a"), "result of a");
  EXPECT_EQ(result_of("c"), "result of c");
}

TEST_F(DoneManyTest, AStaleTaskLeavesItsNeighboursAlone) {
  const v1::SessionRequest request = all_done();
  (void)enqueue("a");
  erase("q/b");
  EXPECT_EQ(answer_to(request), "ended TASK_RUNS_AGAIN TASK_NOT_OWNED TASK_DONE");
  EXPECT_EQ(running(), "a");
  EXPECT_GT(token_of("a"), request.done_many().tasks(0).token());
  EXPECT_FALSE(exists("q/c"));
}

TEST_F(DoneManyTest, ATaskThatIsPutWhileTheCommandIsInFlightRunsAgain) {
  const v1::SessionRequest request = all_done();
  stream_.send_request(request);
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, CommandBuilder().put("q/b", "new", {}).build());
  EXPECT_NE(stream_.responses().find("ended TASK_DONE TASK_RUNS_AGAIN TASK_DONE"), std::string::npos);
  EXPECT_EQ(running(), "b");
}

TEST_F(DoneManyTest, ARepeatGetsTheFirstAnswer) {
  v1::SessionRequest request = all_done();
  (void)enqueue("a");
  erase("q/b");
  const std::string first = answer_to(request);
  const int64_t second_run = token_of("a");
  restart();
  request.set_again(true);
  EXPECT_EQ(answer_to(request), first);
  EXPECT_EQ(token_of("a"), second_run);
}

TEST_F(DoneManyTest, ARepeatOfASuccessDoesNotTakeItsTasksForLost) {
  v1::SessionRequest request = all_done();
  stream_.send_request(request);
  backend_.delay_write();
  backend_.apply_delayed_writes();
  (void)stream_.responses();
  request.set_again(true);
  EXPECT_EQ(answer_to(request), "ended");
}

TEST_F(DoneManyTest, StoresNothingIfTheSessionHasNoneOfTheTasks) {
  (void)consume(2, 1);
  (void)enqueue("d");
  ASSERT_EQ(worker_of("d"), "w2");
  const v1::SessionRequest request = done_many({{"d", token_of("d")}, {"a", token_of("b")}, {"x", 1'000'000}});
  for (int attempt = 0; attempt < 2; ++attempt)
    EXPECT_EQ(answer_to(request), "ended TASK_NOT_OWNED TASK_NOT_OWNED TASK_NOT_OWNED");
  EXPECT_EQ(running(), "a b c d");
  EXPECT_EQ(backend_.record_keys().find("enqueued/"), std::string::npos);
}

TEST_F(DoneManyTest, AServerThatLagsCatchesUpBeforeItCallsATaskLost) {
  const int64_t token = backend_.view().revision().value() + 2;
  stream_.send_request(done_many({{"a", token_of("a")}, {"d", token}}));
  EXPECT_EQ(backend_.writes_waiting(), 0);
  CommandBuilder assignment;
  assignment.put("q/d", "", {}).next_revision().put(ownership_key("q", "d"), "w1", LeaseId(1));
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, assignment.build());
  backend_.settle();
  EXPECT_EQ(running(), "b c");
}

TEST_F(DoneManyTest, RefusesWhatIsOutOfBounds) {
  EXPECT_EQ(answer_to(done_many({})), "error INVALID_REQUEST");
  EXPECT_EQ(answer_to(done_many({{"a", 0}})), "error INVALID_REQUEST");
  EXPECT_EQ(answer_to(done_many({{"a", token_of("a")}, {"a", token_of("a")}})), "error INVALID_REQUEST");
  std::vector<std::pair<std::string, int64_t>> many;
  for (int64_t token = 1; token <= 65; ++token) many.emplace_back("x", token);
  EXPECT_EQ(answer_to(done_many(many)), "error INVALID_REQUEST");
  v1::SessionRequest large = all_done();
  large.mutable_done_many()->mutable_tasks(0)->set_result(std::string(kResultBytesMax, 'r'));
  EXPECT_EQ(answer_to(large), "error INVALID_REQUEST");
  EXPECT_EQ(running(), "a b c");
}

TEST_F(QueuesTest, AnAttachAllowsMergingOnlyOnceAllServersKnowIt) {
  const auto may_merge = [this] {
    const StreamId stream = backend_.open_stream();
    backend_.coordinator().request(backend_.now, stream, TestStream::attach_of(1, ++incarnation_));
    backend_.settle();
    return backend_.sent[stream].at(0).attached().may_merge_done();
  };
  EXPECT_FALSE(may_merge());
  backend_.enable_all_features();
  EXPECT_TRUE(may_merge());
}

}  // namespace
}  // namespace conclave::coordination
