// What a server does when responses are large, memory is short, watchers are many, or there is no leader.
#include "api/testing/cluster.h"
#include "api/testing/requests.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::Cluster;
using testing::FakeCall;

constexpr const char* kRange = "/etcdserverpb.KV/Range";
constexpr const char* kPut = "/etcdserverpb.KV/Put";
constexpr const char* kEveryKey = R"(key: "k" range_end: "l" serializable: true )";

std::unique_ptr<FakeCall> start(Cluster& cluster, const std::string& path, const std::string& request,
                                uint64_t at = 1) {
  auto call = cluster.open(path, at);
  call->is_slow = true;
  call->send_request(testing::encode_request(path, request));
  cluster.settle();
  return call;
}

class OverloadTest : public ::testing::Test {
 protected:
  OverloadTest() { cluster_.elect(); }
  void fill() {
    for (int i = 0; i < 40; ++i)
      cluster_.put(fmt::format("k{:02}", i), std::string(50'000, static_cast<char>('z' - i)));
  }
  void compact() {
    EXPECT_EQ(outcome("/etcdserverpb.KV/Compact", fmt::format("revision: {}", cluster_.keyspace().revision())), "OK");
  }
  void read_to_end(FakeCall& call) {
    for (int i = 0; i < 100 && !call.ended(); ++i) {
      call.drain();
      cluster_.settle();
    }
  }
  std::string outcome(const std::string& path, const std::string& request) {
    return start(cluster_, path, request)->outcome();
  }
  Cluster cluster_;
};

TEST_F(OverloadTest, ALargeRangeIsProducedAsItIsReadFromOneRevision) {
  for (const std::string shape :
       {"", "limit: 30", "sort_order: DESCEND", "sort_target: VALUE sort_order: ASCEND limit: 35",
        "sort_target: CREATE sort_order: DESCEND limit: 16", "min_mod_revision: 9"}) {
    SCOPED_TRACE(shape);
    fill();
    const std::string request = testing::encode_request(kRange, kEveryKey + shape);
    keyspace::RangeRequest parsed;
    ASSERT_EQ(keyspace::parse(request, parsed), keyspace::ErrorId::kNone);
    std::string expected;
    ASSERT_EQ(cluster_.keyspace().range(parsed, expected), keyspace::ErrorId::kNone);
    const int64_t revision = cluster_.keyspace().revision().value();
    const auto range = start(cluster_, kRange, kEveryKey + shape);
    EXPECT_GT(range->part_bytes, 0U);
    EXPECT_LT(range->part_bytes, 400'000U);
    cluster_.remove("k", "l");
    compact();
    read_to_end(*range);
    ASSERT_EQ(range->outcome(), "OK");
    EXPECT_EQ(range->answer<etcdserverpb::RangeResponse>().header().revision(), revision);
    EXPECT_TRUE(range->sent.front().ends_with(expected));
    cluster_.settle();
    EXPECT_FALSE(cluster_.keyspace().store().has_garbage());
  }
}

TEST_F(OverloadTest, ARangeWaitsForRoomOnItsConnection) {
  const auto range = cluster_.open(kRange);
  range->is_connection_full = true;
  range->send_request(testing::encode_request(kRange, kEveryKey));
  cluster_.settle();
  EXPECT_EQ(range->outcome(), "open");
  read_to_end(*range);
  EXPECT_EQ(range->outcome(), "OK");
}

TEST_F(OverloadTest, AReaderDoesNotPinHistoryForEver) {
  fill();
  const auto stopped = start(cluster_, kRange, kEveryKey);
  const auto slow = start(cluster_, kRange, kEveryKey);
  cluster_.remove("k", "l");
  compact();
  cluster_.service().set_memory_pressure(MemoryPressure::kShort);
  read_to_end(*slow);
  EXPECT_EQ(slow->outcome(), "11 etcdserver: mvcc: required revision has been compacted");
  cluster_.advance(61s);
  EXPECT_EQ(stopped->outcome(), "14 etcdserver: request timed out");
  EXPECT_FALSE(cluster_.keyspace().store().has_garbage());
}

TEST_F(OverloadTest, ShortMemoryRefusesDataThenClaimsAndNeverReleases) {
  const std::string refusal = "8 OVERLOADED: this server is short of memory";
  const std::string lock = fmt::format("lease: {} name: ", cluster_.grant(60));
  cluster_.put("k", "v");
  cluster_.service().set_memory_pressure(MemoryPressure::kShort);
  EXPECT_TRUE(outcome(kPut, R"(key: "k")").starts_with(refusal));
  EXPECT_EQ(outcome("/v3lockpb.Lock/Lock", lock + R"("a")"), "OK");
  cluster_.service().set_memory_pressure(MemoryPressure::kCritical);
  EXPECT_NE(outcome("/v3lockpb.Lock/Lock", lock + R"("b")"), "OK");
  EXPECT_TRUE(outcome("/etcdserverpb.Watch/Watch", R"(create_request { key: "k" })").starts_with(refusal));
  EXPECT_EQ(outcome(kRange, kEveryKey), "OK");
  EXPECT_EQ(outcome("/etcdserverpb.KV/Txn", R"(success { request_delete_range { key: "k" } })"), "OK");
  compact();
  cluster_.service().set_memory_pressure(MemoryPressure::kNone);
  EXPECT_EQ(outcome(kPut, R"(key: "k")"), "OK");
}

TEST_F(OverloadTest, TheResponseOfAWritingTransactionMustFitIntoMemory) {
  fill();
  const std::string txn = "/etcdserverpb.KV/Txn";
  const std::string local = fmt::format("success {{ request_range {{ {} }} }}", kEveryKey);
  const std::string writing = local + R"(success { request_put { key: "done" } })";
  cluster_.service().set_response_room(500'000);
  const auto reading = start(cluster_, txn, local);
  EXPECT_LT(reading->part_bytes, 500'000U);
  read_to_end(*reading);
  EXPECT_EQ(reading->outcome(), "OK");
  EXPECT_EQ(outcome(txn, writing), "11 APPLIED_BUT_ANSWER_TOO_LARGE");
  EXPECT_NE(cluster_.keyspace().store().live_version("done"), nullptr);
  cluster_.service().set_response_room(3'000'000);
  EXPECT_EQ(outcome(txn, writing), "OK");
}

TEST_F(OverloadTest, AWatcherThatDoesNotReadIsCountedAsBehind) {
  const auto watch = start(cluster_, "/etcdserverpb.Watch/Watch", R"(create_request { key: "k" range_end: "l" })");
  fill();
  std::string metrics;
  cluster_.service().on_http({.method = "GET", .target = "/metrics"},
                             [&](const net::HttpResponse& response) { metrics = response.body; });
  cluster_.settle();
  EXPECT_TRUE(metrics.contains("\nconclave_watchers 1\n"));
  EXPECT_TRUE(metrics.contains("\nconclave_watchers_behind 1\n"));
}

TEST_F(OverloadTest, ACrowdOfWatchersDoesNotDelayAnother) {
  const auto watch = [this](const std::string& key) {
    return start(cluster_, "/etcdserverpb.Watch/Watch", "create_request { key: '" + key + "' }");
  };
  std::vector<std::unique_ptr<FakeCall>> crowd;
  crowd.reserve(300);
  for (int i = 0; i < 300; ++i) crowd.push_back(watch("crowded"));
  const auto other = watch("quiet");
  // Runs a put without any low-priority work.
  const auto put = [this](const std::string& request) {
    const auto call = cluster_.open(kPut);
    call->send_request(testing::encode_request(kPut, request));
    Cluster::Server& server = cluster_.server();
    server.replica->flush(cluster_.clock.instant);
    server.finish_pending_writes(cluster_.clock.instant);
    server.replica->flush(cluster_.clock.instant);
    server.service->turn_end(cluster_.clock.instant);
    EXPECT_EQ(call->outcome(), "OK");
  };
  const auto served = [&] {
    return std::ranges::count_if(crowd, [](const auto& call) { return call->sent.size() == 2; });
  };
  put("key: 'crowded' value: '" + std::string(20'000, 'v') + "'");
  const auto served_at_once = served();
  EXPECT_LT(served_at_once, 300);
  put("key: 'quiet'");
  EXPECT_EQ(other->sent.size(), 2U);
  EXPECT_EQ(served(), served_at_once);
  cluster_.settle();
  EXPECT_EQ(served(), 300);
}

TEST(NoLeaderTest, OurCallsWaitForAnElectionAndAreThenRefusedAtOnce) {
  Cluster cluster({.servers = 3});
  cluster.elect();
  const uint64_t at = cluster.follower();
  cluster.server(at).is_partitioned = true;
  const auto outcome = [&](const std::string& path, const std::string& request) {
    return start(cluster, path, request, at)->outcome().substr(0, 12);
  };
  cluster.advance(2500ms);
  ASSERT_FALSE(cluster.service(at).role().leader.is_set());
  EXPECT_EQ(outcome("/conclave.v1.Locks/Describe", "name: 'a'"), "open");
  cluster.advance(3s);
  EXPECT_EQ(outcome("/conclave.v1.Locks/Describe", "name: 'a'"), "14 NO_QUORUM");
  EXPECT_EQ(outcome("/conclave.v1.Sessions/Open", ""), "14 NO_QUORUM");
  EXPECT_EQ(outcome("/conclave.v1.Sessions/Session", "open {}"), "14 NO_QUORUM");
  EXPECT_EQ(outcome("/etcdserverpb.Auth/Authenticate", "name: 'a' password: 'b'"), "14 etcdserve");
  EXPECT_EQ(outcome(kRange, kEveryKey), "OK");
  EXPECT_EQ(outcome(kPut, "key: 'k'"), "open") << "as in etcd, without hasleader";
  cluster.server(at).is_partitioned = false;
  cluster.advance(1s);
  EXPECT_EQ(outcome("/conclave.v1.Locks/Describe", "name: 'a'"), "OK");
}

}  // namespace
}  // namespace conclave::api
