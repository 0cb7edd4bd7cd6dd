#include <string>
#include <vector>

#include "coordination/testing/queues_fixture.h"

namespace conclave::coordination {
namespace {

class AssignmentWithEnqueueTest : public QueuesTest {
 protected:
  AssignmentWithEnqueueTest() {
    backend_.enable_all_features();
    (void)consume(1, 2);
    backend_.on_applied = [this](const std::string& /*body*/, const keyspace::Applied& applied) {
      for (const keyspace::Version* const event : applied.events) {
        const ByteView key = event->key->bytes();
        if (event->is_tombstone() || !key.starts_with(kOwnershipKeyPrefix)) continue;
        starts_ += fmt::format("{}{}{}", starts_.empty() ? "" : " ", key.substr(key.rfind('/') + 1),
                               applied.reply.header.session.is_set() ? "!" : "");
      }
    };
  }
  v1::SessionRequest send(const std::vector<std::string>& tasks, const std::string& queue = "q") {
    v1::SessionRequest request = operation_of(3);
    request.mutable_enqueue_many()->set_queue(queue);
    for (const std::string& task : tasks) request.mutable_enqueue_many()->add_tasks()->set_task(task);
    stream_.send_request(request);
    return request;
  }
  // Returns the tasks that have started since the last call, in order. Those of an enqueue's entry have a "!".
  std::string starts() {
    backend_.settle();
    return std::exchange(starts_, {});
  }
  int64_t version_of(const std::string& key) { return backend_.view().get(key).value().version; }

 private:
  std::string starts_;
};

TEST_F(AssignmentWithEnqueueTest, TakesOneEntryAndTheTaskCanBeCompleted) {
  const uint64_t before = backend_.index();
  send({"b", "a"});
  EXPECT_EQ(starts(), "a! b!");
  EXPECT_EQ(backend_.index(), before + 1);
  EXPECT_NE(stream_.responses().find(fmt::format("items of q +a@{0}= +b@{0}=", token_of("a"))), std::string::npos);
  (void)done(1, "a", token_of("a"));
  EXPECT_FALSE(exists("q/a"));
}

TEST_F(AssignmentWithEnqueueTest, SpreadsTasksOverTheLeastLoaded) {
  (void)consume(2, 2);
  send({"a", "b"});
  EXPECT_EQ(starts(), "a! b!");
  EXPECT_NE(worker_of("a"), worker_of("b"));
}

TEST_F(AssignmentWithEnqueueTest, CountsTheEntriesThatAreNotAppliedYet) {
  for (const char* const task : {"a", "b", "c"}) send({task});
  EXPECT_EQ(starts(), "a! b!");
  EXPECT_TRUE(exists("q/c"));
}

TEST_F(AssignmentWithEnqueueTest, OvertakesNoEnqueueInFlight) {
  send({"a", "b", "c"});
  send({"d"});
  EXPECT_EQ(starts(), "a b");
}

TEST_F(AssignmentWithEnqueueTest, OvertakesNoTaskWhoseAssignmentFails) {
  (void)consume(1, 3);
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, CommandBuilder().put("q/a", "", {}).build());
  ASSERT_EQ(backend_.writes_waiting(), 1);
  send({"b"});
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, CommandBuilder().put("q/a", "again", {}).build());
  EXPECT_EQ(starts(), "a b");
}

TEST_F(AssignmentWithEnqueueTest, LeavesThePlaceToAQueueWithAHigherPriority) {
  (void)consume(1, 2, {"urgent", "q"});
  for (const char* const task : {"urgent/u", "urgent/v"})
    backend_.apply({.kind = keyspace::CommandKind::kInternal}, CommandBuilder().put(task, "", {}).build());
  send({"a"});
  EXPECT_EQ(starts(), "u v");
}

TEST_F(AssignmentWithEnqueueTest, IsNotMadeInAQueueWithLimits) {
  int count = 0;
  for (const char* const settings :
       {R"({"running_max":5})", R"({"running_per_key_max":5})", R"({"starts_per_second":50})"}) {
    set(settings);
    const std::string task = fmt::format("t{}", ++count);
    send({task});
    EXPECT_EQ(starts(), task);
    (void)done(1, task, token_of(task));
  }
  set(R"({"paused":true})");
  send({"a"});
  EXPECT_EQ(starts(), "");
}

