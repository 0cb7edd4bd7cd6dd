// BufferQuota counts the incomplete requests of one HTTP/2 connection, and checks them against the limits of the
// connection and of the whole server.
#pragma once

#include <cstddef>

#include "net/protocol.h"

namespace conclave::net {

class BufferQuota {
 public:
  explicit BufferQuota(BufferedBytes& server_total) : server_total_(server_total) {}

  // Records the new size of an incomplete request. Returns false if it grew and a limit is now exceeded.
  [[nodiscard]] bool resize_request(size_t before, size_t after) {
    partial_request_bytes_ += after - before;
    server_total_.requests += after - before;
    return after <= before || (partial_request_bytes_ <= kPartialRequestBytesMax &&
                               server_total_.has_room_for_requests(partial_request_bytes_));
  }

 private:
  // Flow control does not limit incomplete requests, because a message must be complete before it is handled.
  static constexpr size_t kPartialRequestBytesMax = size_t{64} << 20;

  BufferedBytes& server_total_;
  size_t partial_request_bytes_ = 0;
};

}  // namespace conclave::net
