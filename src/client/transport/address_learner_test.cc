// Tests how a client learns addresses and when it uses them, against servers that note each call.
#include "client/transport/address_learner.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>

#include "conclave/v1/endpoint.pb.h"
#include "conclave/v1/methods.h"
#include "etcd/rpc.pb.h"
#include "net/server.h"
#include "net/testing/loop_test_base.h"

namespace conclave::client {
namespace {

using Lines = std::vector<std::string>;

Lines learned_from(const std::string& source, const Lines& urls) {
  const auto given = net::parse_endpoints(source).value();
  Lines texts;
  for (const net::Endpoint& address : addresses_to_learn(urls, given, given.front())) texts.push_back(address.text());
  return texts;
}

TEST(AddressesToLearn, AreThoseThatCanLeadToAnotherServer) {
  const Lines urls = {"http://a:1",         "https://b:2",    "http://b:2",         "http://0.0.0.0:1", "http://[::]:1",
                      "http://127.0.0.9:1", "http://[::1]:1", "http://localhost:1", "unix:/admin",      "?"};
  EXPECT_EQ(learned_from("a:1", urls), Lines{"b:2"});
  EXPECT_EQ(learned_from("localhost:1", urls), (Lines{"a:1", "b:2", "127.0.0.9:1", "[::1]:1"}));
  EXPECT_EQ(learned_from("unix:/admin", urls), Lines());
  Lines many;
  for (int port = 1; port <= 100; ++port) many.push_back("http://b:" + std::to_string(port));
  EXPECT_EQ(learned_from("a:1", many).size(), 64U);
}

TEST(AddressesToLearn, HaveTheClientsTlsWhateverTheirScheme) {
  const auto given = net::load_endpoints("https://a:1", {}).value();
  EXPECT_EQ(addresses_to_learn({"http://b:2"}, given, given.front()).at(0).tls, given.front().tls);
}

struct NotingServer final : net::Service {
  struct Call final : net::CallHandler {
    Call(net::ServerCall& call, NotingServer& owner) : wire(call), server(owner) {}
    void on_message(ByteView) override {}
    void on_half_close() override {
      if (!server.is_silent) server.answer(wire);
    }
    void on_cancel() override {}
    net::ServerCall& wire;
    NotingServer& server;
  };
  std::unique_ptr<net::CallHandler> open(net::ServerCall& call) override {
    const std::string_view method = call.path().substr(call.path().rfind('/') + 1);
    calls.push_back(fmt::format("{} {} {}", method, call.header("token"), call.header(kClusterHeader)));
    return std::make_unique<Call>(call, *this);
  }
  void on_http(const net::HttpRequest&, std::function<void(net::HttpResponse)>) override {}

  void answer(net::ServerCall& wire) {
    if (wire.path() == rpc::endpoint::kIdentify.path) {
      v1::IdentifyResponse identity;
      identity.set_cluster_id("c");
      identity.set_generation(generation);
      identity.set_has_leader(true);
      wire.send(identity.SerializeAsString());
    } else if (wire.path().ends_with("Authenticate")) {
      if (token.empty()) return wire.finish({.code = 3, .message = "wrong", .reason = reason::kWrongPassword});
      etcdserverpb::AuthenticateResponse login;
      login.set_token(token);
      wire.send(login.SerializeAsString());
    } else if (token.empty() || wire.header("token") != token) {
      return wire.finish({.code = 16, .message = "who?", .reason = reason::kUnauthenticated});
    } else {
      wire.send(members.SerializeAsString());
    }
    wire.finish({});
  }
  [[nodiscard]] auto count(std::string_view method) const {
    return std::ranges::count_if(calls, [&](const std::string& call) { return call.starts_with(method); });
  }

  std::string generation = "1";
  std::string token = "t";  // If it is empty, every password is wrong.
  bool is_silent = false;
  etcdserverpb::MemberListResponse members;
  Lines calls;
  uint16_t number = net::test_port();
  std::unique_ptr<net::Server> port;
};

// The client is given the first server.
class AddressLearnerTest : public net::LoopTest {
 protected:
  AddressLearnerTest() {
    for (NotingServer& server : servers) listen(server);
    loop.add_turn_end_callback([this](Instant) {
      for (NotingServer& server : servers) {
        if (server.port) server.port->flush();
      }
    });
    const auto credentials = std::make_shared<const net::Credentials>(net::Credentials{"app", "secret"});
    calls.emplace(
        loop, std::vector<net::Endpoint>{{.host = "127.0.0.1", .port = servers[0].number, .credentials = credentials}});
    calls->follow_cluster();
  }
  ~AddressLearnerTest() override { calls->shut_down(); }

