// Tests of consumers whose queues take turns.
#include <string>
#include <vector>

#include "coordination/testing/queues_fixture.h"

namespace conclave::coordination {
namespace {

class QueueTurnsTest : public QueuesTest {
 protected:
  std::string consume_in_turns(int64_t session, uint32_t capacity, const std::vector<std::string>& queues) {
    v1::SessionRequest request = operation_of(session);
    request.mutable_consume()->mutable_queues()->Assign(queues.begin(), queues.end());
    request.mutable_consume()->set_capacity(capacity);
    request.mutable_consume()->set_worker(fmt::format("w{}", session));
    request.mutable_consume()->set_take_turns(true);
    return answer_to(request);
  }
  void fill(const std::string& queue, int count) {
    for (int i = 0; i < count; ++i) put(fmt::format("{}/{}", queue, i));
  }
  // Completes the one task that the session runs, and returns its queue.
  std::string finish_one(int64_t session) {
    const std::vector<std::string> keys = backend_.view().lease_keys(LeaseId(session), {}, 2);
    if (keys.size() != 1) return fmt::format("({} tasks)", keys.size());
    const PoolItemName name =
        parse_item_key(ByteView(keys.front()).substr(kOwnershipKeyPrefix.size())).value_or(PoolItemName());
    v1::SessionRequest request = operation_of(session);
    request.mutable_done()->set_queue(std::string(name.pool));
    request.mutable_done()->set_task(std::string(name.item));
    request.mutable_done()->set_token(backend_.view().get(keys.front()).value_or(keyspace::KeyValue()).create.value());
    (void)round_trip(request);
    return std::string(name.pool);
  }
  static std::vector<std::string> many_queues(int count) {
    std::vector<std::string> queues;
    queues.reserve(count);
    for (int i = 0; i < count; ++i) queues.push_back(fmt::format("job{}", i));
    return queues;
  }
};

TEST_F(QueueTurnsTest, ABusyQueueStarvesNoOtherEvenBesideAnotherWorker) {
  for (const char* const queue : {"a", "c", "z"}) fill(queue, 8);
  fill("b", 1);
  consume(2, 1, {"z"});
  consume_in_turns(1, 1, {"a", "b", "c"});
  std::string served;
  for (int i = 0; i < 7; ++i) {
    served += finish_one(1);
    EXPECT_EQ(finish_one(2), "z");
  }
  EXPECT_TRUE(served.ends_with("acac") || served.ends_with("caca")) << served;
  EXPECT_TRUE(served.substr(0, 4).contains('b')) << served;
}

TEST_F(QueueTurnsTest, TheLeastLoadedWorkerGetsATaskWhateverItsList) {
  consume_in_turns(1, 10, {"q", "other"});
  consume_in_turns(2, 10, {"q"});
  consume(3, 10);
  fill("q", 6);
  for (const int64_t session : {1, 2, 3}) EXPECT_EQ(backend_.view().lease_keys(LeaseId(session), {}, 9).size(), 2U);
}

TEST_F(QueueTurnsTest, AThousandQueuesAreServedAlsoAfterARestart) {
  EXPECT_TRUE(consume_in_turns(1, 1, many_queues(1001)).contains("INVALID_REQUEST"));
  consume_in_turns(1, 1, many_queues(1000));
  fill("job999", 2);
  EXPECT_EQ(finish_one(1), "job999");
  restart();
  fill("job5", 1);
  EXPECT_EQ(finish_one(1), "job999");
  EXPECT_EQ(finish_one(1), "job5");
}

}  // namespace
}  // namespace conclave::coordination
