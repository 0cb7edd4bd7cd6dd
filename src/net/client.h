// Channel is a gRPC client for one server, with or without TLS. It connects on first use, and reconnects at the next
// call after a failure. Calls on a broken connection fail with UNAVAILABLE. It runs on the loop's thread, and sends
// each turn's output at the end of that turn.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/time.h"
#include "net/grpc/grpc.h"
#include "net/loop/loop.h"
#include "net/tls/tls.h"

namespace conclave::net {

inline constexpr size_t kCallsMax = 100'000;
// If calls are pending and the server is silent for this long, the channel pings it, and disconnects after the same
// time again. This detects connections that a proxy or NAT has dropped.
inline constexpr Duration kChannelPingInterval = std::chrono::seconds(10);
inline constexpr std::string_view kChannelProtocol = "h2";
inline constexpr size_t kResponseBytesMax = size_t{512} << 20;

// The callbacks of a streaming call. They are never invoked from within a ClientCall function.
struct ClientCallEvents {
  std::function<void(ByteView message)> on_message;
  std::function<void(const GrpcStatus& status)> on_finished;  // called once, as the last event
  Duration heartbeat{};  // Unless this is zero, a watch is asked for an empty message this often.
};

class ClientCall {
 public:
  virtual ~ClientCall() = default;  // cancels the call if it has not finished; no event comes afterwards
  virtual void send(std::string_view message) = 0;
  virtual void half_close() = 0;
  // Returns the number of bytes waiting to be sent. A caller that sends a lot should pause at a limit of its own.
  [[nodiscard]] virtual size_t queued_bytes() const = 0;
};

class Channel {
 public:
  // `tls` is null for plaintext. Otherwise it must have TlsRole::kClient and offer kChannelProtocol, and the server's
  // certificate must be valid for `host`.
  [[nodiscard]] static std::unique_ptr<Channel> make(Loop& loop, std::string host, uint16_t port,
                                                     std::shared_ptr<const TlsContext> tls = nullptr);
  virtual ~Channel() = default;  // drops pending calls without invoking their callbacks

  // Makes a unary call and invokes `done` once. The response view is valid only during `done`. A zero timeout means no
  // limit.
  virtual void call(std::string_view path, std::string_view request, Duration timeout,
                    std::move_only_function<void(const GrpcStatus&, ByteView response)> done) = 0;
  // Fetches a page such as /metrics with a plain GET, without the metadata and the cluster header. `done` is invoked as
  // for call(), and any HTTP status but 200 is an error.
  virtual void get(std::string_view path, Duration timeout,
                   std::move_only_function<void(const GrpcStatus&, ByteView body)> done) = 0;
  // Starts a streaming call.
  [[nodiscard]] virtual std::unique_ptr<ClientCall> open(std::string_view path, ClientCallEvents events) = 0;
  // Sets a metadata header for all later calls. Only one such header is kept, and an empty value removes it.
  virtual void set_metadata(std::string name, std::string value) = 0;
  // Sets the header kClusterHeader for all later calls. An empty value removes it.
  virtual void set_cluster(std::string name) = 0;
  [[nodiscard]] virtual bool is_connected() const = 0;
  // Returns when a piece of a still incomplete message last arrived. All answers wait behind a large one, so this tells
  // a slow link from a silent server.
  [[nodiscard]] virtual Instant advanced_at() const = 0;
};

}  // namespace conclave::net
