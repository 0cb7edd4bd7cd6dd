#include "server/plan.h"

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

TEST(PlanTest, WhereAServerListensAndWhereOthersReachItAreTwoThings) {
  ServerOptions options{.name = "n1", .join = "n1=192.0.2.7:2380,n2=n2.example:2380", .insecure_plaintext = true};
  StartupPlan plan = make_startup_plan(options).value();
  EXPECT_EQ(plan.peer_listen.text(), "192.0.2.7:2380");
  options.peer_listen = Address{.host = "0.0.0.0", .port = 12380};
  plan = make_startup_plan(options).value();
  EXPECT_EQ(plan.peer_listen.text(), "0.0.0.0:12380");
  EXPECT_EQ(plan.self.address().text(), "192.0.2.7:2380");
  EXPECT_EQ(plan.servers.size(), 2U);
  EXPECT_FALSE(plan.is_guessed);
}

TEST(PlanTest, ASingleServerDefaultsToLoopback) {
  ServerOptions options{.name = "n1"};
  EXPECT_EQ(make_startup_plan(options)->peer_listen.text(), "127.0.0.1:2380");
  EXPECT_EQ(make_startup_plan(options)->self.address().text(), "127.0.0.1:2380");
  options.insecure_plaintext = true;
  options.peer_listen = Address{.host = "::", .port = 1};
  const StartupPlan plan = make_startup_plan(options).value();
  EXPECT_TRUE(plan.is_guessed);
  EXPECT_NE(plan.self.host, "::") << "nobody could dial that";
}

TEST(PlanTest, InvalidOptionsAreExplained) {
  const auto why = [](const ServerOptions& options) {
    const auto plan = make_startup_plan(options);
    EXPECT_FALSE(plan);
    return plan ? std::string() : plan.error().message;
  };
  EXPECT_EQ(why({.name = "n3", .join = "n1=h:1,n2=h:2"}), "--join does not name this server, 'n3'");
  EXPECT_EQ(why({.name = "n1", .join = " , "}), "' , ' names no server");
  EXPECT_EQ(why({.name = "a b"}), "'a b' cannot be a server's name: it must be one word without a comma or '='");
  EXPECT_NE(why({.name = "n1", .peer_listen = Address{.host = "0.0.0.0", .port = 1}, .join = "n1=127.0.0.1:1"})
                .find("--insecure-plaintext"),
            std::string::npos);
}

TEST(PlanTest, OnlyAFlagOpensAClientPortBeyondLoopback) {
  ServerOptions options{.name = "n1"};
  const auto anonymous = [&options] { return make_startup_plan(options).value().anonymous_clients; };
  EXPECT_EQ(anonymous(), AnonymousClients::kLocal);
  options.client_listen.host = "0.0.0.0";
  options.allow_anonymous = true;
  EXPECT_FALSE(make_startup_plan(options)) << "it does not allow plaintext";
  options.allow_anonymous = false;
  options.insecure_plaintext = true;
  EXPECT_EQ(anonymous(), AnonymousClients::kAllowed);
  options.client_tls = {.certificate = "server.pem", .key = "server.key"};
  EXPECT_EQ(anonymous(), AnonymousClients::kRefused) << "plaintext may be meant for the peer port";
  options.allow_anonymous = true;
  EXPECT_EQ(anonymous(), AnonymousClients::kAllowed);
  options.client_tls.ca = "ca.pem";
  EXPECT_EQ(anonymous(), AnonymousClients::kNeedCertificate) << "a forgotten --allow-anonymous opens nothing";
  options.client_listen.host = "127.0.0.1";
  EXPECT_EQ(anonymous(), AnonymousClients::kNeedCertificate) << "a proxy on the same machine opens nothing";
}

TEST(PlanTest, AddressesToListenAt) {
  EXPECT_EQ(parse_address("2379")->text(), "127.0.0.1:2379");
  EXPECT_EQ(parse_address(":0")->text(), "127.0.0.1:0");
  EXPECT_EQ(parse_address("[::]:2379")->text(), "[::]:2379");
  EXPECT_EQ(parse_address(" localhost:1 ")->text(), "localhost:1");
  for (const char* bad : {"", "host", "h:x", "h:65536", "[::1]", "0.0.0.0", "a/b:1", "http://h:1"}) {
    EXPECT_EQ(parse_address(bad).error().code, ErrorCode::kInvalidArgument) << bad;
  }
}

}  // namespace
}  // namespace conclave::server
