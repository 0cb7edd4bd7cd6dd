// Tests how the server identifies clients by their certificates and on the Unix socket.
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <optional>

#include <fmt/format.h>

#include "net/client.h"
#include "net/endpoint.h"
#include "net/server.h"
#include "net/tcp/unix_socket.h"
#include "net/testing/loop_test_base.h"
#include "net/testing/raw_peer.h"
#include "net/testing/test_certificates.h"

namespace conclave::net {
namespace {

namespace fs = std::filesystem;

// Ends each call with a description of its client.
class IdentityService final : public Service {
 public:
  std::unique_ptr<CallHandler> open(ServerCall& call) override {
    const ClientIdentity identity = call.identity();
    EXPECT_EQ(identity.is_local, call.client() == "local");
    call.finish({.code = 9,
                 .message = fmt::format("{}{}'{}'", identity.is_local ? "local " : "",
                                        identity.is_member ? "member " : "", identity.certificate_name)});
    return nullptr;
  }
  void on_http(const HttpRequest&, std::function<void(HttpResponse)> answer) override { answer({}); }
};

class ClientIdentityTest : public LoopTest {
 protected:
  ClientIdentityTest() {
    loop.add_turn_end_callback([this](Instant) {
      if (server) server->flush();
    });
  }

  [[nodiscard]] bool listen(const ServerOptions& options) {
    auto made = Server::listen(loop, service, options);
    if (made) server = std::move(*made);
    return made.has_value();
  }
  std::string ask(Channel& channel) {
    std::optional<std::string> answer;
    channel.call("/test/Who", "", {}, [&](const GrpcStatus& status, ByteView) { answer = status.message; });
    EXPECT_TRUE(run_until([&] { return answer.has_value(); }));
    return answer.value_or("");
  }
  std::string ask_with(const TlsFiles& files) {
    return ask(*Channel::make(loop, "127.0.0.1", server->port(), load_tls(TlsRole::kClient, files, {"h2"})));
  }
  std::string ask_locally() { return ask(*Channel::make(loop, "unix:" + path, 0)); }

  env::TemporaryDirectory directory;
  TestAuthority authority{directory, "ca"};
  TlsFiles server_files = authority.issue(CertificateUse::kServer, "n1", {"127.0.0.1"});
  std::string path = fs::path(authority.ca()).replace_filename("admin");
  IdentityService service;
  std::unique_ptr<Server> server;
};

TEST_F(ClientIdentityTest, APlainConnectionProvesNothing) {
  ASSERT_TRUE(listen({}));
  EXPECT_EQ(ask(*Channel::make(loop, "127.0.0.1", server->port())), "''");
}

TEST_F(ClientIdentityTest, ACertificateNamesAClientOrAMember) {
  ASSERT_TRUE(listen({.is_member_name = [](std::string_view name) { return name == "n2"; },
                      .tls = load_tls(TlsRole::kServer, server_files, server_protocols())}));
  EXPECT_EQ(ask_with(authority.issue(CertificateUse::kClient, "ann", {"laptop"})), "'ann'");
  EXPECT_EQ(ask_with(authority.issue(CertificateUse::kClient, "n2")), "'n2'");
  EXPECT_EQ(ask_with(authority.issue(CertificateUse::kPeer, "root")), "member 'root'");
  EXPECT_EQ(ask_with(authority.issue(CertificateUse::kClient, "root", {"other", "n2"})), "member 'root'");
}

TEST_F(ClientIdentityTest, ACertificateCountsOnlyIfTheServerHasACa) {
  server_files.ca.clear();
  ASSERT_TRUE(listen({.tls = load_tls(TlsRole::kServer, server_files, server_protocols())}));
  EXPECT_EQ(ask_with(authority.issue(CertificateUse::kClient, "root")), "''");
}

TEST_F(ClientIdentityTest, TheSocketIsPrivateAndEndsWithItsServer) {
  const mode_t mask = ::umask(0);
  const bool listens = listen({.socket_path = path});
  ::umask(mask);
  ASSERT_TRUE(listens);
  EXPECT_EQ(fs::status(path).permissions(), fs::perms::owner_read | fs::perms::owner_write);
  EXPECT_EQ(ask_locally(), "local ''");
  server.reset();
  EXPECT_FALSE(fs::exists(path));
  EXPECT_TRUE(ask_locally().contains("connection refused"));
}

TEST_F(ClientIdentityTest, OnlyAStaleSocketIsReplacedEvenAtALongPath) {
  path += std::string(200, 'd');
  fs::create_directory(path);
  path += "/admin";
  const Result<int> before = listen_unix(path);
  ASSERT_TRUE(before.has_value());
  EXPECT_FALSE(listen({.socket_path = path}));
  ::close(*before);
  ASSERT_TRUE(listen({.socket_path = path}));
  EXPECT_EQ(ask_locally(), "local ''");

  EXPECT_FALSE(listen({.socket_path = authority.ca()}));
  EXPECT_TRUE(fs::is_regular_file(authority.ca()));
}

TEST_F(ClientIdentityTest, DrainingClosesAllClientsThatNeverSpoke) {
  ASSERT_TRUE(listen({}));
  RawPeer first(loop, server->port());
  RawPeer second(loop, server->port());
  ASSERT_TRUE(run_until([&] { return server->connections() == 2; }));
  server->drain();
  EXPECT_TRUE(run_until([&] { return first.is_closed() && second.is_closed(); }));
}

TEST_F(ClientIdentityTest, AUnixEndpointNeverUsesTls) {
  const auto endpoints = load_endpoints("unix:data/admin,unix:///a:b/admin,unix:2379", {.ca = authority.ca()});
  ASSERT_TRUE(endpoints.has_value());
  EXPECT_EQ(endpoints->at(0).text(), "unix:data/admin");
  EXPECT_EQ(endpoints->at(0).port, 0);
  EXPECT_EQ(endpoints->at(0).tls, nullptr);
  EXPECT_EQ(endpoints->at(1).host, "unix:/a:b/admin");
  EXPECT_EQ(endpoints->at(2).host, "unix");
  EXPECT_FALSE(parse_endpoints("unix:").has_value());
}

}  // namespace
}  // namespace conclave::net
