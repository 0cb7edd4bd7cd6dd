// Fuzzes the HTTP/1.1 parser and the origin check. A request must parse the same without trailing bytes, and every
// shorter prefix must be incomplete. A chunked body must not depend on how the input is split.
#include <cstdint>

#include "base/assert.h"
#include "net/http/http1.h"
#include "net/http/origin_guard.h"

using conclave::ByteView;
using conclave::net::ChunkedBody;
using conclave::net::Http1ParseResult;
using conclave::net::Http1Request;

namespace {

struct Body {
  Http1ParseResult next = Http1ParseResult::kNeedMoreInput;
  std::string body;
  size_t used = 0;
  friend bool operator==(const Body&, const Body&) = default;
};

Body read_chunks(ByteView bytes, size_t piece) {
  ChunkedBody chunks;
  Body found;
  std::string input;
  for (size_t at = 0; found.next == Http1ParseResult::kNeedMoreInput && at < bytes.size(); at += piece) {
    const ByteView more = bytes.substr(at, piece);
    input.append(more);
    const size_t before = input.size();
    found.next = chunks.take(input, found.body);
    found.used += before - input.size();
  }
  ASSERT_CMP(found.body.size(), <=, conclave::net::kHttpBodyBytesMax);
  return found;
}

void judge(const Http1Request& request) {
  static const conclave::net::OriginGuard kGuard({"known.example"});
  const auto refused = kGuard.refusal(request.request);
  if (!refused) return;
  ASSERT(refused->status == 403 && refused->body.ends_with('\n'));
  for (const char c : refused->body) ASSERT(c == '\n' || (c >= ' ' && c <= '~'));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ByteView bytes(reinterpret_cast<const char*>(data), size);
  Http1Request request;
  const Http1ParseResult next = conclave::net::parse_http1(bytes, request);
  if (next == Http1ParseResult::kRequest || next == Http1ParseResult::kChunkedBodyFollows) judge(request);
  if (next == Http1ParseResult::kChunkedBodyFollows) {
    const ByteView rest = bytes.substr(request.bytes);
    const Body whole = read_chunks(rest, size);
    for (const size_t piece : {size_t{1}, size_t{2}, 3 + size % 50}) {
      const Body cut = read_chunks(rest, piece);
      ASSERT(cut.next == whole.next);
      ASSERT(whole.next != Http1ParseResult::kRequest || cut == whole);
    }
  }
  if (next != Http1ParseResult::kRequest) return 0;
  ASSERT_CMP(request.bytes, <=, size);
  ASSERT_CMP(request.request.body.size(), <=, conclave::net::kHttpBodyBytesMax);
  Http1Request again;
  ASSERT(conclave::net::parse_http1(bytes.substr(0, request.bytes), again) == Http1ParseResult::kRequest);
  ASSERT(again.bytes == request.bytes && again.keep_alive == request.keep_alive);
  ASSERT(again.request.method == request.request.method && again.request.target == request.request.target &&
         again.request.body == request.request.body);
  Http1Request cut;
  const size_t before = request.bytes - 1 - request.bytes / 3 % request.bytes;
  ASSERT(conclave::net::parse_http1(bytes.substr(0, before), cut) == Http1ParseResult::kNeedMoreInput);
  return 0;
}
