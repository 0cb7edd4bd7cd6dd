// BufferQuota counts the bytes that one HTTP/2 connection buffers, and checks them against the limits of the connection
// and of the whole server.
#pragma once

#include <cstddef>

#include "net/protocol.h"

namespace conclave::net {

class BufferQuota {
 public:
  explicit BufferQuota(BufferedBytes& server_total) : server_total_(server_total) {}

  [[nodiscard]] size_t queued_bytes() const { return queued_bytes_; }
  void add_queued(size_t bytes) {
    queued_bytes_ += bytes;
    server_total_.responses += bytes;
  }
  void drop_queued(size_t bytes) {
    queued_bytes_ -= bytes;
    server_total_.responses -= bytes;
  }
  // Returns whether few enough response bytes are unread that calls may produce more.
  [[nodiscard]] bool has_room() const {
    return queued_bytes_ <= (server_total_.responses > kCrowdedServerBytes ? kCrowdedQueuedBytesMax : kQueuedBytesMax);
  }
  // These return whether so many response bytes are unread that new requests must be refused.
  [[nodiscard]] bool is_server_full() const { return server_total_.responses > kServerResponseBytesMax; }
  [[nodiscard]] bool is_full() const { return queued_bytes_ > kQueuedBytesMax || is_server_full(); }
  // Records the new size of an incomplete request. Returns false if it grew and a limit is now exceeded.
  [[nodiscard]] bool resize_request(size_t before, size_t after) {
    partial_request_bytes_ += after - before;
    server_total_.requests += after - before;
    return after <= before ||
           (partial_request_bytes_ <= kPartialRequestBytesMax && server_total_.requests <= kServerRequestBytesMax);
  }

 private:
  // This limit is for clients that keep their HTTP/2 windows closed, whose window updates must still be read. If the
  // socket itself is slow, the server stops reading much earlier.
  static constexpr size_t kQueuedBytesMax = size_t{64} << 20;
  // Once all connections together hold this much, each gets less, so that a few cannot use up the server's limit.
  static constexpr size_t kCrowdedServerBytes = size_t{128} << 20;
  static constexpr size_t kCrowdedQueuedBytesMax = size_t{4} << 20;
  // Flow control does not limit incomplete requests, because a message must be complete before it is handled.
  static constexpr size_t kPartialRequestBytesMax = size_t{64} << 20;

  BufferedBytes& server_total_;
  size_t queued_bytes_ = 0;
  size_t partial_request_bytes_ = 0;
};

}  // namespace conclave::net
