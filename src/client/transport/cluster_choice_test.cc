// Tests ClusterChoice against servers that answer only Endpoint.Identify.
#include "client/transport/cluster_choice.h"

#include <gtest/gtest.h>

#include <deque>

#include "conclave/v1/endpoint.pb.h"
#include "net/server.h"
#include "net/testing/loop_test_base.h"

namespace conclave::client {
namespace {

struct IdentifyingServer final : net::Service {
  struct Call final : net::CallHandler {
    Call(net::ServerCall& call, const IdentifyingServer& owner) : wire(call), server(owner) {}
    void on_message(ByteView) override {}
    void on_half_close() override {
      if (server.is_silent) return;
      wire.send(server.answer.SerializeAsString());
      wire.finish({});
    }
    void on_cancel() override {}
    net::ServerCall& wire;
    const IdentifyingServer& server;
  };
  std::unique_ptr<net::CallHandler> open(net::ServerCall& call) override {
    return is_etcd ? nullptr : std::make_unique<Call>(call, *this);
  }
  void on_http(const net::HttpRequest&, std::function<void(net::HttpResponse)>) override {}

  void belongs_to(const char* cluster, const char* generation, bool has_leader, const char* voter_id = "1") {
    answer.set_cluster_id(cluster);
    answer.set_generation(generation);
    answer.set_has_leader(has_leader);
    answer.set_voters(3);
    answer.set_voter_id(voter_id);
  }

  v1::IdentifyResponse answer;
  bool is_silent = false;
  bool is_etcd = false;
  std::unique_ptr<net::Server> port;
};

class ClusterChoiceTest : public net::LoopTest {
 protected:
  ClusterChoiceTest() {
    for (IdentifyingServer& server : servers) {
      server.port = net::Server::listen(loop, server, {}).value();
      endpoints.push_back({.host = "127.0.0.1", .port = server.port->port()});
    }
    loop.add_turn_end_callback([this](Instant) {
      for (IdentifyingServer& server : servers) server.port->flush();
    });
  }

  net::GrpcStatus make(Duration timeout = std::chrono::seconds(20)) {
    if (!choice) choice = std::make_unique<ClusterChoice>(loop, endpoints, [this] { ++choices; });
    std::optional<net::GrpcStatus> result;
    loop.post([&] { choice->make(loop.now() + timeout, [&](const net::GrpcStatus& status) { result = status; }); });
    EXPECT_TRUE(run_until([&] { return result.has_value(); }));
    return result.value_or(net::GrpcStatus{.code = net::grpc_code::kUnknown});
  }
  // Reports a refusal, and waits for the discovery that it starts.
  void refuse() {
    pass(std::chrono::seconds(1));
    const int before = choices;
    loop.post([&] { choice->on_call_failed({.code = net::grpc_code::kUnavailable, .reason = "WRONG_CLUSTER"}); });
    EXPECT_TRUE(run_until([&] { return choices > before; }));
  }

  std::deque<IdentifyingServer> servers{3};
  std::vector<net::Endpoint> endpoints;
  std::unique_ptr<ClusterChoice> choice;
  int choices = 0;
};

TEST_F(ClusterChoiceTest, EndpointsWithoutAQuorumAreSkipped) {
  servers[0].belongs_to("a", "1", false);
  servers[1].belongs_to("b", "1", false);
  servers[2].belongs_to("b", "1", true, "2");
  EXPECT_TRUE(make().ok());
  EXPECT_TRUE(choice->is_made());
  EXPECT_EQ(choice->header(), "b-1");
  EXPECT_EQ(choice->with_quorum(0), 2U);
}

TEST_F(ClusterChoiceTest, TwoGenerationsAreTwoClusters) {
  servers[0].belongs_to("a", "1", true);
  servers[2].belongs_to("a", "2", true);
  const net::GrpcStatus status = make();
  EXPECT_EQ(status.reason, "CLUSTERS_DIFFER") << status.message;
  EXPECT_TRUE(status.message.contains(endpoints[2].text() + " belongs to a-2")) << status.message;
  EXPECT_FALSE(choice->is_made());

  servers[0].answer.Clear();
  EXPECT_TRUE(make().ok()) << "the refusal ends with its cause";
  EXPECT_EQ(choice->header(), "a-2");
}

TEST_F(ClusterChoiceTest, AClusterThatIsElectingIsLive) {
  endpoints.pop_back();
  endpoints.push_back(endpoints[1]);
  servers[0].belongs_to("a", "1", true);
  servers[1].belongs_to("b", "1", false, "1");
  EXPECT_TRUE(make().ok()) << "one server behind two endpoints is no majority";

  choice.reset();
  endpoints[2].port = servers[2].port->port();
  servers[2].belongs_to("b", "1", false, "2");
  EXPECT_EQ(make().reason, "CLUSTERS_DIFFER");
}

TEST_F(ClusterChoiceTest, APinDecides) {
  servers[0].belongs_to("a", "1", true);
  servers[1].belongs_to("b", "2", true);
  for (net::Endpoint& endpoint : endpoints) endpoint.cluster = ClusterName{.id = 0xb};
  EXPECT_TRUE(make().ok());
  EXPECT_EQ(choice->header(), "b-2");
  EXPECT_EQ(choice->with_quorum(2), 1U);
}

TEST_F(ClusterChoiceTest, AClientMovesOnOnlyWhenItsClusterIsGone) {
  servers[1].belongs_to("a", "1", true);
  EXPECT_TRUE(make().ok());
  servers[0].belongs_to("b", "2", true);
  refuse();
  EXPECT_EQ(choice->header(), "a-1");
  servers[1].belongs_to("a", "1", false);
  refuse();
  EXPECT_EQ(choice->header(), "b-2");
}

TEST_F(ClusterChoiceTest, WithoutALiveEndpointsGoAheadAndTheChoiceStaysOpen) {
  EXPECT_TRUE(make().ok());
  EXPECT_FALSE(choice->is_made());
  EXPECT_EQ(choice->header(), "");
}

TEST_F(ClusterChoiceTest, ServersOfEtcdAreAskedOnce) {
  for (IdentifyingServer& server : servers) server.is_etcd = true;
  EXPECT_TRUE(make().ok());
  EXPECT_TRUE(choice->is_made());
  EXPECT_EQ(choice->header(), "");
}

TEST_F(ClusterChoiceTest, SilenceIsNotWaitedFor) {
  for (IdentifyingServer& server : servers) server.is_silent = true;
  EXPECT_EQ(make(std::chrono::milliseconds(50)).code, net::grpc_code::kDeadlineExceeded);
  choice->shut_down();

  choice.reset();
  servers[1].is_silent = false;
  servers[1].belongs_to("a", "1", true);
  EXPECT_TRUE(make(std::chrono::seconds(4)).ok());
  EXPECT_EQ(choice->with_quorum(0), 1U);
}

}  // namespace
}  // namespace conclave::client
