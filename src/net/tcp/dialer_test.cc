// Tests listening on and connecting to hosts with several addresses.
#include <gtest/gtest.h>

#include <optional>

#include "net/tcp/tcp.h"
#include "net/testing/loop_test_base.h"

namespace conclave::net {
namespace {

struct Caller final : TcpEvents {
  void on_connected() override { is_connected = true; }
  void on_bytes(ByteView) override {}
  void on_writable() override {}
  void on_closed(CloseReason how) override { end = how; }
  bool is_connected = false;
  std::optional<CloseReason> end;
};

class DialTest : public LoopTest {
 protected:
  std::unique_ptr<TcpListener> listen(const std::string& address, uint16_t port = 0) {
    auto listener = TcpListener::listen(loop, address, port, [](std::unique_ptr<TcpSocket>) {});
    EXPECT_TRUE(listener) << listener.error().message;
    return listener ? std::move(*listener) : nullptr;
  }
  // Returns the error, or nullopt if the connection succeeded.
  std::optional<CloseReason> call(const std::string& host, uint16_t port) {
    Caller caller;
    const auto socket = TcpSocket::connect(loop, caller, host, port);
    EXPECT_TRUE(run_until([&] { return caller.is_connected || caller.end; }));
    return caller.end;
  }
};

// The order of localhost's addresses depends on the machine.
TEST_F(DialTest, EveryAddressOfANameIsTried) {
  const auto listener = listen("127.0.0.1");
  EXPECT_EQ(call("localhost", listener->port()), std::nullopt);
}

TEST_F(DialTest, AListenerTakesEveryAddressOfItsName) {
  const auto listener = listen("localhost");
  EXPECT_EQ(call("127.0.0.1", listener->port()), std::nullopt);
}

TEST_F(DialTest, DialsOfOneNameShareALookupThatOutlivesACancelledOne) {
  const auto listener = listen("127.0.0.1");
  Caller cancelled;
  Caller second;
  auto first_socket = TcpSocket::connect(loop, cancelled, "localhost", listener->port());
  const auto second_socket = TcpSocket::connect(loop, second, "localhost", listener->port());
  first_socket.reset();
  EXPECT_TRUE(run_until([&] { return second.is_connected; }));
  EXPECT_FALSE(cancelled.is_connected || cancelled.end);
}

TEST_F(DialTest, ConnectErrorsAreReported) {
  EXPECT_EQ(call("no..name", 1), CloseReason::kNameNotFound);
  EXPECT_EQ(call("127.0.0.1", 1), CloseReason::kRefused);
  EXPECT_EQ(call("localhost", 1), CloseReason::kRefused);
}

TEST_F(DialTest, AHeldPortIsTakenAndSilent) {
  const uint16_t port = test_port();
  {
    const auto listener = listen("127.0.0.1", port);
    const auto refused = PortReservation::take(loop, "127.0.0.1", port);
    ASSERT_FALSE(refused);
    EXPECT_EQ(refused.error().message,
              "cannot listen on 127.0.0.1:" + std::to_string(port) + ": Address already in use");
  }
  const auto held = PortReservation::take(loop, "127.0.0.1", port);
  ASSERT_TRUE(held) << held.error().message;
  EXPECT_TRUE((*held)->is_loopback());
  EXPECT_EQ(call("127.0.0.1", port), CloseReason::kRefused);
  const auto listener = listen("127.0.0.1", port);
  ASSERT_NE(listener, nullptr);
  EXPECT_EQ(call("127.0.0.1", port), std::nullopt);
  EXPECT_FALSE((*PortReservation::take(loop, "0.0.0.0", 0))->is_loopback());
}

}  // namespace
}  // namespace conclave::net
