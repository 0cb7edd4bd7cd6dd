// Tests of pools through the session protocol.
#include <gtest/gtest.h>

#include "coordination/claims/owned_claim.h"
#include "coordination/common/command_builder.h"
#include "coordination/pool/pool_commands.h"
#include "coordination/testing/fake_backend.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

using namespace std::chrono_literals;

class PoolsTest : public testing::Test {
 protected:
  explicit PoolsTest(const CoordinatorOptions& options = {}) : backend_(options) {
    for (const int64_t session : {1, 2, 3}) stream_.open(session);
    backend_.coordinator().set_leading(Term(1));
    create("p");
  }
  void apply(const CommandBuilder& command) {
    backend_.apply({.kind = keyspace::CommandKind::kInternal}, command.build());
    backend_.settle();
  }
  void create(const std::string& pool, const v1::PoolSettings& settings = {}) {
    apply(CommandBuilder().put(pool_key(pool), encode(settings), {}));
  }
  void make(const std::string& item, const std::string& value = "") {
    std::string body;
    keyspace::append_bytes_field(body, 1, "p/" + item);
    keyspace::append_bytes_field(body, 2, value);
    backend_.apply({.kind = keyspace::CommandKind::kPut}, body);
    backend_.settle();
  }
  static v1::SessionRequest serve_of(int64_t session, uint64_t sequence, const std::string& worker,
                                     std::optional<uint32_t> capacity = {}, bool if_free = false) {
    v1::SessionRequest request = TestStream::operation_of(session, sequence);
    request.mutable_serve()->set_pool("p");
    request.mutable_serve()->set_worker(worker);
    request.mutable_serve()->set_address("at " + worker);
    request.mutable_serve()->set_if_free(if_free);
    if (capacity) request.mutable_serve()->set_capacity(*capacity);
    return request;
  }
  std::string round_trip(const v1::SessionRequest& request) {
    stream_.send_request(request);
    return stream_.responses();
  }
  std::string give_back(int64_t session, uint64_t sequence, const std::string& item, int64_t token) {
    v1::SessionRequest request = TestStream::operation_of(session, sequence);
    request.mutable_give_back()->set_pool("p");
    request.mutable_give_back()->set_item(item);
    request.mutable_give_back()->set_token(token);
    return round_trip(request);
  }
  std::string owner_of(const std::string& item) {
    const auto found = backend_.view().get(ownership_key("p", item));
    return found ? fmt::format("{} on {}", found->value, found->lease.value()) : "none";
  }
  int64_t token_of(const std::string& item) { return backend_.view().get(ownership_key("p", item))->create.value(); }

  CheckedBackend backend_;
  TestStream stream_{backend_};
};

TEST_F(PoolsTest, AWorkerWhoseServeRanOnAnotherServerIsToldWhatItGets) {
  apply(CommandBuilder()
            .put("p.workers/w1", "at w1", LeaseId(1))
            .put_record(worker_record_key("p", "w1"), encode(WorkerRecord()), LeaseId(1)));
  make("a");
  ASSERT_EQ(owner_of("a"), "w1 on 1");
  EXPECT_EQ(stream_.responses(), fmt::format("1 items of p whole +a@{}=", token_of("a")));
}

TEST_F(PoolsTest, AWorkerIsToldWhatItOwns) {
  make("a", "half done");
  EXPECT_EQ(round_trip(serve_of(1, 1, "w1")), "1#1 joined 4; 1 items of p whole +a@5=half done");
  EXPECT_EQ(owner_of("a"), "w1 on 1");
  const auto member = backend_.view().get("p.workers/w1");
  ASSERT_TRUE(member);
  EXPECT_EQ(member->value, "at w1");
  make("b");
  EXPECT_EQ(stream_.responses(), "1 items of p +b@7=");
  make("a", "nearly done");
  EXPECT_EQ(stream_.responses(), "1 items of p ~a=nearly done");
}

TEST_F(PoolsTest, ItemsAreAskedBackAndHandedOver) {
  make("a");
  make("b");
  (void)round_trip(serve_of(1, 1, "w1"));
  const std::string responses = round_trip(serve_of(2, 1, "w2"));
  EXPECT_TRUE(responses.find("1 items of p ?b@") != std::string::npos) << responses;
  EXPECT_EQ(owner_of("b"), "w1 w2 on 1");
  const int64_t token = token_of("b");
  EXPECT_EQ(give_back(1, 2, "b", token - 1), "1#2 error NOT_OWNER");
  EXPECT_EQ(give_back(2, 2, "b", token), "2#2 error NOT_OWNER") << "it is another's";
  const std::string handed = give_back(1, 3, "b", token);
  EXPECT_TRUE(handed.starts_with("1#3 given back")) << handed;
  EXPECT_TRUE(handed.find("2 items of p +b@") != std::string::npos) << handed;
  EXPECT_EQ(owner_of("b"), "w2 on 2");
  EXPECT_GT(token_of("b"), token);
  EXPECT_EQ(give_back(1, 4, "b", token), "1#4 error NOT_OWNER");
}

