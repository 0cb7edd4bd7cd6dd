// A follower that cannot store, while the others go on, must leave none of its clients waiting.
#include "api/testing/cluster.h"
#include "api/testing/sessions.h"
#include "etcd/election.pb.h"
#include "etcd/health.pb.h"
#include "etcd/lock.pb.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using node::StorageState;
using testing::Cluster;
using testing::FakeCall;

class StallTest : public ::testing::TestWithParam<StorageState> {
 protected:
  static constexpr std::string_view kResume = "14 etcdserver: leader changed";
  static constexpr std::string_view kGoElsewhere = "14 etcdserver: no leader";

  StallTest() : leader_(cluster_.elect()), sick_(cluster_.follower()) {}

  void break_disk(uint64_t id) {
    cluster_.server(id).disk_stopped = true;
    report_log(id, {.is_full = GetParam() == StorageState::kLogFull,
                    .lost_file = GetParam() == StorageState::kFilesLost ? "wal/manifest" : ""});
  }
  void report_log(uint64_t id, const node::LogStateChanged& state) {
    cluster_.server(id).replica->on_storage(cluster_.clock.instant, state);
  }
  // The leader sends a follower only so many entries that it has not stored.
  void write_beyond_window() {
    for (int i = 0; i < 50; ++i) cluster_.put("filler", "x", 0, leader_);
  }
  void stall() {
    break_disk(sick_);
    write_beyond_window();
    cluster_.advance(2500ms);
  }
  void repair() {
    cluster_.server(sick_).disk_stopped = false;
    report_log(sick_, {});
    cluster_.advance(3s);
  }
  template <class Request>
  std::unique_ptr<FakeCall> stream(const std::string& path, const Request& request) {
    auto call = cluster_.open(path, sick_);
    call->send_request(request);
    cluster_.settle();
    return call;
  }
  std::unique_ptr<FakeCall> watch() {
    etcdserverpb::WatchRequest request;
    request.mutable_create_request()->set_key("watched");
    return stream("/etcdserverpb.Watch/Watch", request);
  }
  std::unique_ptr<FakeCall> read(bool is_local, std::map<std::string, std::string> headers = {}) {
    etcdserverpb::RangeRequest request;
    request.set_key("key");
    request.set_serializable(is_local);
    return cluster_.call("/etcdserverpb.KV/Range", request, sick_, std::move(headers));
  }
  std::unique_ptr<FakeCall> lock(int64_t lease, uint64_t at) {
    v3lockpb::LockRequest request;
    request.set_name("job");
    request.set_lease(lease);
    return cluster_.call("/v3lockpb.Lock/Lock", request, at);
  }
  net::HttpResponse page(const std::string& target) {
    net::HttpResponse response{.status = 0};
    cluster_.service(sick_).on_http({.method = "GET", .target = target},
                                    [&response](net::HttpResponse answer) { response = std::move(answer); });
    cluster_.settle();
    return response;
  }
  static std::string cause() {
    if (GetParam() == StorageState::kFilesLost) return "it has lost its files";
    return GetParam() == StorageState::kLogFull ? "its disk is full" : "its disk hangs";
  }

  Cluster cluster_{{.servers = 3}};
  const uint64_t leader_;
  const uint64_t sick_;
};

TEST_P(StallTest, OpenStreamsEnd) {
  etcdserverpb::LeaseKeepAliveRequest renewal;
  renewal.set_id(cluster_.grant(60));
  v3electionpb::LeaderRequest election;
  election.set_name("primary");
  const std::array streams = {watch(), stream("/etcdserverpb.Lease/LeaseKeepAlive", renewal),
                              stream("/v3electionpb.Election/Observe", election)};
  const auto session = stream("/conclave.v1.Sessions/Session", testing::SessionStream::open_request(7));
  for (const auto& each : streams) ASSERT_EQ(each->outcome(), "open");
  stall();
  for (const auto& each : streams) EXPECT_EQ(each->outcome(), kResume);
  EXPECT_EQ(session->outcome(), "14 NO_QUORUM: this server has fallen behind the others, because " + cause());
}

TEST_P(StallTest, ANewStreamGetsNothingAndEndsAfterAPause) {
  stall();
  const auto refused = watch();
  refused->half_close();
  EXPECT_EQ(refused->outcome(), "open");
  cluster_.advance(100ms);
  EXPECT_EQ(refused->outcome(), kResume);
  EXPECT_TRUE(refused->sent.empty());

  repair();
  const auto served = watch();
  cluster_.put("watched", "x", 0, leader_);
  cluster_.advance(1s);
  EXPECT_EQ(served->sent.size(), 2U);
}

