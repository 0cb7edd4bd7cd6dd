// Tests the helpers that need no real server: endpoints and their failover, JSON and tables.
#include <gtest/gtest.h>

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>

#include "cli/calls/endpoints.h"
#include "cli/calls/prefix.h"
#include "cli/framework/failure.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "client/testing/fake_cluster.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

TEST(EndpointLists, AreRead) {
  const auto parsed = parse_endpoints("127.0.0.1:2379,http://node-2.example:80,[::1]:65535,https://[::1]:1");
  ASSERT_TRUE(parsed.has_value());
  ASSERT_EQ(parsed->size(), 4U);
  EXPECT_EQ((*parsed)[0].host, "127.0.0.1");
  EXPECT_EQ((*parsed)[0].port, 2379);
  EXPECT_EQ((*parsed)[1].text(), "node-2.example:80");
  EXPECT_EQ((*parsed)[2].host, "::1");
  EXPECT_EQ((*parsed)[2].text(), "[::1]:65535");
  EXPECT_EQ((*parsed)[0].wants_tls, std::nullopt);
  EXPECT_EQ((*parsed)[1].wants_tls, false);
  EXPECT_EQ((*parsed)[3].wants_tls, true);
}

TEST(EndpointLists, KeepTheFormsThatOnlyTheCommandLineHas) {
  const auto parsed = parse_endpoints("a:1 unix:/my data/admin,::1:2380");
  ASSERT_TRUE(parsed.has_value()) << parsed.error().message;
  ASSERT_EQ(parsed->size(), 3U);
  EXPECT_EQ((*parsed)[1].text(), "unix:/my data/admin");
  EXPECT_EQ((*parsed)[2].text(), "[::1]:2380");
}

TEST(EndpointLists, AreTakenAsPeopleTypeThem) {
  const auto parsed = parse_endpoints(" a:1, http://b:2/ ,,[::1]:3,\n");
  ASSERT_TRUE(parsed.has_value()) << parsed.error().message;
  ASSERT_EQ(parsed->size(), 3U);
  EXPECT_EQ((*parsed)[0].text(), "a:1");
  EXPECT_EQ((*parsed)[1].text(), "b:2");
  EXPECT_EQ((*parsed)[2].text(), "[::1]:3");
}

TEST(EndpointLists, AreRefused) {
  for (const std::string_view text :
       {"", ",", "2379", "host:", ":2379", "host:0", "host:65536", "host:23x", "a:1;b:2", "ftp://a:1x", "host:-1"}) {
    const auto parsed = parse_endpoints(text);
    EXPECT_FALSE(parsed.has_value()) << text;
  }
}

TEST(Json, BytesThatAreNoTextAreInBase64) {
  const Json fields = Json::object({json_bytes("key", "plain"), json_bytes("value", std::string_view("\xff\x00z", 3))});
  EXPECT_EQ(fields.text(), R"({"key":"plain","value_base64":"/wB6"})");
}

TEST(Json, NumbersAndIdsAreStrings) {
  EXPECT_EQ(json_number(int64_t{1} << 60).text(), R"("1152921504606846976")");
  EXPECT_EQ(json_hex(int64_t{-1}).text(), R"("ffffffffffffffff")");
}

TEST(Tables, ColumnsAreAsWideAsTheirWidestCell) {
  Table table({"NAME", ">COUNT", "NOTE"});
  table.add({"a", "7", "x"});
  table.add({"longer", "12345", ""});
  EXPECT_EQ(table.text(),
            "NAME    COUNT  NOTE\n"
            "a           7  x\n"
            "longer  12345\n");
}

TEST(Texts, OfOthersCommandNoTerminal) {
  EXPECT_EQ(escape_controls("a\x1b[31m\nb \xc3\xa9"), "a\\x1b[31m\\x0ab \xc3\xa9");
}

TEST(Prefixes, EndAfterTheirLastKey) {
  EXPECT_EQ(end_of_prefix("a/"), "a0");
  EXPECT_EQ(end_of_prefix("a\xff"), "b");
  EXPECT_EQ(end_of_prefix("\xff\xff"), std::string(1, '\0'));
}

// Binds a port without listening, so that connections to it are refused.
class DeadPort {
 public:
  DeadPort() : socket_(socket(AF_INET, SOCK_STREAM, 0)) {
    sockaddr_in address = {};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    EXPECT_EQ(bind(socket_, reinterpret_cast<const sockaddr*>(&address), sizeof(address)), 0);
    socklen_t size = sizeof(address);
    EXPECT_EQ(getsockname(socket_, reinterpret_cast<sockaddr*>(&address), &size), 0);
    port_ = ntohs(address.sin_port);
  }
  DeadPort(const DeadPort&) = delete;
  DeadPort& operator=(const DeadPort&) = delete;
  ~DeadPort() { close(socket_); }
  [[nodiscard]] uint16_t port() const { return port_; }

 private:
  int socket_;
  uint16_t port_ = 0;
};

constexpr std::array kRetryPolicies = {RetryPolicy::kIdempotent, RetryPolicy::kIdempotentWrite,
                                       RetryPolicy::kNonIdempotent};