TEST_F(PoolsTest, ARepeatedGiveBackLeavesANewGrantOfTheItemAlone) {
  make("a");
  (void)round_trip(serve_of(1, 1, "w1"));
  const int64_t first = token_of("a");
  (void)give_back(1, 2, "a", first);
  const int64_t second = token_of("a");
  ASSERT_GT(second, first);
  (void)give_back(1, 2, "a", first);
  apply(CommandBuilder().erase("p/a").erase(ownership_key("p", "a")));
  EXPECT_EQ(stream_.responses(), fmt::format("1 items of p !a@{}", second));
}

TEST_F(PoolsTest, ASessionWithTwoNamesGoesOnServingWhenItLosesOne) {
  stream_.send_request(serve_of(1, 1, "w1"));
  (void)round_trip(serve_of(1, 2, "w2"));
  for (const char* const name : {"w1", "w2"}) ASSERT_TRUE(backend_.view().system_record(worker_record_key("p", name)));
  (void)round_trip(serve_of(2, 1, "w2", 0));
  make("a");
  EXPECT_EQ(owner_of("a"), "w1 on 1");
}

TEST_F(PoolsTest, AFormerWorkerLearnsThatAVeryLargeEntryTookItsLastItem) {
  CheckedBackend backend({.pool_events_per_entry_max = 1});
  TestStream stream(backend);
  stream.open(1);
  const std::string owner = ownership_key("p", "a");
  backend.apply({.kind = keyspace::CommandKind::kInternal}, CommandBuilder().put(owner, "w1", LeaseId(1)).build());
  ASSERT_EQ(stream.responses(), "1 items of p whole +a@2=");
  backend.apply({.kind = keyspace::CommandKind::kInternal}, CommandBuilder().put("other", "", {}).erase(owner).build());
  EXPECT_EQ(stream.responses(), "1 items of p whole");
}

TEST_F(PoolsTest, AllOfASessionGoesAtOnceAndIsPlacedAnew) {
  for (int i = 0; i < 200; ++i) make(fmt::format("i{}", i));
  (void)round_trip(serve_of(1, 1, "w1"));
  EXPECT_EQ(owner_of("i199"), "w1 on 1");
  (void)round_trip(serve_of(2, 1, "w2", 4000));
  backend_.expire(1);
  backend_.settle();
  for (int i = 0; i < 200; ++i) EXPECT_TRUE(owner_of(fmt::format("i{}", i)).ends_with(" on 2"));
}

TEST_F(PoolsTest, WhoComesTakesTheNameAndHasTheItemsAfterwards) {
  make("a");
  (void)round_trip(serve_of(1, 1, "w"));
  const std::string responses = round_trip(serve_of(2, 1, "w"));
  EXPECT_TRUE(responses.find("1 replaced in p.workers/w by 2") != std::string::npos) << responses;
  EXPECT_TRUE(responses.find("1 items of p ?a@") != std::string::npos) << responses;
  EXPECT_EQ(owner_of("a"), "w w on 1");
  v1::SessionRequest update = serve_of(1, 2, "w", 7);
  update.mutable_serve()->set_update(true);
  EXPECT_EQ(round_trip(update), "1#2 error NOT_MEMBER") << "another capacity does not bring the name back";
  EXPECT_EQ(round_trip(serve_of(1, 3, "w", {}, true)), "1#3 waits") << "who was replaced throws nobody out";
  (void)give_back(1, 4, "a", token_of("a"));
  EXPECT_EQ(owner_of("a"), "w on 2");
}

