#include <chrono>
#include <map>
#include <vector>

#include "coordination/testing/sessions_fixture.h"

namespace conclave::coordination {
namespace {

using std::chrono::seconds;

class BusySessionsTest : public SessionsTest {
 protected:
  void attach(int64_t session, bool can_move = true) {
    open(session);
    v1::SessionRequest request = attach_of(session, 2);
    request.mutable_attach()->set_can_move(can_move);
    send_request(request);
    (void)run_until_idle();
  }
  // Has each session send an operation after each pause. Returns the times of the hints since the call began, in ms.
  std::vector<int64_t> hints(const std::vector<int64_t>& sessions, Duration pause, Duration time) {
    std::vector<int64_t> times;
    for (const Instant began = backend_.now; backend_.now < began + time; backend_.now += pause) {
      for (const int64_t session : sessions) send_request(release_of(session, ++sequences_[session], "lock", 5));
      backend_.settle();
      for (const v1::SessionResponse& response : std::exchange(backend_.sent[stream_], {})) {
        if (response.has_busy()) times.push_back(to_milliseconds(backend_.now - began));
      }
    }
    return times;
  }

 private:
  std::map<int64_t, uint64_t> sequences_;
};

TEST_F(BusySessionsTest, ABusySessionIsToldAfterASecondAndThenSeldom) {
  attach(1);
  EXPECT_EQ(hints({1}, milliseconds(2), seconds(13)), (std::vector<int64_t>{1000, 12'000}));
}

TEST_F(BusySessionsTest, AQuietSessionOrABurstIsNot) {
  attach(1);
  EXPECT_TRUE(hints({1}, milliseconds(5), seconds(3)).empty());
  EXPECT_TRUE(hints({1}, std::chrono::microseconds(200), milliseconds(400)).empty());
  EXPECT_TRUE(hints({1}, seconds(1), seconds(10)).empty());
}

TEST_F(BusySessionsTest, ASessionThatCannotMoveOrIsAtTheLeaderIsNot) {
  attach(1, false);
  EXPECT_TRUE(hints({1}, milliseconds(2), seconds(2)).empty());
  attach(2);
  backend_.coordinator().set_leading(Term(1));
  EXPECT_TRUE(hints({2}, milliseconds(2), seconds(2)).empty());
}

TEST_F(BusySessionsTest, AfterAChangeOfLeaderSessionsAreToldLateAndOneByOne) {
  for (const int64_t session : {1, 2, 3}) attach(session);
  backend_.coordinator().on_outage(backend_.now);
  EXPECT_EQ(hints({1, 2, 3}, milliseconds(2), seconds(4)), (std::vector<int64_t>{3000, 3050, 3100}));
}

}  // namespace
}  // namespace conclave::coordination