// One server runs and the other is dead. The parameter says whether the dead one comes first among the endpoints.
class FailoverTest : public testing::TestWithParam<bool> {
 protected:
  [[nodiscard]] std::vector<Endpoint> both_servers() const {
    std::vector<Endpoint> both = {parse_endpoints(running_.endpoints())->front(), {"127.0.0.1", dead_.port()}};
    if (GetParam()) std::swap(both[0], both[1]);
    return both;
  }

  client::FakeCluster running_{1};
  DeadPort dead_;
};

TEST_P(FailoverTest, ACallWaitsForTheElectionOfANewLeader) {
  for (const RetryPolicy retry_policy : kRetryPolicies) {
    running_.refuse_unary_calls(3, {net::grpc_code::kUnavailable, "etcdserver: no leader"});
    const Answer answer = Endpoints(both_servers()).call("/etcdserverpb.KV/Put", "", retry_policy, 60s);
    EXPECT_TRUE(answer.status.ok()) << answer.status.message;
  }
}

// Returns whether a write that a server refuses like this is reported as one that may have been applied.
bool may_have_applied_after(const net::GrpcStatus& refusal, RetryPolicy retry_policy = RetryPolicy::kNonIdempotent) {
  client::FakeCluster cluster(1);
  cluster.refuse_unary_calls(1, refusal);
  Endpoints endpoints(parse_endpoints(cluster.endpoints()).value());
  EXPECT_EQ(endpoints.call_at(0, "/etcdserverpb.KV/Range", "", 60s).status.message, refusal.message);
  // The connection is open now, so no probe comes before the write.
  cluster.refuse_unary_calls(1, refusal);
  return endpoints.call("/etcdserverpb.KV/Put", "", retry_policy, 60s).may_have_applied;
}

TEST(UnaryCaller, TheReasonDecidesThatAWriteWasNotApplied) {
  constexpr uint32_t kCode = net::grpc_code::kUnavailable;
  EXPECT_FALSE(may_have_applied_after({.code = kCode, .message = "in new words", .reason = "SERVER_NOT_READY"}));
  EXPECT_TRUE(may_have_applied_after({.code = kCode, .message = "in new words"}));
  EXPECT_TRUE(
      may_have_applied_after({.code = kCode, .message = "this server lost its data", .reason = "UNKNOWN_OUTCOME"}));
  // Without a reason, as from etcd, the text decides.
  EXPECT_FALSE(
      may_have_applied_after({.code = kCode, .message = "the cluster has not begun: run `conclave init` once"}));
  EXPECT_TRUE(may_have_applied_after({.code = kCode, .message = "etcdserver: request timed out"}));
}

TEST(UnaryCaller, ACallThatTheServerDoesNotKnowNamesTheUpgrade) {
  client::FakeCluster cluster(1);
  Endpoints endpoints(parse_endpoints(cluster.endpoints()).value());
  cluster.refuse_unary_calls(1, {net::grpc_code::kUnimplemented, "unknown method"});
  const Failure failure = endpoints.failure_of(endpoints.call_at(0, "/conclave.v1.Sessions/Break", "", 60s));
  EXPECT_EQ(failure.code, kNegativeResult);
  EXPECT_TRUE(failure.message.contains("NOT_YET: the server is too old")) << failure.message;
}

TEST(UnaryCaller, AnIdempotentWriteThatIsNeverAnsweredMayHaveBeenApplied) {
  const net::GrpcStatus silence{.code = net::grpc_code::kUnavailable, .message = "in new words"};
  EXPECT_TRUE(may_have_applied_after(silence, RetryPolicy::kIdempotentWrite));
  EXPECT_FALSE(may_have_applied_after(silence, RetryPolicy::kIdempotent));
}

TEST_P(FailoverTest, TheErrorOfTheRunningServerIsReported) {
  running_.refuse_unary_calls(1, {net::grpc_code::kResourceExhausted, "too many requests"});
  const Answer answer = Endpoints(both_servers()).call("/etcdserverpb.KV/Range", "", RetryPolicy::kIdempotent, 60s);
  EXPECT_EQ(answer.status.message, "too many requests");
  EXPECT_EQ(answer.endpoint, GetParam() ? 1U : 0U);
}

INSTANTIATE_TEST_SUITE_P(EitherOrder, FailoverTest, testing::Bool());

TEST(UnaryCaller, CallsToDeadPortsAreNotApplied) {
  const DeadPort one;
  const DeadPort two;
  Endpoints endpoints({{"127.0.0.1", one.port()}, {"127.0.0.1", two.port()}});
  for (const RetryPolicy retry_policy : kRetryPolicies) {
    const Answer answer = endpoints.call("/etcdserverpb.KV/Put", "", retry_policy, 5s);
    EXPECT_FALSE(answer.status.ok());
    EXPECT_FALSE(answer.may_have_applied);
    EXPECT_EQ(endpoints.failure_of(answer).code, kUnavailable);
  }
}

}  // namespace
}  // namespace conclave::cli
