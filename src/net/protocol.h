// The interface between a server connection and its protocol, HTTP/2 or HTTP/1.1. A protocol only consumes and produces
// bytes; the connection owns the socket.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/bytes.h"
#include "net/answer_budget.h"
#include "net/server.h"

namespace conclave::net {

class FrameAllocator;
class OriginGuard;
class UploadQueue;

// The connection, as its protocol sees it.
class ProtocolHost {
 public:
  virtual ~ProtocolHost() = default;
  // Requests a call of produce_output() at the end of this turn.
  virtual void request_flush() = 0;
  // Closes the connection at once. The protocol is destroyed later.
  virtual void close() {}
  // Returns the client's address; see TcpSocket::remote().
  [[nodiscard]] virtual std::string client() const { return {}; }
  [[nodiscard]] virtual ClientIdentity identity() const { return {}; }
};

// The incomplete requests and the answers of all connections of a server.
struct BufferedBytes {
  static constexpr size_t kRequestBytesMax = size_t{512} << 20;
  // A connection may always have this much, so that the stalled uploads of others cannot cost it a renewal.
  static constexpr size_t kSmallRequestBytesMax = size_t{16} << 10;

  [[nodiscard]] bool has_room_for_requests(size_t of_connection) const {
    return requests <= kRequestBytesMax || of_connection <= kSmallRequestBytesMax;
  }

  size_t requests = 0;
  AnswerBudget answers;
};

// A connection's activity. When the port is full, connections are evicted in this order.
enum class Activity : uint8_t {
  kNoRequestYet,  // has not sent a complete request yet, or is closing
  kIdle,          // has sent requests, but none is in flight
  kBusy,          // has a request in flight
};
inline constexpr size_t kActivityCount = 3;

class Protocol {
 public:
  virtual ~Protocol() = default;  // end() must have been called.
  virtual void on_bytes(ByteView bytes) = 0;
  // Appends pending output to `out`, stopping once it holds at least `bytes_max` bytes.
  virtual void produce_output(std::string& out, size_t bytes_max) = 0;
  // Returns whether the connection should close once the output of produce_output() is sent.
  [[nodiscard]] virtual bool is_finished() const = 0;
  // Returns the size of the output that produce_output() has not produced yet.
  [[nodiscard]] virtual size_t queued_bytes() const = 0;
  // Returns when the connection times out unless it makes progress, or kNever.
  [[nodiscard]] virtual Instant timeout_at() const = 0;
  // A stream counts as busy only from its first complete message, because merely opening one costs a client nothing.
  [[nodiscard]] virtual Activity activity() const = 0;
  // See AnswerShare::join().
  [[nodiscard]] virtual uint64_t team() const = 0;
  // Finishes the requests in flight and refuses new ones.
  virtual void drain() = 0;
  // Like drain(), but an idle connection may stay open until its client can be told not to use it again.
  virtual void drain_gently() { drain(); }
  // Refuses new requests and ends after the pending output. HTTP/2 also sends a GOAWAY frame.
  virtual void send_goaway() = 0;
  // Cancels all calls because the connection has closed. No other function may be called afterwards.
  virtual void end() = 0;
};

// The objects that all connections of a server share.
struct ProtocolContext {
  Loop& loop;
  Service& service;
  const OriginGuard& guard;
  BufferedBytes& buffered_bytes;
  UploadQueue& uploads;
};
[[nodiscard]] std::unique_ptr<Protocol> make_http2_protocol(ProtocolHost& host, const ProtocolContext& context,
                                                            const ServerOptions& options, FrameAllocator& memory);
[[nodiscard]] std::unique_ptr<Protocol> make_http1_protocol(ProtocolHost& host, const ProtocolContext& context);

}  // namespace conclave::net
