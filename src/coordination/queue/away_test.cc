// Tests of what a queue does about consumers whose connections close.
#include "coordination/testing/queues_fixture.h"

namespace conclave::coordination {
namespace {

class AwayTest : public QueuesTest {
 protected:
  AwayTest() {
    put("q/old");
    (void)consume(1, 5);
  }
  StreamId attach(const std::vector<int64_t>& sessions = {1}) {
    const StreamId stream = backend_.open_stream();
    for (const int64_t session : sessions)
      backend_.coordinator().request(backend_.now, stream, TestStream::attach_of(session, ++incarnation_));
    backend_.settle();
    return stream;
  }
  void close(StreamId stream) {
    backend_.coordinator().close_stream(stream);
    backend_.advance(500ms);
  }
  bool is_marked(int64_t session = 1) { return is_away(backend_.view(), LeaseId(session)); }
};

TEST_F(AwayTest, AWorkerKeepsItsTasksAndGetsNoMoreUntilItReturns) {
  close(attach());
  put("q/new");
  EXPECT_EQ(running(), "old");
  (void)attach();
  EXPECT_EQ(running(), "new old");
}

TEST_F(AwayTest, TheMarksOfWorkersShareACommand) {
  (void)consume(2, 1);
  const uint64_t before = backend_.index();
  close(attach({1, 2, 3}));
  EXPECT_TRUE(is_marked(1) && is_marked(2) && !is_marked(3));
  EXPECT_EQ(backend_.index(), before + 1);
}

TEST_F(AwayTest, ALateMarkIsErasedOnceWritesWorkAgain) {
  backend_.refuses_writes = true;
  apply(CommandBuilder().put_record(away_record_key(LeaseId(1)), "\1", LeaseId(1)).build());
  backend_.advance(1s);
  EXPECT_TRUE(is_marked());
  backend_.refuses_writes = false;
  backend_.advance(1s);
  EXPECT_FALSE(is_marked());
}

TEST_F(AwayTest, AServerWritesNoMarkWhileItStops) {
  backend_.stops = true;
  close(attach());
  EXPECT_FALSE(is_marked());
}

}  // namespace
}  // namespace conclave::coordination
