#include "net/http/http1.h"

#include <algorithm>
#include <charconv>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "base/ascii.h"

namespace conclave::net {
namespace {

// The limit for a chunk's size line, including extensions.
constexpr size_t kChunkLineBytesMax = 256;

bool is_token(char c) {
  if ((c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')) return true;
  return std::string_view("!#$%&'*+-.^_`|~").find(c) != std::string_view::npos;
}

bool is_token(std::string_view text) {
  return !text.empty() && std::all_of(text.begin(), text.end(), [](char c) { return is_token(c); });
}

bool is_field_value(std::string_view text) {
  return std::all_of(text.begin(), text.end(), [](char c) {
    const auto byte = static_cast<unsigned char>(c);
    return byte == '\t' || (byte >= 0x20 && byte != 0x7f);
  });
}

// Other blanks make a field invalid, and so must stay.
constexpr std::string_view kFieldBlanks = " \t";

struct ParsedHeaders {
  std::optional<std::string_view> host;
  bool chunked = false;
  bool close = false;
  bool keep_alive = false;
  bool expects_continue = false;
  std::optional<size_t> content_length;
};

// Handles a target of the form "http://HOST/path", whose host overrides the Host header (RFC 9112, 3.2.2).
bool parse_target_authority(std::string_view& target, std::string& authority) {
  const size_t scheme = target.find("://");
  if (scheme == std::string_view::npos) return false;
  const std::string_view name = target.substr(0, scheme);
  if (!equals_ignoring_case(name, "http") && !equals_ignoring_case(name, "https")) return false;
  target.remove_prefix(scheme + 3);
  authority = target.substr(0, target.find_first_of("/?"));
  target.remove_prefix(authority.size());
  return !authority.empty() && authority.find('@') == std::string::npos;
}

bool parse_request_line(std::string_view line, Http1Request& out, bool& is_http_1_1) {
  const size_t first = line.find(' ');
  if (first == std::string_view::npos) return false;
  const size_t second = line.find(' ', first + 1);
  if (second == std::string_view::npos) return false;
  const std::string_view method = line.substr(0, first);
  std::string_view target = line.substr(first + 1, second - first - 1);
  const std::string_view version = line.substr(second + 1);
  if (!is_token(method) || method.size() > 32) return false;
  if (!std::all_of(target.begin(), target.end(), [](char c) { return c > 0x20 && c < 0x7f; })) return false;
  if (!target.starts_with('/') && !parse_target_authority(target, out.request.authority)) return false;
  if (version != "HTTP/1.1" && version != "HTTP/1.0") return false;
  is_http_1_1 = version == "HTTP/1.1";
  out.request.method = method;
  if (!target.starts_with('/')) out.request.target = '/';
  out.request.target += target;
  return true;
}

bool parse_length(std::string_view value, ParsedHeaders& fields) {
  // A duplicate Content-Length would allow request smuggling.
  if (fields.content_length || value.empty() || value.size() > 9) return false;
  size_t length = 0;
  for (const char c : value) {
    if (c < '0' || c > '9') return false;
    length = length * 10 + static_cast<size_t>(c - '0');
  }
  fields.content_length = length;
  return true;
}

bool parse_connection(std::string_view value, ParsedHeaders& fields) {
  while (!value.empty()) {
    const size_t comma = std::min(value.find(','), value.size());
    const std::string_view option = trimmed(value.substr(0, comma), kFieldBlanks);
    if (equals_ignoring_case(option, "close")) fields.close = true;
    if (equals_ignoring_case(option, "keep-alive")) fields.keep_alive = true;
    value.remove_prefix(std::min(comma + 1, value.size()));
  }
  return true;
}

bool parse_field(std::string_view line, ParsedHeaders& fields, HttpRequest& request) {
  const size_t colon = line.find(':');
  if (colon == std::string_view::npos) return false;
  const std::string_view name = line.substr(0, colon);
  const std::string_view value = trimmed(line.substr(colon + 1), kFieldBlanks);
  if (!is_token(name) || !is_field_value(value)) return false;
  request.fields.emplace_back(in_lower_case(name), value);
  if (equals_ignoring_case(name, "expect")) fields.expects_continue = equals_ignoring_case(value, "100-continue");
  if (equals_ignoring_case(name, "host")) {
    if (fields.host) return false;
    fields.host = value;
    return true;
  }
  if (equals_ignoring_case(name, "content-length")) return parse_length(value, fields);
  if (equals_ignoring_case(name, "transfer-encoding")) {
    // Only a single "chunked" encoding is accepted.
    return !std::exchange(fields.chunked, true) && equals_ignoring_case(value, "chunked");
  }
  if (equals_ignoring_case(name, "connection")) return parse_connection(value, fields);
  return true;
}

// Cuts a header value at the first line break, to prevent header injection.
std::string_view first_line_of(std::string_view text) {
  return text.substr(0, std::min(text.find_first_of("\r\n"), text.size()));
}

std::string retry_after(const HttpResponse& response) {
  const std::string value = format_retry_after(response);
  return value.empty() ? "" : fmt::format("Retry-After: {}\r\n", value);
}

std::string allow(const HttpResponse& response) {
  return response.allow.empty() ? "" : fmt::format("Allow: {}\r\n", first_line_of(response.allow));
}

std::string further_fields(const HttpResponse& response) {
  std::string lines;
  for (const auto& [name, value] : response.fields) lines += fmt::format("{}: {}\r\n", name, first_line_of(value));
  return lines;
}

}  // namespace

Http1ParseResult parse_http1(ByteView bytes, Http1Request& out) {
  out = {};
  const size_t searched = std::min(bytes.size(), kHttp1HeaderBytesMax);
  const size_t end = bytes.substr(0, searched).find("\r\n\r\n");
  // Reject a bad first byte immediately, so that a client of another protocol is not left waiting.
  const ByteView head = bytes.substr(0, end == ByteView::npos ? searched : end);
  if (!head.empty() && !is_token(head.front())) return Http1ParseResult::kBad;
  if (end == ByteView::npos)
    return searched == kHttp1HeaderBytesMax ? Http1ParseResult::kBad : Http1ParseResult::kNeedMoreInput;

  ParsedHeaders fields;
  bool is_http_1_1 = false;
  std::string_view rest = head;
  for (bool first = true; first || !rest.empty(); first = false) {
    const size_t line_end = std::min(rest.find("\r\n"), rest.size());
    const std::string_view line = rest.substr(0, line_end);
    rest.remove_prefix(std::min(line_end + 2, rest.size()));
    const bool good = first ? parse_request_line(line, out, is_http_1_1) : parse_field(line, fields, out.request);
    if (!good) return Http1ParseResult::kBad;
  }
  if (is_http_1_1 && !fields.host) return Http1ParseResult::kBad;
  // Chunked encoding with a Content-Length, or in HTTP/1.0, would allow request smuggling.
  if (fields.chunked && (fields.content_length || !is_http_1_1)) return Http1ParseResult::kBad;
  const size_t length = fields.content_length.value_or(0);
  if (length > kHttpBodyBytesMax) return Http1ParseResult::kTooLarge;
  if (out.request.authority.empty()) out.request.authority = fields.host.value_or("");
  const size_t begin = end + 4;
  out.is_http_1_1 = is_http_1_1;
  out.bytes = begin + length;
  out.expects_continue = is_http_1_1 && fields.expects_continue;
  out.keep_alive = !fields.close && (is_http_1_1 || fields.keep_alive);
  if (fields.chunked) return Http1ParseResult::kChunkedBodyFollows;
  if (bytes.size() - begin < length) return Http1ParseResult::kNeedMoreInput;
  out.request.body = bytes.substr(begin, length);
  return Http1ParseResult::kRequest;
}

Http1ParseResult ChunkedBody::take(std::string& input, std::string& body) {
  size_t used = 0;
  Http1ParseResult next = Http1ParseResult::kNeedMoreInput;
  while (next == Http1ParseResult::kNeedMoreInput) {
    const std::string_view rest = std::string_view(input).substr(used);
    if (part_ == Part::kData) {
      const size_t taken = std::min(remaining_bytes_, rest.size());
      body.append(rest.substr(0, taken));
      used += taken;
      remaining_bytes_ -= taken;
      if (remaining_bytes_ > 0) break;
      part_ = Part::kDataEnd;
      continue;
    }
    const size_t longest = part_ == Part::kSize      ? kChunkLineBytesMax
                           : part_ == Part::kDataEnd ? 0
                                                     : kHttp1HeaderBytesMax - trailer_bytes_;
    const size_t end = rest.substr(0, longest + 2).find("\r\n");
    if (end == std::string_view::npos) {
      if (rest.size() >= longest + 2 || (longest == 0 && !rest.empty() && rest.front() != '\r'))
        next = Http1ParseResult::kBad;
      break;
    }
    used += end + 2;
    next = parse_line(rest.substr(0, end), body.size());
  }
  input.erase(0, used);
  return next;
}

// Returns kNeedMoreInput if the line is valid and the body continues.
Http1ParseResult ChunkedBody::parse_line(std::string_view line, size_t body_bytes) {
  if (part_ == Part::kDataEnd) {
    part_ = Part::kSize;
    return Http1ParseResult::kNeedMoreInput;
  }
  if (part_ == Part::kTrailers) {
    if (line.empty()) return Http1ParseResult::kRequest;
    trailer_bytes_ += line.size() + 2;
    const size_t colon = std::min(line.find(':'), line.size());
    const bool is_field = colon < line.size() && is_token(line.substr(0, colon)) && is_field_value(line.substr(colon));
    return is_field && trailer_bytes_ < kHttp1HeaderBytesMax ? Http1ParseResult::kNeedMoreInput
                                                             : Http1ParseResult::kBad;
  }
  const std::string_view digits = line.substr(0, line.find(';'));
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), remaining_bytes_, 16);
  if (digits.empty() || error != std::errc() || end != digits.data() + digits.size() || !is_field_value(line)) {
    return Http1ParseResult::kBad;
  }
  if (remaining_bytes_ > kHttpBodyBytesMax || body_bytes + remaining_bytes_ > kHttpBodyBytesMax)
    return Http1ParseResult::kTooLarge;
  part_ = remaining_bytes_ == 0 ? Part::kTrailers : Part::kData;
  return Http1ParseResult::kNeedMoreInput;
}

std::string_view reason_phrase(int status) {
  switch (status) {
    case 200:
      return "OK";
    case 204:
      return "No Content";
    case 302:
      return "Found";
    case 400:
      return "Bad Request";
    case 401:
      return "Unauthorized";
    case 403:
      return "Forbidden";
    case 404:
      return "Not Found";
    case 405:
      return "Method Not Allowed";
    case 409:
      return "Conflict";
    case 413:
      return "Content Too Large";
    case 415:
      return "Unsupported Media Type";
    case 429:
      return "Too Many Requests";
    case 499:
      return "Client Closed Request";
    case 500:
      return "Internal Server Error";
    case 501:
      return "Not Implemented";
    case 503:
      return "Service Unavailable";
    case 504:
      return "Gateway Timeout";
    default:
      return "";
  }
}

void format_http1(const HttpResponse& response, bool keep_alive, bool head, std::string& out) {
  fmt::format_to(std::back_inserter(out),
                 "HTTP/1.1 {} {}\r\nContent-Type: {}\r\nContent-Length: {}\r\n{}{}{}Connection: {}\r\n\r\n",
                 response.status, reason_phrase(response.status), first_line_of(response.content_type),
                 response.body.size(), retry_after(response), allow(response), further_fields(response),
                 keep_alive ? "keep-alive" : "close");
  if (!head) out.append(response.body);
}

void format_http1_head(const HttpResponse& response, bool keep_alive, bool chunked, std::string& out) {
  fmt::format_to(std::back_inserter(out), "HTTP/1.1 {} {}\r\nContent-Type: {}\r\n{}{}Connection: {}\r\n\r\n",
                 response.status, reason_phrase(response.status), first_line_of(response.content_type),
                 further_fields(response), chunked ? "Transfer-Encoding: chunked\r\n" : "",
                 keep_alive ? "keep-alive" : "close");
}

void format_http1_chunk(std::string_view piece, std::string& out) {
  if (piece.empty()) return;  // An empty chunk would end the body.
  fmt::format_to(std::back_inserter(out), "{:x}\r\n", piece.size());
  // Otherwise the line's end would double the capacity.
  out.reserve(out.size() + piece.size() + 2);
  out.append(piece).append("\r\n");
}

}  // namespace conclave::net