TEST_F(AssignmentWithEnqueueTest, IsNotMadeForATaskThatIsDelayedOrThere) {
  (void)enqueue_later("a", 1h);
  EXPECT_EQ(starts(), "");
  send({"a"});
  EXPECT_EQ(starts(), "a");
}

TEST_F(AssignmentWithEnqueueTest, IsNotMadeForANameThatIsRemembered) {
  set(R"({"unique_for_ms":"60000"})");
  send({"a"});
  EXPECT_EQ(starts(), "a!");
  (void)done(1, "a", token_of("a"));
  EXPECT_EQ(enqueue("a"), "enqueued RECENTLY_DONE");
  EXPECT_EQ(starts(), "");
}

TEST_F(AssignmentWithEnqueueTest, IsNotMadeByALeaderThatIsBehindItsLog) {
  backend_.lags_in_applying = true;
  send({"a"});
  EXPECT_EQ(starts(), "a");
}

TEST_F(AssignmentWithEnqueueTest, TheEnqueueSucceedsOnceIfTheConsumerHasLeft) {
  const v1::SessionRequest request = send({"a"});
  backend_.expire(1);
  EXPECT_NE(stream_.responses().find(fmt::format("3#{} enqueued", request.sequence())), std::string::npos);
  EXPECT_EQ(starts(), "");
  EXPECT_EQ(version_of("q/a"), 1);
}

TEST_F(AssignmentWithEnqueueTest, TheEnqueueSucceedsIfOnlyItsAssignmentDoesNotFit) {
  send({"a"});
  backend_.refuse_write(keyspace::ErrorId::kNoSpace);
  EXPECT_EQ(starts(), "a");
}

// The next leader has meanwhile given both places to other tasks.
TEST_F(AssignmentWithEnqueueTest, ADeposedLeaderAssignsNothing) {
  const v1::SessionRequest request = send({"a"});
  ++backend_.term;
  backend_.coordinator().set_leading(Term());
  CommandBuilder successor;
  successor.put("q/x", "", {}).put("q/y", "", {}).next_revision();
  for (const char* const task : {"x", "y"}) successor.put(ownership_key("q", task), "w1", LeaseId(1));
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, successor.build());
  EXPECT_NE(stream_.responses().find(fmt::format("3#{} enqueued", request.sequence())), std::string::npos);
  EXPECT_EQ(running(), "x y");
  EXPECT_EQ(version_of("q/a"), 1);
}

TEST_F(AssignmentWithEnqueueTest, AnUnknownOutcomeKeepsItsPlacesUntilALaterCommandIsApplied) {
  send({"a", "b"});
  backend_.delay_write();
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, CommandBuilder().put("q/c", "", {}).build());
  backend_.apply_delayed_writes();
  EXPECT_EQ(starts(), "a! b!");
  (void)done(1, "a", token_of("a"));
  EXPECT_EQ(starts(), "c");
}

TEST_F(AssignmentWithEnqueueTest, ThePlacesOfALostEntryBecomeFree) {
  send({"a", "b"});
  backend_.lose_write();
  backend_.settle();
  send({"c", "d"});
  EXPECT_EQ(starts(), "c! d!");
}

TEST_F(AssignmentWithEnqueueTest, WaitsOutACommandOfThePlannerWhoseOutcomeIsUnknown) {
  (void)consume(1, 1, {"other", "q"});
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, CommandBuilder().put("other/o", "", {}).build());
  backend_.delay_write();
  backend_.coordinator().work(backend_.now);
  (void)consume(2, 1);
  send({"a"});
  backend_.apply_delayed_writes();
  backend_.advance(1s);
  EXPECT_EQ(starts(), "o a");
}

TEST_F(QueuesTest, BelowLevel13NoEnqueueAssigns) {
  (void)consume(1, 1);
  const uint64_t before = backend_.index();
  (void)enqueue("a");
  EXPECT_EQ(running(), "a");
  EXPECT_EQ(backend_.index(), before + 2);
}

}  // namespace
}  // namespace conclave::coordination
