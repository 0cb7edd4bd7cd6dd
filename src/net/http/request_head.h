// RequestHead stores the headers of one HTTP/2 request in a single buffer, and classifies the request.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "net/http/request_fields.h"
#include "net/server.h"

namespace conclave::net {

inline constexpr size_t kHeaderListBytesMax = size_t{16} << 10;

class RequestHead {
 public:
  // Returns false if the field makes the request malformed.
  [[nodiscard]] bool take(std::string_view name, std::string_view value);
  [[nodiscard]] bool end_of_headers() { return validator_.end_of_headers(); }

  [[nodiscard]] std::string_view path() const { return std::string_view(fields_).substr(path_offset_, path_size_); }
  // Returns an empty string if the header is missing.
  [[nodiscard]] std::string_view header(std::string_view name) const;
  // Returns the header list size as defined by RFC 9113. Headers beyond kHeaderListBytesMax are counted but not stored.
  [[nodiscard]] size_t bytes() const { return header_list_bytes_; }
  [[nodiscard]] bool is_too_large() const { return header_list_bytes_ > kHeaderListBytesMax; }
  [[nodiscard]] bool is_grpc() const { return is_grpc_ && is_post_; }
  // Returns whether a browser sent the request (origin_guard.h).
  [[nodiscard]] bool is_from_browser() const { return is_from_browser_; }
  [[nodiscard]] bool is_forwarded() const { return is_forwarded_; }
  [[nodiscard]] HttpRequest to_http_request() const;

 private:
  // Calls `visit(name, value)` until it returns true.
  template <typename Visitor>
  void for_each_field(Visitor visit) const;

  std::string fields_;  // for each header: the two sizes, the name and the value
  size_t path_offset_ = 0;
  size_t path_size_ = 0;
  size_t header_list_bytes_ = 0;
  RequestFields validator_;
  bool is_post_ = false;
  bool is_grpc_ = false;
  bool is_from_browser_ = false;
  bool is_forwarded_ = false;
};

}  // namespace conclave::net