TEST_P(StallTest, ReadsWritesAndProbesFailAtOnce) {
  break_disk(sick_);
  write_beyond_window();
  const auto waiting = read(false);
  ASSERT_EQ(waiting->outcome(), "open");
  cluster_.advance(2500ms);
  EXPECT_EQ(waiting->outcome(), kGoElsewhere);
  EXPECT_EQ(read(false)->outcome(), kGoElsewhere);
  EXPECT_EQ(read(true, {{"conclave-min-revision", "1000"}})->outcome(), kGoElsewhere);
  EXPECT_EQ(read(false, {{"conclave-fail-fast", "true"}})->outcome(),
            "14 NO_LEADER: this server has fallen behind the others, because " + cause());
  etcdserverpb::PutRequest put;
  put.set_key("key");
  EXPECT_EQ(cluster_.call("/etcdserverpb.KV/Put", put, sick_)->outcome(), kGoElsewhere);

  EXPECT_EQ(page("/readyz").status, 503);
  EXPECT_EQ(page("/readyz?exclude=linearizable_read").status, 503);
  EXPECT_EQ(page("/health").status, 503);
  using grpc::health::v1::HealthCheckResponse;
  const auto check = cluster_.call("/grpc.health.v1.Health/Check", grpc::health::v1::HealthCheckRequest(), sick_);
  EXPECT_EQ(check->answer<HealthCheckResponse>().status(), HealthCheckResponse::NOT_SERVING);
  EXPECT_TRUE(page("/metrics").body.contains(fmt::format("storage_state{{state=\"{}\"}} 1", to_string(GetParam()))));

  repair();
  EXPECT_EQ(read(false)->outcome(), "OK");
  EXPECT_EQ(page("/readyz").status, 200);
}

TEST_P(StallTest, WhatIsAboutTheServerItselfGoesOn) {
  ASSERT_EQ(read(false)->outcome(), "OK");
  const auto health = stream("/grpc.health.v1.Health/Watch", grpc::health::v1::HealthCheckRequest());
  stall();
  EXPECT_EQ(health->outcome(), "open");
  EXPECT_EQ(read(true)->outcome(), "OK");
  EXPECT_EQ(page("/livez").status, 200);
  EXPECT_EQ(cluster_.call("/etcdserverpb.Maintenance/Snapshot", etcdserverpb::SnapshotRequest(), sick_)->outcome(),
            "OK");
}

TEST_P(StallTest, AWaiterThatGoesElsewhereKeepsItsPlaceAndThenItsLock) {
  const int64_t first = cluster_.grant(60, 1);
  const int64_t second = cluster_.grant(60, 2);
  ASSERT_EQ(lock(first, leader_)->outcome(), "OK");
  const auto waiter = lock(second, sick_);
  stall();
  EXPECT_EQ(waiter->outcome(), kGoElsewhere);
  ASSERT_EQ(cluster_.get("job/2", "", leader_).count(), 1);
  const auto again = lock(second, leader_);
  etcdserverpb::LeaseRevokeRequest revoke;
  revoke.set_id(first);
  ASSERT_EQ(cluster_.call("/etcdserverpb.Lease/LeaseRevoke", revoke, leader_)->outcome(), "OK");
  EXPECT_EQ(again->outcome(), "OK");
  repair();
  EXPECT_EQ(cluster_.get("job/2", "", leader_).count(), 1);
}

// No other server knows more, so there is nowhere to send the clients.
TEST_P(StallTest, AServerThatIsNotBehindKeepsItsWatchers) {
  const auto kept = watch();
  for (uint64_t id = 1; id <= 3; ++id) break_disk(id);
  cluster_.advance(5s);
  EXPECT_EQ(kept->outcome(), "open");
}

TEST_P(StallTest, DisksThatPauseTogetherLeaveTheBalancerItsServers) {
  for (uint64_t id = 1; id <= 3; ++id) cluster_.server(id).disk_stopped = true;
  etcdserverpb::PutRequest put;
  put.set_key("key");
  const auto pending = cluster_.call("/etcdserverpb.KV/Put", put, leader_);
  cluster_.advance(4s);
  ASSERT_TRUE(page("/metrics").body.contains(R"(storage_state{state="hanging"} 1)"));
  EXPECT_EQ(page("/readyz?exclude=linearizable_read").status, 200);
}

INSTANTIATE_TEST_SUITE_P(EachCause, StallTest,
                         ::testing::Values(StorageState::kLogFull, StorageState::kFilesLost, StorageState::kHanging),
                         [](const auto& cause) { return std::string(to_string(cause.param)); });

}  // namespace
}  // namespace conclave::api
