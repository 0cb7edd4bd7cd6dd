// One cluster's side of a move, with the other's status made up. sim/move runs both sides under faults.
#include "api/testing/namespaces.h"
#include "conclave/v1/move.pb.h"
#include "coordination/common/command_builder.h"
#include "coordination/move/transitions.h"
#include "coordination/schedule/schedule_records.h"

namespace conclave::api {
namespace {

using MoveStatus = v1::MoveStatus;
using MoveStep = v1::MoveStep;

class MoveStepsTest : public testing::NamespacesFixture {
 protected:
  static constexpr std::string_view kStep = "/conclave.v1.Moves/Step";
  static constexpr std::string_view kWriteCopy = "/conclave.v1.Moves/WriteCopy";
  static constexpr std::string_view kTxn = "/etcdserverpb.KV/Txn";

  MoveStepsTest() { enable(); }

  MoveStatus status() { return call("root", "/conclave.v1.Moves/Describe", "name: 'ann'")->answer<MoveStatus>(); }
  // Returns the status of the other cluster, which agrees about the move.
  MoveStatus other(MoveStatus::State state) {
    MoveStatus made = status();
    made.mutable_cluster()->set_id(0xee);
    made.set_state(state);
    made.set_closed(state != MoveStatus::OPENED);
    made.set_as_of(made.id() + 1);
    return made;
  }
  MoveStep request(MoveStep::Action action, const MoveStatus& evidence = {}) {
    MoveStep step;
    step.set_action(action);
    *step.mutable_expected() = status();
    *step.mutable_other() = evidence;
    return step;
  }
  std::string take(const MoveStep& step) {
    const auto asked = call("root", kStep, step.ShortDebugString());
    cluster_.advance(std::chrono::milliseconds(20));
    return asked->status && !asked->ok() ? asked->status->reason : asked->outcome();
  }
  std::string take(MoveStep::Action action, const MoveStatus& evidence = {}) { return take(request(action, evidence)); }
  void begin_draining() {
    ASSERT_EQ(take(MoveStep::BEGIN, other(MoveStatus::NONE)), "OK");
    ASSERT_EQ(take(MoveStep::DRAIN), "OK");
  }
  void drain() {
    begin_draining();
    ASSERT_EQ(take(MoveStep::FREEZE), "OK");
    ASSERT_EQ(status().state(), MoveStatus::DRAINED);
  }
  MoveStatus drained_source(uint64_t id) {
    MoveStatus source = other(MoveStatus::DRAINED);
    *source.mutable_source() = source.cluster();
    *source.mutable_destination() = status().cluster();
    source.set_id(id);
    source.set_as_of(id + 1);
    source.set_revision(5000);
    return source;
  }
  void arrive() {
    call_expecting_ok("root", kUpdate, "name: 'ann' closed: true");
    ASSERT_EQ(take(MoveStep::ARRIVE, drained_source(77)), "OK");
  }
  std::string write_page(const MoveStatus& expected, int page, const std::string& content) {
    return reason("root", kWriteCopy,
                  fmt::format("expected {{ {} }} page: {} {}", expected.ShortDebugString(), page, content));
  }
  std::string seal(uint64_t pages) {
    MoveStep step = request(MoveStep::SEAL);
    step.set_pages(pages);
    return take(step);
  }
  int64_t create_revision(const std::string& key) {
    return keyspace::KeyspaceView(cluster_.keyspace(cluster_.leader())).get(key).value().create.value();
  }
  static std::string guarded(const std::string& claim, int64_t token, const std::string& branches) {
    return fmt::format("compare {{ key: '{}' target: CREATE create_revision: {} }} {}", claim, token, branches);
  }
};

TEST_F(MoveStepsTest, AScheduleWhoseQueueIsOutsideDoesNotLeave) {
  call_expecting_ok("root", kDelete, "name: 'ann'");
  call_expecting_ok("root", "/conclave.v1.Schedules/Create",
                    "name: 'a/s' settings { expression: '@daily' queue: 'q' }");
  call_expecting_ok("root", kCreate, "name: 'ann' prefix: 'a/'");
  EXPECT_EQ(take(MoveStep::BEGIN, other(MoveStatus::NONE)), "INVALID_REQUEST");
  call_expecting_ok("root", "/conclave.v1.Schedules/Update", "name: 'a/s' settings { queue: 'a/q' }");
  EXPECT_EQ(take(MoveStep::BEGIN, other(MoveStatus::NONE)), "OK");
}

TEST_F(MoveStepsTest, AScheduleWhoseQueueIsOutsideDoesNotArrive) {
  arrive();
  for (const auto& [queue, expected] : {std::pair("b/q", "INVALID_REQUEST"), {"q", "INVALID_REQUEST"}, {"a/q", "OK"}}) {
    v1::Fact fact;
    fact.set_name("a/s");
    fact.mutable_schedule()->set_definition(
        encode(coordination::ScheduleDefinition{.expression = "@daily", .time_zone = "UTC", .queue = queue}));
    fact.mutable_schedule()->set_progress(encode(coordination::ScheduleProgress()));
    EXPECT_EQ(write_page(status(), 0, "facts { " + fact.ShortDebugString() + " }"), expected) << queue;
  }
}

TEST_F(MoveStepsTest, ALateOrRepeatedStepChangesNothing) {
  const MoveStep first_begin = request(MoveStep::BEGIN, other(MoveStatus::NONE));
  EXPECT_EQ(take(first_begin), "OK");
  EXPECT_EQ(take(first_begin), "GUARD_FAILED");
  const MoveStep first_abort = request(MoveStep::ABORT);
  EXPECT_EQ(take(first_abort), "OK");
  EXPECT_EQ(take(first_begin), "GUARD_FAILED");
  EXPECT_EQ(take(MoveStep::BEGIN, other(MoveStatus::NONE)), "OK");
  EXPECT_EQ(take(first_abort), "GUARD_FAILED");
  MoveStep of_another_history = request(MoveStep::ABORT);
  of_another_history.mutable_expected()->mutable_cluster()->set_generation(9);
  EXPECT_EQ(take(of_another_history), "GUARD_FAILED");
  EXPECT_EQ(take(MoveStep::ABORT), "OK");
  call_expecting_ok("root", kDelete, "name: 'ann'");
  call_expecting_ok("root", kCreate, "name: 'ann' prefix: 'a/'");
  EXPECT_EQ(take(first_begin), "GUARD_FAILED");
}

TEST_F(MoveStepsTest, WhileItDrainsOnlyHoldersWrite) {
  call_expecting_ok("ann", kPut, put_of("a/plain"));
  ASSERT_EQ(open_session("ann", 1), "OK");
  const int64_t token = hold("ann", 1, "a/l");
  begin_draining();
  const std::string put = "{ request_put { key: 'a/k' } }";
  for (const char* const user : {"ann", "root"}) {
    EXPECT_EQ(outcome(user, kPut, put_of("a/k")), testing::kDenied);
    EXPECT_EQ(outcome(user, kDeleteRange, "key: 'a/plain'"), testing::kDenied);
    EXPECT_EQ(outcome(user, kDeleteRange, "key: 'a/' range_end: 'a0'"), testing::kDenied);
    EXPECT_EQ(outcome(user, kTxn, guarded("a/plain", create_revision("a/plain"), "success " + put)), testing::kDenied);
    EXPECT_EQ(outcome(user, kTxn, guarded("a/l/1", token, "failure " + put)), testing::kDenied);
    EXPECT_EQ(outcome(user, kTxn, guarded("a/l/1", token, "success { request_put { key: 'a/m/1' lease: 1 } }")),
              testing::kDenied);
    EXPECT_EQ(outcome(user, kTxn, guarded("a/l/1", token, "success { request_put { key: 'a/l/1' } }")),
              testing::kDenied);
    EXPECT_EQ(reason(user, kPoolsCreate, "name: 'a/p'"), "NAMESPACE_CLOSED");
    EXPECT_EQ(outcome(user, kTxn, guarded("a/l/1", token, "success " + put)), "OK");
    EXPECT_EQ(outcome(user, kRange, "key: 'a/k'"), "OK");
  }
  EXPECT_EQ(outcome("root", kPut, put_of("a.dead/t")), testing::kDenied);
  EXPECT_EQ(outcome("root", kDeleteRange, "key: '0' range_end: 'b'"), testing::kDenied);
  EXPECT_EQ(reason("ann", kLocksAcquire, operation(1, "acquire { names: 'a/m' }")), "NAMESPACE_CLOSED");
  EXPECT_EQ(outcome("bob", kPut, put_of("b/k")), "OK");
  EXPECT_EQ(release("ann", 1, "a/l", token), "OK");
  EXPECT_EQ(take(MoveStep::FREEZE), "OK");
  EXPECT_EQ(outcome("root", kTxn, guarded("a/l/1", token, "success " + put)), testing::kDenied);
}

TEST_F(MoveStepsTest, EveryKindOfWaiterIsEnded) {
  for (const int session : {1, 2, 3, 4}) ASSERT_EQ(open_session("ann", session), "OK");
  const int64_t token = hold("ann", 1, "a/l");
  call_expecting_ok("ann", "/conclave.v1.Elections/Campaign", operation(1, "campaign { name: 'a/e' }"));
  std::vector<std::unique_ptr<testing::FakeCall>> waiters;
  waiters.push_back(call("ann", kLocksAcquire, operation(2, "acquire { names: 'a/l' }")));
  waiters.push_back(call("ann", "/conclave.v1.Elections/Campaign", operation(3, "campaign { name: 'a/e' }")));
  waiters.push_back(call("ann", kQueuesTake, operation(4, "take { queues: 'a/q' }")));
  waiters.push_back(call("ann", kLock, "name: 'a/l'"));
  cluster_.advance(std::chrono::milliseconds(20));
  for (const auto& waiter : waiters) EXPECT_EQ(waiter->outcome(), "open") << waiter->path();
  begin_draining();
  EXPECT_EQ(release("ann", 1, "a/l", token), "OK");
  for (const auto& waiter : waiters) EXPECT_TRUE(waiter->ended() && !waiter->ok()) << waiter->path();
  const auto waiting = call("root", kStep, request(MoveStep::FREEZE).ShortDebugString())->answer<MoveStatus>();
  EXPECT_EQ(waiting.holders(), 1U) << "the leader of a/e";
}

TEST_F(MoveStepsTest, AfterTheGraceOnlyHoldersAreNotRenewed) {
  for (const int lease : {1, 2}) call_expecting_ok("root", kLeaseGrant, fmt::format("ID: {} TTL: 5", lease));
  call_expecting_ok("root", kPut, "key: 'a.once/k' lease: 1");
  call_expecting_ok("root", kPut, "key: 'a.oncf' lease: 2");
  const auto ttl_of = [&](int lease) {
    return call("root", "/etcdserverpb.Lease/LeaseKeepAlive", fmt::format("ID: {}", lease))
        ->answer<etcdserverpb::LeaseKeepAliveResponse>()
        .ttl();
  };
  begin_draining();
  EXPECT_EQ(ttl_of(1), 5);
  EXPECT_EQ(take(MoveStep::END_GRACE), "OK");
  for (int second = 0; second < 4; ++second) {
    cluster_.advance(std::chrono::seconds(1));
    EXPECT_EQ(std::pair(ttl_of(1), ttl_of(2)), std::pair(int64_t{0}, int64_t{5}));
    EXPECT_EQ(take(MoveStep::FREEZE), "OK");
    EXPECT_EQ(status().state(), MoveStatus::EXPIRING);
  }
  cluster_.advance(std::chrono::seconds(2));
  EXPECT_EQ(take(MoveStep::FREEZE), "OK");
  EXPECT_EQ(status().state(), MoveStatus::DRAINED);
  EXPECT_TRUE(exists("a.oncf"));
}

TEST_F(MoveStepsTest, TheCommitNeedsThisCopyInThisDestination) {
  drain();
  const MoveStatus copied = other(MoveStatus::COPIED);
  std::vector<MoveStatus> wrong(6, copied);
  wrong[0].set_state(MoveStatus::ARRIVING);
  wrong[1].set_id(copied.id() + 1);
  wrong[2].mutable_cluster()->set_generation(9);
  wrong[3].set_revision(copied.revision() - 1);
  wrong[4].set_digest(1);
  wrong[5] = {};
  for (const MoveStatus& each : wrong) EXPECT_EQ(take(MoveStep::COMMIT, each), "MOVE_CONFLICT") << each.DebugString();
  const MoveStep abort = request(MoveStep::ABORT);
  EXPECT_EQ(take(MoveStep::COMMIT, copied), "OK");
  EXPECT_EQ(take(abort), "GUARD_FAILED");
  EXPECT_EQ(take(MoveStep::ABORT), "MOVE_CONFLICT");
}

TEST_F(MoveStepsTest, TheCommitWaitsOutTheDelayOfAPool) {
  call_expecting_ok("ann", kPoolsCreate, "name: 'a/p' settings { delay_ms: 3000 }");
  drain();
  const MoveStatus copied = other(MoveStatus::COPIED);
  cluster_.advance(std::chrono::seconds(2));
  EXPECT_EQ(take(MoveStep::COMMIT, copied), "OK");
  ASSERT_EQ(status().state(), MoveStatus::DRAINED) << "a worker that lost its session may still be stopping";
  cluster_.advance(std::chrono::seconds(2));
  EXPECT_EQ(take(MoveStep::COMMIT, copied), "MOVE_CONFLICT") << "only now is the made-up copy found to lack the pool";
}

TEST_F(MoveStepsTest, TheCommitFailsIfTheNamespaceWasWrittenBehindTheGate) {
  drain();
  constexpr node::RequestId kUnknownRequest = uint64_t{UINT32_MAX} << 32U;
  const std::string write = coordination::CommandBuilder().put("a/k", "v", {}).build();
  cluster_.server(cluster_.leader())
      .replica->write(cluster_.clock.instant, kUnknownRequest,
                      {.kind = keyspace::CommandKind::kInternal, .rules_version = keyspace::kAnyRulesVersion}, write);
  cluster_.advance(std::chrono::milliseconds(20));
  ASSERT_TRUE(exists("a/k"));
  EXPECT_EQ(take(MoveStep::COMMIT, other(MoveStatus::COPIED)), "MOVE_CONFLICT");
}

TEST_F(MoveStepsTest, TheSourceDeletesOnlyOnTheReceiptAndStaysClosed) {
  drain();
  ASSERT_EQ(take(MoveStep::COMMIT, other(MoveStatus::COPIED)), "OK");
  EXPECT_EQ(take(MoveStep::DELETE), "MOVE_CONFLICT");
  std::vector<MoveStatus> wrong(5, other(MoveStatus::OPENED));
  wrong[0].set_state(MoveStatus::NONE);
  wrong[1].set_state(MoveStatus::COPIED);
  wrong[2].set_id(wrong[2].id() - 1);
  wrong[3].set_digest(1);
  wrong[4] = {};
  for (const MoveStatus& each : wrong) EXPECT_EQ(take(MoveStep::TAKE_RECEIPT, each), "MOVE_CONFLICT");
  EXPECT_EQ(reason("root", kDelete, "name: 'ann'"), "MOVE_CONFLICT");
  EXPECT_EQ(take(MoveStep::TAKE_RECEIPT, other(MoveStatus::OPENED)), "OK");
  EXPECT_EQ(take(MoveStep::GIVE_UP), "MOVE_CONFLICT");
  EXPECT_EQ(take(MoveStep::DELETE), "OK");
  EXPECT_EQ(describe("ann").move_state(), "MOVED");
  EXPECT_EQ(reason("root", kUpdate, "name: 'ann' closed: false"), "MOVE_CONFLICT");
  EXPECT_EQ(outcome("root", kPut, put_of("a/k")), testing::kDenied);
  EXPECT_EQ(outcome("root", kDeleteRange, "key: '0' range_end: 'b'"), "OK");
  EXPECT_EQ(reason("root", kDelete, "name: 'ann'"), "OK");
}

TEST_F(MoveStepsTest, GivingUpOpensNothing) {
  drain();
  ASSERT_EQ(take(MoveStep::COMMIT, other(MoveStatus::COPIED)), "OK");
  EXPECT_EQ(take(MoveStep::GIVE_UP), "OK");
  EXPECT_TRUE(describe("ann").closed());
  EXPECT_EQ(reason("root", kUpdate, "name: 'ann' closed: false"), "OK");
}

TEST_F(MoveStepsTest, ARestoredSourceCannotCommitAndStaysClosedAfterAnAbort) {
  drain();
  const keyspace::Namespace& space = *cluster_.keyspace(cluster_.leader()).namespaces().named("ann");
  const coordination::MoveSite restored{.cluster = {.id = 1, .generation = 2}, .as_of = status().as_of()};
  EXPECT_FALSE(record_after(restored, space, request(MoveStep::COMMIT, other(MoveStatus::COPIED))));
  EXPECT_TRUE(record_after(restored, space, request(MoveStep::ABORT)).value().is_closed);
}

TEST_F(MoveStepsTest, KeysThatTogetherExceedAnEntryAreDeleted) {
  arrive();
  for (int page = 0; page < 7; ++page)
    ASSERT_EQ(write_page(status(), page, fmt::format("keys {{ key: 'a/{}{}' }}", page, std::string(1'400'000, 'k'))),
              "OK");
  EXPECT_EQ(take(MoveStep::GIVE_UP), "OK");
  EXPECT_EQ(take(MoveStep::DELETE), "OK");
  EXPECT_EQ(describe("ann").usage().keys(), 0U);
}

TEST_F(MoveStepsTest, ALeaderCanResignBeforeTheWaitersAreEnded) {
  for (const int session : {1, 2}) ASSERT_EQ(open_session("ann", session), "OK");
  const auto campaign = [&](int session) {
    return call("ann", "/conclave.v1.Elections/Campaign", operation(session, "campaign { name: 'a/e' }"));
  };
  const int64_t token = campaign(1)->answer<v1::Elected>().token();
  const auto waiter = campaign(2);
  ASSERT_EQ(take(MoveStep::BEGIN, other(MoveStatus::NONE)), "OK");
  call_expecting_ok("ann", "/conclave.v1.Elections/Resign",
                    operation(1, fmt::format("resign {{ name: 'a/e' token: {} }}", token)));
}

TEST_F(MoveStepsTest, TheLongestOfManyHoldersIsListed) {
  for (int lease = 1; lease <= 1002; ++lease) {
    call_expecting_ok("root", kLeaseGrant, fmt::format("ID: {} TTL: {}", lease, lease == 1002 ? 3600 : 60));
    call_expecting_ok("root", kPut, fmt::format("key: 'a/{:04}' lease: {}", lease, lease));
  }
  const auto asked = call("root", "/conclave.v1.Moves/Holders", "name: 'ann'");
  cluster_.advance(std::chrono::milliseconds(20));
  const auto list = asked->answer<v1::HolderList>();
  ASSERT_EQ(list.holders_size(), 1000);
  EXPECT_TRUE(list.more());
  EXPECT_EQ(list.holders(999).ttl_ms(), 3'600'000);
}

TEST_F(MoveStepsTest, TheCopyKeepsTheOrderOfCreationAndTakesEachPageOnce) {
  arrive();
  const MoveStatus arriving = status();
  const std::string keys =
      "keys { key: 'a/z' create_revision: 3 } keys { key: 'a/b' create_revision: 8 } "
      "keys { key: 'a/c' create_revision: 8 } keys { key: 'a.dead/a' create_revision: 9 }";
  EXPECT_EQ(write_page(arriving, 1, keys), "INVALID_REQUEST");
  for (const char* const foreign :
       {"keys { key: 'b/k' }", "keys { key: '/.conclave/queues/a' }", "facts { name: 'b' queue {} }"})
    EXPECT_EQ(write_page(arriving, 0, foreign), "INVALID_REQUEST") << foreign;
  for (int attempt = 0; attempt < 2; ++attempt) EXPECT_EQ(write_page(arriving, 0, keys), "OK");
  EXPECT_EQ((std::vector{create_revision("a/z"), create_revision("a/b"), create_revision("a/c"),
                         create_revision("a.dead/a")}),
            (std::vector<int64_t>{5001, 5002, 5002, 5003}));
  EXPECT_EQ(cluster_.keyspace(cluster_.leader()).revision(), Revision(5003));
  EXPECT_EQ(outcome("root", kDeleteRange, "key: 'a/absent'"), testing::kDenied);
  EXPECT_EQ(seal(2), "MOVE_CONFLICT");
  EXPECT_EQ(seal(1), "OK");
  EXPECT_EQ(write_page(arriving, 1, "keys { key: 'a/late' }"), "GUARD_FAILED");
}

TEST_F(MoveStepsTest, TheDestinationOpensOnlyOnTheCommitAndKeepsACopyThatMayBeCommitted) {
  arrive();
  ASSERT_EQ(write_page(status(), 0, "keys { key: 'a/k' }"), "OK");
  ASSERT_EQ(seal(1), "OK");
  EXPECT_EQ(reason("root", kUpdate, "name: 'ann' closed: false"), "MOVE_CONFLICT");
  MoveStatus stale = other(MoveStatus::NONE);
  stale.set_as_of(stale.id());
  for (const MoveStatus& each : {other(MoveStatus::DRAINED), other(MoveStatus::COMMITTED), stale, MoveStatus()})
    EXPECT_EQ(take(MoveStep::DISCARD, each), "MOVE_CONFLICT");
  MoveStatus of_other_content = other(MoveStatus::COMMITTED);
  of_other_content.set_digest(1);
  for (const MoveStatus& each : {other(MoveStatus::DRAINED), other(MoveStatus::NONE), of_other_content})
    EXPECT_EQ(take(MoveStep::OPEN, each), "MOVE_CONFLICT");
  EXPECT_EQ(take(MoveStep::OPEN, other(MoveStatus::COMMITTED)), "OK");
  EXPECT_EQ(outcome("ann", kPut, put_of("a/new")), "OK");
  EXPECT_EQ(take(MoveStep::FORGET, other(MoveStatus::COMMITTED)), "MOVE_CONFLICT");
  EXPECT_EQ(reason("root", kDelete, "name: 'ann'"), "MOVE_CONFLICT");
  EXPECT_EQ(take(MoveStep::FORGET, other(MoveStatus::DELETING)), "OK");
}

TEST_F(MoveStepsTest, ADestinationWithKeysOfItsOwnIsRefused) {
  call_expecting_ok("root", kPut, put_of("a.dead/theirs"));
  EXPECT_EQ(take(MoveStep::ARRIVE, drained_source(77)), "MOVE_CONFLICT");
  call_expecting_ok("root", kUpdate, "name: 'ann' closed: true");
  EXPECT_EQ(take(MoveStep::ARRIVE, drained_source(77)), "MOVE_CONFLICT");
  call_expecting_ok("root", kDeleteRange, "key: 'a.dead/theirs'");
  EXPECT_EQ(take(MoveStep::ARRIVE, drained_source(77)), "OK");
}

TEST_F(MoveStepsTest, AMoveBackThatIsUndoneLeavesTheNamespaceMoved) {
  drain();
  ASSERT_EQ(take(MoveStep::COMMIT, other(MoveStatus::COPIED)), "OK");
  ASSERT_EQ(take(MoveStep::TAKE_RECEIPT, other(MoveStatus::OPENED)), "OK");
  ASSERT_EQ(take(MoveStep::DELETE), "OK");
  arrive();
  ASSERT_EQ(write_page(status(), 0, "keys { key: 'a/k' } facts { name: 'a/q' queue {} }"), "OK");
  EXPECT_EQ(take(MoveStep::DISCARD, other(MoveStatus::NONE)), "OK");
  EXPECT_EQ(take(MoveStep::DELETE), "OK");
  EXPECT_EQ(status().state(), MoveStatus::MOVED);
  EXPECT_EQ(describe("ann").usage().stored_bytes(), 0U);
}

TEST_F(MoveStepsTest, TheMarkerOfAMoveOfVersion02KeepsItsNamespaceClosed) {
  call_expecting_ok("root", kUpdate, "name: 'ann' closed: true");
  call_expecting_ok("root", kPut, "key: '/conclave-move/ann' value: 'moved ee 0 '");
  EXPECT_EQ(reason("root", kUpdate, "name: 'ann' closed: false"), "MOVE_CONFLICT");
  EXPECT_EQ(take(MoveStep::BEGIN, other(MoveStatus::NONE)), "MOVE_CONFLICT");
}

}  // namespace
}  // namespace conclave::api
