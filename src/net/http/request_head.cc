#include "net/http/request_head.h"

#include <cstring>

#include "net/http/origin_guard.h"

namespace conclave::net {
namespace {

// Room for the fields of common gRPC clients and a token, so that a call allocates once.
constexpr size_t kInitialCapacity = 512;

struct FieldSizes {
  uint16_t name;
  uint16_t value;
};

bool is_grpc_type(std::string_view content_type) {
  constexpr std::string_view kType = "application/grpc";
  if (!content_type.starts_with(kType)) return false;
  return content_type.size() == kType.size() || content_type[kType.size()] == '+' || content_type[kType.size()] == ';';
}

}  // namespace

template <typename Visitor>
void RequestHead::for_each_field(Visitor visit) const {
  std::string_view rest = fields_;
  while (!rest.empty()) {
    FieldSizes sizes;
    std::memcpy(&sizes, rest.data(), sizeof(sizes));
    rest.remove_prefix(sizeof(sizes));
    if (visit(rest.substr(0, sizes.name), rest.substr(sizes.name, sizes.value))) return;
    rest.remove_prefix(size_t{sizes.name} + sizes.value);
  }
}

bool RequestHead::take(std::string_view name, std::string_view value) {
  if (!validator_.take(name, value)) return false;
  header_list_bytes_ += name.size() + value.size() + 32;
  if (name == "content-type") is_grpc_ = is_grpc_type(value);
  if (name == ":method") is_post_ = value == "POST";
  is_from_browser_ = is_from_browser_ || OriginGuard::is_from_browser(name);
  is_forwarded_ = is_forwarded_ || is_forwarding_header(name);
  if (is_too_large()) return true;
  if (fields_.empty()) fields_.reserve(kInitialCapacity);
  const FieldSizes sizes{.name = static_cast<uint16_t>(name.size()), .value = static_cast<uint16_t>(value.size())};
  fields_.append(reinterpret_cast<const char*>(&sizes), sizeof(sizes));
  fields_.append(name);
  if (name == ":path") {
    path_offset_ = fields_.size();
    path_size_ = value.size();
  }
  fields_.append(value);
  return true;
}

std::string_view RequestHead::header(std::string_view name) const {
  std::string_view found;
  for_each_field([&](std::string_view field, std::string_view value) {
    if (field != name) return false;
    found = value;
    return true;
  });
  return found;
}

HttpRequest RequestHead::to_http_request() const {
  HttpRequest request;
  for_each_field([&request](std::string_view name, std::string_view value) {
    if (!name.starts_with(':')) request.fields.emplace_back(name, value);
    return false;
  });
  request.method = header(":method");
  request.target = path();
  request.authority = header(":authority");
  if (request.authority.empty()) request.authority = header("host");
  return request;
}

}  // namespace conclave::net
