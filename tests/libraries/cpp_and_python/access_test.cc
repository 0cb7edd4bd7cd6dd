// The client library on a real server with access control.
#include <future>

#include <gtest/gtest.h>

#include "client/session/unary.h"
#include "conclave/client.h"
#include "conclave/v1/auth.pb.h"
#include "etcd/rpc.pb.h"
#include "tests/libraries/cpp_and_python/real_server.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

template <class T>
std::string refusal_of(const std::expected<T, Error>& result) {
  if (result) return "allowed";
  return result.error().kind == ErrorKind::kRejected ? result.error().reason : result.error().message;
}

class AccessOnAServerTest : public testing::Test {
 protected:
  void SetUp() override {
    auto endpoints = net::parse_endpoints(server_.endpoint()).value();
    endpoints.front().credentials = std::make_shared<const net::Credentials>(net::Credentials{"root", "secret"});
    root_ = Io::start(endpoints, 30s);
    etcdserverpb::AuthUserAddRequest add;
    add.set_name("app");
    add.set_password("secret");
    administer("/etcdserverpb.Auth/UserAdd", add);
    etcdserverpb::AuthUserGrantRoleRequest grant;
    grant.set_user("app");
    grant.set_role("root");
    administer("/etcdserverpb.Auth/UserGrantRole", grant);
  }
  void TearDown() override { root_->close(); }

  void administer(std::string_view path, const google::protobuf::MessageLite& request) {
    // Any answer can be read as a message without fields.
    const rpc::Method<google::protobuf::MessageLite, v1::AuthInitialised> method{path};
    EXPECT_EQ(refusal_of(call_unary(*root_, method, request, UnaryCaller::RetryPolicy::kNonIdempotent)), "allowed");
  }
  void enable() {
    v1::InitAuth request;
    request.set_password("secret");
    administer("/conclave.v1.Auth/Init", request);
  }
  void sign_out() {
    v1::SignOutUser request;
    request.set_name("app");
    administer("/conclave.v1.Auth/SignOut", request);
  }
  Client open(const std::string& user, const std::string& password) {
    return Client::open({.endpoints = server_.endpoint(), .request_timeout = 30s, .user = user, .password = password})
        .value();
  }

 private:
  RealServer server_;
  std::shared_ptr<Io> root_;
};

TEST_F(AccessOnAServerTest, AClientGoesOnWhenAccessControlIsEnabled) {
  Client client = open("app", "secret");
  Session session = client.open_session({.ttl = 60s}).value();
  const Hold hold = session.lock("before").value();
  enable();
  EXPECT_EQ(refusal_of(session.lock("after", {.while_holding = true})), "allowed");
  EXPECT_EQ(client.owns("before", hold.token()), true);
}

TEST_F(AccessOnAServerTest, CallsSessionsAndWatchesLogInAgain) {
  enable();
  Client client = open("app", "secret");
  EXPECT_EQ(refusal_of(client.kv().put("k", "1")), "allowed");
  sign_out();
  EXPECT_EQ(refusal_of(client.kv().put("k", "2")), "allowed");
  sign_out();
  Session session = client.open_session({.ttl = 60s}).value();
  const Membership member = session.join("g", "m", "").value();
  sign_out();
  EXPECT_EQ(refusal_of(client.wait_members("g", 1, {.timeout = 30s})), "allowed");
  EXPECT_EQ(refusal_of(session.lock("l")), "allowed");
}

TEST_F(AccessOnAServerTest, AMissingOrWrongPasswordIsFinal) {
  enable();
  EXPECT_EQ(refusal_of(Client::open({.user = "app"})), "INVALID_OPTIONS");
  EXPECT_EQ(refusal_of(open("", "").kv().get("k")), "UNAUTHENTICATED");
  EXPECT_EQ(refusal_of(open("app", "wrong").kv().put("k", "v")), "UNAUTHENTICATED");
  EXPECT_EQ(refusal_of(open("root", "wrong").open_session()), "UNAUTHENTICATED");
}

TEST_F(AccessOnAServerTest, ObserversAndCandidatesLearnOfARevokedRole) {
  enable();
  std::promise<void> seen;
  std::promise<std::string> refused;
  auto first_sight = seen.get_future();
  auto reason = refused.get_future();
  Client client = open("app", "secret");
  Session session = client.open_session({.ttl = 60s}).value();
  const Observation observation =
      session.observe("e", [&](const Leader&) { seen.set_value(); },
                      {.on_error = [&](const Error& error) { refused.set_value(error.reason); }});
  ASSERT_EQ(first_sight.wait_for(30s), std::future_status::ready);
  etcdserverpb::AuthUserRevokeRoleRequest revoke;
  revoke.set_name("app");
  revoke.set_role("root");
  administer("/etcdserverpb.Auth/UserRevokeRole", revoke);
  // The server checks an observer again when it has something to send.
  ASSERT_TRUE(open("root", "secret").elect("e", "v", {}, [](Term&) { return Next::kEnd; }));
  ASSERT_EQ(reason.wait_for(30s), std::future_status::ready);
  EXPECT_EQ(reason.get(), "PERMISSION_DENIED");
  EXPECT_EQ(refusal_of(client.elect("e", "v", {}, [](Term&) { return Next::kEnd; })), "PERMISSION_DENIED");
  EXPECT_EQ(session.state(), State::kSafe);
}

TEST_F(AccessOnAServerTest, AWatchOfKeysNeedsALoginAndEndsWithItsPermission) {
  enable();
  const auto ignore = [](const KeyChange&) {};
  EXPECT_EQ(refusal_of(open("", "").kv().watch("k", ignore)), "UNAUTHENTICATED");
  std::promise<std::string> refused;
  auto reason = refused.get_future();
  Client client = open("app", "secret");
  const KeyWatch watch =
      client.kv()
          .watch("k", ignore, {.on_error = [&](const Error& error) { refused.set_value(error.reason); }})
          .value();
  etcdserverpb::AuthUserRevokeRoleRequest revoke;
  revoke.set_name("app");
  revoke.set_role("root");
  administer("/etcdserverpb.Auth/UserRevokeRole", revoke);
  ASSERT_TRUE(open("root", "secret").kv().put("k", "v"));
  ASSERT_EQ(reason.wait_for(30s), std::future_status::ready);
  EXPECT_EQ(reason.get(), "PERMISSION_DENIED");
}

TEST_F(AccessOnAServerTest, ARefusedRouterSaysWhy) {
  enable();
  Client client = open("", "");
  const Router router = client.route("tenants");
  EXPECT_FALSE(router.wait_owner("acme", 30s));
  EXPECT_EQ(router.error().value_or(Error()).reason, "UNAUTHENTICATED");
}

}  // namespace
}  // namespace conclave::client