TEST_F(PoolsTest, ADrainedWorkerGivesBackAllItHas) {
  make("a");
  (void)round_trip(serve_of(1, 1, "w1"));
  const std::string responses = round_trip(serve_of(1, 2, "w1", 0));
  EXPECT_TRUE(responses.find("?a@") != std::string::npos) << responses;
  EXPECT_EQ(owner_of("a"), "w1 - on 1");
  (void)give_back(1, 3, "a", token_of("a"));
  EXPECT_EQ(owner_of("a"), "none");
  EXPECT_EQ(backend_.coordinator().pools().find("p")->summary("a")->why, v1::NO_ROOM);
  v1::SessionRequest stop = TestStream::operation_of(1, 4);
  stop.mutable_stop_serving()->set_pool("p");
  stop.mutable_stop_serving()->set_worker("w1");
  EXPECT_TRUE(round_trip(stop).starts_with("1#4 left"));
  EXPECT_EQ(backend_.coordinator().pools().find("p")->summary("a")->why, v1::NO_WORKERS);
}

TEST_F(PoolsTest, AnAttachedSessionIsToldAllItOwns) {
  make("a", "x");
  make("b", std::string(5000, 'v'));
  (void)round_trip(serve_of(1, 1, "w1"));
  stream_.close();
  TestStream other(backend_);
  other.send_request(TestStream::attach_of(1, 2));
  const std::string responses = other.responses();
  EXPECT_TRUE(responses.find("items of p whole") != std::string::npos) << responses;
  EXPECT_TRUE(responses.find("=x") != std::string::npos) << responses;
  EXPECT_TRUE(responses.find("large") != std::string::npos) << responses;
}

TEST_F(PoolsTest, OnlyTheLeaderDecides) {
  backend_.coordinator().set_leading(Term());
  make("a");
  (void)round_trip(serve_of(1, 1, "w1"));
  EXPECT_EQ(owner_of("a"), "none");
  EXPECT_EQ(backend_.coordinator().pools().find("p")->items(), 1U) << "the others follow";
  backend_.term = 2;
  backend_.coordinator().set_leading(Term(2));
  backend_.settle();
  EXPECT_EQ(owner_of("a"), "w1 on 1");
}

TEST_F(PoolsTest, NoTwoDecisionsAreMadeOnOneState) {
  make("b");
  make("a");
  stream_.send_request(serve_of(1, 1, "w1", 1));
  EXPECT_TRUE(backend_.step());
  ASSERT_EQ(backend_.writes_waiting(), 1U) << "it gets an item";
  // The grant stays in flight while a snapshot makes the server forget it.
  backend_.delay_write();
  backend_.coordinator().before_state_replaced(backend_.now);
  backend_.settle();
  EXPECT_EQ(owner_of("b"), "w1 on 1");
  backend_.apply_delayed_writes();
  EXPECT_EQ(owner_of("a"), "none") << "it takes one";
}

TEST_F(PoolsTest, ALateGrantTakesNoItemFromItsOwner) {
  make("a");
  stream_.send_request(serve_of(1, 1, "w1"));
  EXPECT_TRUE(backend_.step());
  ASSERT_EQ(backend_.writes_waiting(), 1U);
  backend_.delay_write();
  apply(CommandBuilder().put(ownership_key("p", "a"), encode_owner("w2", {}), LeaseId(2)));
  backend_.apply_delayed_writes();
  EXPECT_TRUE(owner_of("a").ends_with(" on 2")) << owner_of("a");
}

TEST_F(PoolsTest, AnIndexIsReadFromTheState) {
  for (int i = 0; i < 50; ++i) make(fmt::format("i{}", i));
  backend_.put("p/claim", LeaseId(3));
  make("deeper/item");
  (void)round_trip(serve_of(1, 1, "w1"));
  backend_.erase("p/i7");
  backend_.settle();
  const std::string before = owner_of("i7");
  backend_.coordinator().before_state_replaced(backend_.now);
  backend_.settle();
  const Planner* const planner = backend_.coordinator().pools().find("p");
  ASSERT_NE(planner, nullptr);
  EXPECT_EQ(planner->items(), 50U) << "one of them is gone, and owned still";
  EXPECT_EQ(planner->owned(), 50U);
  EXPECT_EQ(before, "w1 - on 1");
  EXPECT_EQ(owner_of("i7"), before);
}

TEST_F(PoolsTest, APoolIsGoneOnceItsItemsAreBack) {
  make("a");
  (void)round_trip(serve_of(1, 1, "w1"));
  v1::PoolSettings ends;
  ends.set_ends(true);
  create("p", ends);
  EXPECT_EQ(owner_of("a"), "w1 - on 1");
  EXPECT_EQ(round_trip(serve_of(2, 1, "w2")).substr(0, 18), "1 items of p ?a@5;");
  (void)give_back(1, 2, "a", token_of("a"));
  EXPECT_FALSE(backend_.view().get(pool_key("p")));
  EXPECT_TRUE(backend_.view().get("p/a")) << "the items are their user's";
  create("p");
  EXPECT_EQ(owner_of("a"), "w1 on 1") << "who served it serves it again";
}