  void listen(NotingServer& server) {
    server.port = net::Server::listen(loop, server, {.port = server.number}).value();
  }
  void list(const std::vector<size_t>& voters, const std::vector<size_t>& learners = {}) {
    etcdserverpb::MemberListResponse members;
    members.mutable_header()->set_cluster_id(0xc);
    for (const auto* indexes : {&voters, &learners}) {
      for (const size_t index : *indexes) {
        etcdserverpb::Member& member = *members.add_members();
        member.add_clienturls(fmt::format("http://127.0.0.1:{}", servers.at(index).number));
        member.set_islearner(indexes == &learners);
      }
    }
    for (NotingServer& server : servers) server.members = members;
  }
  bool read(Duration timeout = std::chrono::seconds(15)) {
    std::optional<bool> is_served;
    calls->call("/test/Read", "", UnaryCaller::RetryPolicy::kIdempotent, timeout,
                [&](const std::expected<std::string, Error>& answer) { is_served = answer.has_value(); });
    EXPECT_TRUE(run_until([&] { return is_served.has_value(); }));
    return is_served.value_or(false);
  }
  // Puts the clock forward, in steps that let no call time out.
  bool hurry_until(const std::function<bool()>& condition) {
    for (int step = 0; step < 2000 && !condition(); ++step) {
      run_for(std::chrono::milliseconds(2));
      pass(std::chrono::milliseconds(200));
    }
    return condition();
  }
  bool has_learned(const std::vector<size_t>& indexes) {
    return hurry_until([&] {
      return std::ranges::equal(calls->servers().learned(), indexes, [&](size_t learned, size_t index) {
        return calls->servers().at(learned).port == servers.at(index).number;
      });
    });
  }

  std::array<NotingServer, 4> servers;
  std::optional<UnaryCaller> calls;
};

TEST_F(AddressLearnerTest, ALearnedAddressIsALastResortAndIsCheckedFirst) {
  list({0, 1, 2}, {3});
  servers[1].is_silent = true;
  ASSERT_TRUE(read());
  ASSERT_TRUE(has_learned({1, 2}));
  ASSERT_TRUE(read());
  EXPECT_EQ(servers[2].calls, Lines());

  stop_listening(servers[0].port);
  ASSERT_TRUE(read());
  EXPECT_EQ(servers[2].calls.front(), "Identify  c-1");
  EXPECT_EQ(servers[2].count("Read t c-1"), 1);
  EXPECT_EQ(servers[1].count("Read"), 0) << "a silent address delays no call";
  EXPECT_EQ(servers[3].calls, Lines());
}

TEST_F(AddressLearnerTest, AClientThatLeavesALearnedAddressBeginsWithTheGivenOnes) {
  list({1, 2});
  ASSERT_TRUE(read());
  ASSERT_TRUE(has_learned({1, 2}));
  servers[0].is_silent = true;
  EXPECT_FALSE(read(std::chrono::milliseconds(50)));
  ASSERT_TRUE(run_until([&] { return calls->servers().round_size() == 3; }));
  ASSERT_TRUE(read());
  const size_t used = servers[1].count("Read") == 1 ? 1 : 2;
  ASSERT_EQ(servers.at(used).count("Read"), 1);

  servers[0].is_silent = false;
  stop_listening(servers.at(used).port);
  ASSERT_TRUE(read());
  EXPECT_EQ(servers.at(3 - used).count("Read"), 0);
}

TEST_F(AddressLearnerTest, AnAddressThatHasGoneToAnotherGenerationGetsNothing) {
  list({1});
  ASSERT_TRUE(read());
  ASSERT_TRUE(has_learned({1}));
  stop_listening(servers[0].port);
  ASSERT_TRUE(read());

  stop_listening(servers[1].port);
  servers[1].generation = "2";
  servers[1].calls.clear();
  listen(servers[1]);
  while (servers[1].calls.empty()) ASSERT_FALSE(read(std::chrono::milliseconds(500)));
  EXPECT_EQ(servers[1].calls, Lines(servers[1].calls.size(), "Identify  c-1"));
}

TEST_F(AddressLearnerTest, AnIdleClientFollowsOneReplacementAfterAnother) {
  list({0, 1});
  ASSERT_TRUE(read());
  ASSERT_TRUE(has_learned({1}));
  stop_listening(servers[0].port);
  list({2});
  ASSERT_TRUE(has_learned({2}));
  stop_listening(servers[1].port);
  list({3});
  ASSERT_TRUE(has_learned({3}));
  stop_listening(servers[2].port);
  EXPECT_TRUE(read());
}

TEST_F(AddressLearnerTest, AnExpiredTokenIsReplacedButAWrongPasswordIsNotRepeated) {
  list({1});
  ASSERT_TRUE(read());
  ASSERT_TRUE(has_learned({1}));
  servers[0].token = "next";
  list({2});
  ASSERT_TRUE(has_learned({2}));

  servers[0].token = "";
  ASSERT_TRUE(hurry_until([&] { return calls->was_password_refused(); }));
  const auto logins = servers[0].count("Authenticate");
  const auto lists = servers[0].count("MemberList");
  // A session goes on without a login.
  calls->on_success(0);
  pass(std::chrono::minutes(5));
  run_for(std::chrono::milliseconds(100));
  EXPECT_EQ(servers[0].count("MemberList"), lists);
  pass(std::chrono::minutes(5));
  ASSERT_TRUE(run_until([&] { return servers[0].count("MemberList") > lists; }));
  run_for(std::chrono::milliseconds(100));
  EXPECT_EQ(servers[0].count("Authenticate"), logins);
}

}  // namespace
}  // namespace conclave::client
