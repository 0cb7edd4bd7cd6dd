// Feeds the input in pieces to an HTTP/2 server connection after the preface. The service echoes, waits or rejects.
// Every opened call or request must end and destroy its handler.
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/assert.h"
#include "env/clock.h"
#include "net/http/origin_guard.h"
#include "net/http2/frame_allocator.h"
#include "net/http2/upload_queue.h"
#include "net/protocol.h"

namespace {

using namespace conclave;       // NOLINT(google-build-using-namespace)
using namespace conclave::net;  // NOLINT(google-build-using-namespace)

int handlers = 0;

class FixedClock final : public env::Clock {
 public:
  [[nodiscard]] Instant now() override { return Instant(std::chrono::seconds(1)); }
  [[nodiscard]] int64_t wall_milliseconds() override { return 0; }
};

class Handler final : public CallHandler {
 public:
  explicit Handler(ServerCall& call) : call_(call) { ++handlers; }
  Handler(const Handler&) = delete;
  Handler& operator=(const Handler&) = delete;
  ~Handler() override { --handlers; }
  void on_message(ByteView message) override {
    ASSERT(!over_);
    (void)call_.header("x");
    if (call_.queued_bytes() < 100'000) call_.send(std::string(message));
  }
  void on_half_close() override {
    ASSERT(!over_);
    if (call_.path().size() % 3 == 0) return;
    over_ = true;
    call_.finish({.code = static_cast<uint32_t>(call_.path().size() % 17), .message = "\x01%"});
  }
  void on_cancel() override {
    ASSERT(!over_);
    over_ = true;
  }

 private:
  ServerCall& call_;
  bool over_ = false;
};

// Handles a non-gRPC request by responding in pieces, at once or never.
class PlainHandler final : public HttpHandler {
 public:
  PlainHandler(const HttpRequest& request, HttpResponder& answer) : answer_(answer) {
    ++handlers;
    answer_.begin({.content_type = "a/b"});
    answer_.send(request.body);
    if (request.target.size() % 3 == 0) return;
    over_ = true;
    answer_.finish();
  }
  PlainHandler(const PlainHandler&) = delete;
  PlainHandler& operator=(const PlainHandler&) = delete;
  ~PlainHandler() override { --handlers; }
  void on_cancel() override {
    ASSERT(!over_);
    over_ = true;
  }
  void on_drained() override {
    ASSERT(!over_);
    answer_.send("drained");
  }

 private:
  HttpResponder& answer_;
  bool over_ = false;
};

class Echo final : public Service {
 public:
  std::unique_ptr<CallHandler> open(ServerCall& call) override {
    if (call.path().size() % 5 == 0) return nullptr;
    return std::make_unique<Handler>(call);
  }
  std::unique_ptr<HttpHandler> open_http(const HttpRequest& request, HttpResponder& answer) override {
    if (request.target.size() % 2 == 0) return nullptr;
    return std::make_unique<PlainHandler>(request, answer);
  }
  void on_http(const HttpRequest& request, std::function<void(HttpResponse)> answer) override {
    if (request.target.size() % 4 == 0) {
      late_.push_back(std::move(answer));
    } else {
      answer({.status = 200 + static_cast<int>(request.body.size() % 400), .body = request.body, .allow = "X"});
    }
  }
  // Sends the deferred responses, possibly after their client has disconnected.
  void answer_late() {
    for (const auto& answer : std::exchange(late_, {})) answer({.body = "late"});
  }

 private:
  std::vector<std::function<void(HttpResponse)>> late_;
};

class Host final : public ProtocolHost {
 public:
  void request_flush() override {}
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const size_t piece = 1 + data[0];
  ByteView bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  FixedClock clock;
  Loop loop(clock);
  Echo service;
  Host host;
  BufferedBytes buffered_bytes;
  FrameAllocator memory(1);
  const OriginGuard guard({});
  UploadQueue uploads(loop, service);
  const auto protocol = make_http2_protocol(
      host, {.loop = loop, .service = service, .guard = guard, .buffered_bytes = buffered_bytes, .uploads = uploads},
      {.streams_per_connection_max = 100}, memory);
  protocol->on_bytes("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  std::string out;
  while (!bytes.empty() && !protocol->is_finished()) {
    protocol->on_bytes(bytes.substr(0, piece));
    bytes.remove_prefix(std::min(piece, bytes.size()));
    // Non-gRPC requests are served in separate event loop iterations.
    loop.post([&loop] { loop.stop(); });
    loop.run();
    out.clear();
    protocol->produce_output(out, size_t{256} << 10);
    if (bytes.size() % 2 == 0) service.answer_late();
  }
  protocol->end();
  service.answer_late();
  ASSERT_CMP(handlers, ==, 0);
  ASSERT(buffered_bytes.requests == 0 && buffered_bytes.answers.bytes() == 0);
  return 0;
}
