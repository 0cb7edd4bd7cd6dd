// A small, strict HTTP/1.1 request parser and response writer. Ambiguous requests are rejected, because a proxy might
// parse them differently: folded headers, bare line feeds and duplicate body lengths.
#pragma once

#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "net/http/http_exchange.h"
#include "net/server.h"

namespace conclave::net {

inline constexpr size_t kHttp1HeaderBytesMax = size_t{16} << 10;

enum class Http1ParseResult : uint8_t {
  kRequest,
  kChunkedBodyFollows,  // The headers are complete, and a chunked body follows (see ChunkedBody).
  kNeedMoreInput,       // More input is needed.
  kBad,                 // Respond with 400 and close.
  kTooLarge,            // The body is too large. Respond with 413 and close.
};

struct Http1Request {
  HttpRequest request;
  bool keep_alive = true;
  bool is_http_1_1 = false;
  bool expects_continue = false;  // The client waits for "100 Continue" before it sends the body.
  size_t bytes = 0;  // the input bytes consumed; after kNeedMoreInput, the total needed, or zero if unknown
};

// Parses the request at the start of `bytes`. After kNeedMoreInput, call it again with the longer input.
[[nodiscard]] Http1ParseResult parse_http1(ByteView bytes, Http1Request& out);

// Decodes a chunked body (RFC 9112, 7.1). Chunk extensions and trailers are ignored.
class ChunkedBody {
 public:
  // Consumes bytes from the front of `input` and appends the decoded data to `body`. Returns kRequest when the body is
  // complete.
  [[nodiscard]] Http1ParseResult take(std::string& input, std::string& body);

 private:
  enum class Part : uint8_t { kSize, kData, kDataEnd, kTrailers };
  [[nodiscard]] Http1ParseResult parse_line(std::string_view line, size_t body_bytes);

  Part part_ = Part::kSize;
  size_t remaining_bytes_ = 0;  // the bytes remaining in the current chunk
  size_t trailer_bytes_ = 0;
};

// Returns the phrase of an HTTP status, such as "Not Found". It is empty for a status that has none here.
[[nodiscard]] std::string_view reason_phrase(int status);
// If `head` is true, the body is omitted, as a HEAD request requires.
void format_http1(const HttpResponse& response, bool keep_alive, bool head, std::string& out);
// Writes the headers of a streamed response. The body is chunked, or for HTTP/1.0 ends when the connection closes.
void format_http1_head(const HttpResponse& response, bool keep_alive, bool chunked, std::string& out);
void format_http1_chunk(std::string_view piece, std::string& out);
inline constexpr std::string_view kHttp1LastChunk = "0\r\n\r\n";
inline constexpr std::string_view kHttp1Continue = "HTTP/1.1 100 Continue\r\n\r\n";

}  // namespace conclave::net