TEST_F(PoolsTest, ADelayAndARejoinWindowSurviveRestarts) {
  v1::PoolSettings settings;
  settings.set_delay_ms(30'000);
  settings.set_rejoin_ms(90'000);
  create("p", settings);
  backend_.advance(31s);
  make("a");
  (void)round_trip(serve_of(1, 1, "w1"));
  (void)round_trip(serve_of(2, 1, "w2"));
  backend_.expire(1);
  for (int round = 0; round < 9; ++round) {
    backend_.advance(10s);
    backend_.restart();
  }
  EXPECT_EQ(owner_of("a"), "none");
  // Each restart has lost the time since the last tick.
  backend_.advance(35s);
  EXPECT_EQ(owner_of("a"), "w2 on 2");
  EXPECT_EQ(backend_.record_keys(), "decided/p worker/p|w2");
}

TEST_F(PoolsTest, AChangedDelayAppliesToItemsThatWait) {
  v1::PoolSettings settings;
  settings.set_delay_ms(60'000);
  create("p", settings);
  make("a");
  (void)round_trip(serve_of(1, 1, "w1"));
  backend_.advance(10s);
  EXPECT_EQ(owner_of("a"), "none");
  create("p");
  EXPECT_EQ(owner_of("a"), "w1 on 1");
}

TEST_F(PoolsTest, AnItemWaitsForAWorkerThatRestarts) {
  make("a");
  (void)round_trip(serve_of(1, 1, "w1"));
  (void)round_trip(serve_of(2, 1, "w2"));
  v1::SessionRequest back = TestStream::operation_of(1, 2);
  back.mutable_give_back()->set_pool("p");
  back.mutable_give_back()->set_item("a");
  back.mutable_give_back()->set_token(token_of("a"));
  back.mutable_give_back()->set_keep_ms(30'000);
  (void)round_trip(back);
  backend_.advance(29s);
  EXPECT_EQ(owner_of("a"), "none");
  (void)round_trip(serve_of(3, 1, "w1"));
  EXPECT_EQ(owner_of("a"), "w1 on 3");
}

TEST_F(PoolsTest, NoItemWaitsForADrainedWorker) {
  make("a");
  make("b");
  (void)round_trip(serve_of(1, 1, "w1"));
  (void)round_trip(serve_of(1, 2, "w1", 0));
  (void)round_trip(serve_of(2, 1, "w2"));
  const auto give_back_for_restart = [&](uint64_t sequence, const std::string& item) {
    v1::SessionRequest back = TestStream::operation_of(1, sequence);
    back.mutable_give_back()->set_pool("p");
    back.mutable_give_back()->set_item(item);
    back.mutable_give_back()->set_token(token_of(item));
    back.mutable_give_back()->set_keep_ms(30'000);
    (void)round_trip(back);
  };
  give_back_for_restart(3, "a");
  v1::SessionRequest stop = TestStream::operation_of(1, 4);
  stop.mutable_stop_serving()->set_pool("p");
  stop.mutable_stop_serving()->set_worker("w1");
  (void)round_trip(stop);
  ASSERT_TRUE(backend_.coordinator().pools().find("p")->keeps_items_for("w1"));
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, *encode_drain(backend_.view(), "p", "w1", false, true));
  backend_.settle();
  EXPECT_EQ(owner_of("a"), "w2 on 2");
  backend_.coordinator().before_state_replaced(backend_.now);
  backend_.settle();
  EXPECT_FALSE(backend_.coordinator().pools().find("p")->keeps_items_for("w1"));
  apply(CommandBuilder()
            .erase(ownership_key("p", "b"))
            .put_record(loss_timer_key("p", "b"),
                        encode_loss_timer({.worker = "w1", .kept_for = 30s, .lease = LeaseId(1)}, 30s, {}), {}));
  backend_.settle();
  EXPECT_EQ(owner_of("b"), "w2 on 2") << "a server that has loaded the pool knows the drain too";
}

TEST_F(PoolsTest, AWorkerThatRestartsMovesNoItemOfTheOthers) {
  for (const int64_t session : {1, 2, 3}) (void)round_trip(serve_of(session, 1, fmt::format("w{}", session)));
  for (int i = 0; i < 30; ++i) make(std::to_string(i));
  v1::SessionRequest stop = TestStream::operation_of(2, 2);
  stop.mutable_stop_serving()->set_pool("p");
  stop.mutable_stop_serving()->set_worker("w2");
  (void)round_trip(stop);
  uint64_t sequence = 2;
  for (const char* recalled : {"w2 w1 on 2", "w2 w3 on 2"}) {
    for (int i = 0; i < 30; ++i) {
      const std::string item = std::to_string(i);
      if (owner_of(item) != recalled) continue;
      v1::SessionRequest back = TestStream::operation_of(2, ++sequence);
      back.mutable_give_back()->set_pool("p");
      back.mutable_give_back()->set_item(item);
      back.mutable_give_back()->set_token(token_of(item));
      back.mutable_give_back()->set_keep_ms(30'000);
      EXPECT_EQ(round_trip(back).find('?'), std::string::npos);
    }
  }
  EXPECT_EQ(sequence, 12U);
}

TEST_F(PoolsTest, OutagesHoldNoItemBackAndAnOperatorCanReleaseOne) {
  make("a");
  int64_t session = 10;
  const auto serve = [&] {
    stream_.open(++session);
    (void)round_trip(serve_of(session, 1, "w"));
  };
  for (const bool is_outage : {true, false}) {
    for (int loss = 0; loss < 3; ++loss) {
      serve();
      ASSERT_EQ(owner_of("a"), fmt::format("w on {}", session));
      if (is_outage) backend_.coordinator().on_outage(backend_.now);
      backend_.advance(10s);
      backend_.expire(session);
    }
  }
  serve();
  (void)round_trip(serve_of(2, 1, "w2"));
  EXPECT_EQ(owner_of("a"), "none");
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, encode_item_release(backend_.view(), "p", "a", "w"));
  backend_.settle();
  EXPECT_EQ(owner_of("a"), fmt::format("w on {}", session));
}

TEST_F(PoolsTest, AGroupsMemberAndAWorkerDoNotReplaceEachOther) {
  const auto join = [&](int64_t session, const std::string& member) {
    v1::SessionRequest request = TestStream::operation_of(session, 1);
    request.mutable_join()->set_group("p.workers");
    request.mutable_join()->set_member(member);
    return round_trip(request);
  };
  (void)round_trip(serve_of(1, 1, "w1"));
  EXPECT_EQ(join(2, "w1"), "2#1 error NAME_TAKEN");
  (void)join(2, "guest");
  EXPECT_EQ(round_trip(serve_of(3, 1, "guest")), "3#1 error NAME_TAKEN");
  EXPECT_FALSE(owned_claim_of(backend_.view(), "p.workers", 0)) << "so `locks break` cannot evict it";
}

TEST_F(PoolsTest, BadRequestsAreRefused) {
  EXPECT_EQ(round_trip(serve_of(1, 1, "a b")), "1#1 error INVALID_REQUEST");
  EXPECT_EQ(round_trip(serve_of(1, 1, "-")), "1#1 error INVALID_REQUEST");
  EXPECT_EQ(round_trip(serve_of(1, 1, "w", 4001)), "1#1 error INVALID_REQUEST");
  v1::SessionRequest other = serve_of(1, 1, "w");
  other.mutable_serve()->set_pool("none");
  EXPECT_EQ(round_trip(other), "1#1 error NO_POOL");
  EXPECT_TRUE(round_trip(serve_of(1, 2, "w")).starts_with("1#2 joined"));
  EXPECT_EQ(round_trip(serve_of(1, 3, "v")), "1#3 error ALREADY_SERVES");
  make("a");
  v1::SessionRequest stop = TestStream::operation_of(1, 4);
  stop.mutable_stop_serving()->set_pool("p");
  stop.mutable_stop_serving()->set_worker("w");
  (void)round_trip(stop);
  EXPECT_EQ(round_trip(serve_of(1, 5, "v")), "1#5 error ALREADY_SERVES") << "it has an item under the other name";
  (void)give_back(1, 6, "a", token_of("a"));
  EXPECT_TRUE(round_trip(serve_of(1, 7, "v")).starts_with("1#7 joined"));
}

TEST_F(PoolsTest, ADrainOutlastsASessionButNotANewStartOrADay) {
  const auto drain = [&](bool undo) {
    const auto command = encode_drain(backend_.view(), "p", "w", undo);
    if (command) backend_.apply({.kind = keyspace::CommandKind::kInternal}, *command);
    backend_.settle();
    return command.has_value();
  };
  int64_t session = 10;
  const auto come_back = [&](bool if_free) {
    stream_.open(++session);
    (void)round_trip(serve_of(session, 1, "w", {}, if_free));
    const bool is_served = owner_of("a") != "none";
    if (is_served) (void)give_back(session, 2, "a", token_of("a"));
    return is_served;
  };
  // Jumping spares the clock's ticks.
  const auto pass = [&](Duration time) {
    backend_.now += time;
    backend_.advance(1s);
  };
  const auto lose_session = [&] {
    backend_.expire(session);
    backend_.advance(2min);
  };
  (void)come_back(false);
  ASSERT_TRUE(drain(false));
  make("a");
  lose_session();
  pass(23h);
  EXPECT_FALSE(come_back(true));
  lose_session();
  backend_.restart();
  pass(23h);
  EXPECT_FALSE(come_back(true)) << "each absence has a day of its own";
  lose_session();
  EXPECT_TRUE(come_back(false)) << "a new start";

  ASSERT_TRUE(drain(false));
  lose_session();
  EXPECT_TRUE(drain(true)) << "an absent worker's drain can be undone";
  EXPECT_FALSE(drain(true));
  EXPECT_TRUE(come_back(true));

  ASSERT_TRUE(drain(false));
  lose_session();
  pass(25h);
  EXPECT_EQ(backend_.record_keys().find("drain"), std::string::npos);
  EXPECT_TRUE(come_back(true));
}

class BusyPoolsTest : public PoolsTest {
 protected:
  BusyPoolsTest() : PoolsTest({.pool_keys_per_turn = 2}) {}
};

TEST_F(BusyPoolsTest, ARecallAndItsReturnInOneTurnAreNoFailure) {
  const std::vector<std::string> items = {"a", "b", "c", "d", "e", "f"};
  for (const std::string& item : items) make(item);
  (void)round_trip(serve_of(1, 1, "w1"));
  backend_.coordinator().set_leading(Term());
  (void)round_trip(serve_of(2, 1, "w2"));
  CommandBuilder recalls;
  CommandBuilder returns;
  for (const std::string& item : items) {
    recalls.put(ownership_key("p", item), encode_owner("w1", "w2"), LeaseId(1));
    returns.erase(ownership_key("p", item));
  }
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, recalls.build());
  apply(returns);
  backend_.coordinator().set_leading(Term(1));
  backend_.settle();
  EXPECT_EQ(std::ranges::count_if(items, [&](const std::string& item) { return owner_of(item) == "w2 w1 on 2"; }), 3);
}

TEST_F(BusyPoolsTest, GrantsAndFailuresInOneTurnAllCount) {
  backend_.coordinator().set_leading(Term());
  CommandBuilder grants;
  CommandBuilder returns;
  for (const char* const item : {"a", "b", "c"}) {
    make(item);
    grants.put(ownership_key("p", item), "w1", LeaseId(1));
    returns.erase(ownership_key("p", item));
  }
  (void)round_trip(serve_of(1, 1, "w1"));
  for (int round = 0; round < 3; ++round) {
    for (const CommandBuilder& command : {grants, returns})
      backend_.apply({.kind = keyspace::CommandKind::kInternal}, command.build());
  }
  backend_.settle();
  EXPECT_EQ(backend_.coordinator().pools().find("p")->unserved()[v1::HELD_BACK], 3U);
}

TEST_F(PoolsTest, AServerThatStartsKnowsWhoIsSetAside) {
  for (int i = 0; i < 10; ++i) make(fmt::format("i{}", i));
  (void)round_trip(serve_of(1, 1, "broken"));
  (void)round_trip(serve_of(2, 1, "good", 1));
  uint64_t sequence = 1;
  for (int i = 0; i < 10; ++i) {
    const std::string item = fmt::format("i{}", i);
    if (owner_of(item).starts_with("broken")) (void)give_back(1, ++sequence, item, token_of(item));
  }
  const auto set_aside = [&] { return backend_.coordinator().pools().find("p")->workers_set_aside(backend_.now); };
  ASSERT_EQ(set_aside().size(), 1U);
  backend_.restart();
  ASSERT_EQ(set_aside().size(), 1U);
  EXPECT_EQ(set_aside().front().worker(), "broken");
  backend_.advance(72s);
  EXPECT_TRUE(set_aside().empty()) << "it has kept its probe";
  EXPECT_EQ(backend_.record_keys().find("failing/"), std::string::npos);
}

}  // namespace
}  // namespace conclave::coordination
