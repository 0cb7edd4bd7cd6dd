// RequestFields validates the headers and trailers of one HTTP/2 request (RFC 9113, 8.2 and 8.3). nghttp2's own
// validation rejects the :authority "http://HOST:PORT", which etcd's Go client sends and gRPC servers accept.
// content-length is not checked, because gRPC messages carry their own lengths.
#pragma once

#include <cstdint>
#include <string_view>

namespace conclave::net {

class RequestFields {
 public:
  // Returns false if the field makes the request malformed.
  [[nodiscard]] bool take(std::string_view name, std::string_view value);
  // Returns whether all required headers were present. Later fields are treated as trailers.
  [[nodiscard]] bool end_of_headers();

 private:
  [[nodiscard]] bool check_pseudo_header(std::string_view name, std::string_view value);

  uint8_t seen_pseudo_headers_ = 0;   // one bit for each pseudo-header seen
  bool seen_regular_header_ = false;  // A regular header was seen, so no pseudo-header may follow.
};

}  // namespace conclave::net
