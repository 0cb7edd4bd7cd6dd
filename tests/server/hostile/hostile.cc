// The helper program of hostile.py.
//
//   hostile attack KIND PORT SECONDS [--burn CPU_SECONDS] [--pace SHARE] [--statuses N]   prints its counts as JSON
//   hostile sink                             discards all input, as a baseline; prints its port
//   hostile fill PORT MIB                    creates keys for range requests
//   hostile probe PORT SECONDS [TLS FILES]   a normal client (nine gets per put); prints p50 and p99 as JSON
//
// Each connection of an attack sends an opening and then repeats one piece. The total rate is fixed, so that the server
// and the sink receive the same load.
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <ctime>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "base/assert.h"
#include "env/posix/clock.h"
#include "etcd/rpc.pb.h"
#include "net/client.h"
#include "net/testing/http2_frames.h"
#include "tests/server/hostile/answers.h"

namespace conclave::hostile {
namespace {

using namespace std::chrono_literals;
using namespace net;  // for the frame builders

constexpr std::string_view kPutPath = "/etcdserverpb.KV/Put";
constexpr std::string_view kRangePath = "/etcdserverpb.KV/Range";
constexpr std::string_view kTxnPath = "/etcdserverpb.KV/Txn";
constexpr std::string_view kWatchPath = "/etcdserverpb.Watch/Watch";
constexpr size_t kFrameBytes = 16'000;
// Connections that the server closed are reopened at most at this rate.
constexpr double kReconnectsPerSecond = 200;
// Queueing more unsent bytes would only use this program's own memory.
constexpr size_t kUnsentBytesMax = size_t{256} << 10;
// Reading the CPU clock this often takes about a millisecond, after which the sockets are polled again.
constexpr int kBurnSteps = 3000;
// How long the normal client retries a refused call.
constexpr Duration kPatience = 10s;
constexpr uint32_t kResourceExhausted = 8;  // a gRPC status code
constexpr Duration kPause = 20ms;

struct Attack {
  std::string_view name;
  size_t connections;
  double pieces_per_second;  // summed over all connections
  bool reads;
  std::function<std::string(size_t connection)> begin;
  std::function<std::string(size_t connection, uint32_t piece)> piece;
  bool is_answered = false;  // Each piece is a call, whose status is counted.
};

std::string hello(std::string_view settings = {}) {
  return std::string(kPreface) + frame(kSettings, 0, 0, settings);
}
// Sets SETTINGS_INITIAL_WINDOW_SIZE to zero, so that the server cannot send response bodies.
constexpr std::string_view kShutWindow("\0\4\0\0\0\0", 6);

std::string data(uint32_t stream, std::string_view body, bool ends) {
  std::string out;
  for (size_t at = 0; at < body.size(); at += kFrameBytes) {
    const bool is_last = at + kFrameBytes >= body.size();
    out += frame(kData, ends && is_last ? kEndStream : uint8_t{0}, stream, body.substr(at, kFrameBytes));
  }
  return out;
}
std::string call(uint32_t piece, std::string_view path, std::string_view request, bool ends = true) {
  const uint32_t stream = 2 * piece + 1;
  return frame(kHeaders, kEndHeaders, stream, request_headers(path)) + data(stream, message(request), ends);
}

std::string range_of_everything() {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_range_end(std::string(1, '\0'));
  return request.SerializeAsString();
}
std::string watch_of_everything() {
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key(std::string(1, '\0'));
  request.mutable_create_request()->set_range_end(std::string(1, '\0'));
  return request.SerializeAsString();
}
std::string put(size_t key, size_t bytes) {
  etcdserverpb::PutRequest request;
  request.set_key(fmt::format("hostile/{:06}", key));
  request.set_value(std::string(bytes, 'v'));
  return request.SerializeAsString();
}

// Builds a plain HTTP request, whose stream stays open unless `ends` is set.
std::string plain(uint32_t piece, std::string_view method, std::string_view path, std::string_view body, bool ends) {
  const uint32_t stream = 2 * piece + 1;
  const std::string head = hpack({{":method", method}, {":scheme", "http"}, {":path", path}, {":authority", "here"}});
  const bool ends_at_once = ends && body.empty();
  return frame(kHeaders, ends_at_once ? kEndHeaders | kEndStream : kEndHeaders, stream, head) +
         data(stream, body, ends);
}

// Encodes a length-delimited protobuf field.
std::string field(uint32_t number, std::string_view bytes) {
  std::string out(1, static_cast<char>(number << 3 | 2));
  size_t size = bytes.size();
  for (; size >= 128; size >>= 7) out.push_back(static_cast<char>(size | 128));
  out.push_back(static_cast<char>(size));
  return out.append(bytes);
}
// Nests TxnRequest.success and RequestOp.request_txn to the given depth.
std::string nested_transaction(size_t depth) {
  std::string inner;
  for (size_t i = 0; i < depth; ++i) inner = field(2, field(4, inner));
  return inner;
}

std::vector<Attack> attacks() {
  const auto plainly = [](size_t) { return hello(); };
  // The settings change each time, so that the server has to apply them.
  const auto settings = [](size_t, uint32_t piece) {
    std::string entry("\0\4\0\1\0\0", 6);
    entry.back() = static_cast<char>(piece);
    return frame(kSettings, 0, 0, entry);
  };
  const std::string continued = hpack({{"x", std::string(1000, 'y')}});
  return {
      {"rapid_reset", 8, 20'000, true, plainly,
       [](size_t, uint32_t piece) {
         return frame(kHeaders, kEndHeaders, 2 * piece + 1, request_headers(kPutPath)) +
                frame(kReset, 0, 2 * piece + 1, be32(8));
       }},
      {"continuation", 8, 20'000, true,
       [](size_t) { return hello() + frame(kHeaders, 0, 1, request_headers(kPutPath)); },
       [continued](size_t, uint32_t) { return frame(kContinuation, 0, 1, continued); }},
      {"settings", 8, 50'000, true, plainly, settings},
      {"ping", 8, 50'000, true, plainly, [](size_t, uint32_t) { return frame(kPing, 0, 0, "12345678"); }},
      {"window_update", 8, 50'000, true, plainly, [](size_t, uint32_t) { return frame(kWindowUpdate, 0, 0, be32(1)); }},
      {"unknown_frames", 8, 50'000, true, plainly,
       [](size_t, uint32_t) { return frame(static_cast<FrameType>(0xfa), 0, 0, "none"); }},
      // Each connection sends one header byte per second.
      {"slow_headers", 1000, 1000, true,
       [](size_t) {
         return hello() + frame(kHeaders, 0, 1, request_headers(kPutPath)) +
                frame(kContinuation, 0, 1, std::string("\0\1x\x7f\xff\x07", 6));
       },
       [](size_t, uint32_t) { return frame(kContinuation, 0, 1, "y"); }},
      // Sends only the start of a 512-byte ClientHello.
      {"handshakes", 10'000, 1, true,
       [](size_t) { return std::string("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", 11) + std::string(100, 'r'); },
       [](size_t, uint32_t) { return std::string(); }},
      // Announces a message of 4 GiB and starts sending it.
      {"lengths", 8, 1000, true, plainly,
       [](size_t, uint32_t piece) {
         const uint32_t stream = 2 * piece + 1;
         return frame(kHeaders, kEndHeaders, stream, request_headers(kPutPath)) +
                frame(kData, 0, stream, std::string("\0\xff\xff\xff\xff", 5) + std::string(4000, 'l'));
       },
       true},
      {"ranges", 8, 40, false, [](size_t) { return hello(kShutWindow); },
       [](size_t, uint32_t piece) { return call(piece, kRangePath, range_of_everything()); }},
      // Alternates between a depth that protobuf accepts and one far beyond its limit.
      {"transactions", 8, 500, true, plainly,
       [](size_t, uint32_t piece) { return call(piece, kTxnPath, nested_transaction(piece % 2 == 0 ? 40 : 2000)); },
       true},
      // Sends small requests, and never reads their 17 KB responses.
      {"plain_answers", 2, 4000, true, [](size_t) { return hello(kShutWindow); },
       [](size_t, uint32_t piece) { return plain(piece, "GET", "/metrics", "", true); }, true},
      // These two send bodies that never end, first large ones and then single bytes.
      {"plain_bodies", 2, 600, true, [](size_t) { return hello() + frame(kSettings, kAck, 0); },
       [](size_t, uint32_t piece) { return plain(piece, "POST", "/v3/kv/put", std::string(256'000, 'b'), false); },
       true},
      {"slow_bodies", 8, 200, true, plainly,
       [](size_t, uint32_t piece) { return plain(piece, "POST", "/v3/kv/put", "b", false); }, true},
      // Sends HTTP/1.1 chunks of one byte.
      {"chunks", 8, 50'000, true,
       [](size_t) {
         return std::string("POST /v3/kv/put HTTP/1.1\r\nHost: here\r\nTransfer-Encoding: chunked\r\n\r\n");
       },
       [](size_t, uint32_t) { return std::string("1;x=y\r\nb\r\n"); }},
      // The first connection writes keys. The others watch them and never read.
      {"watchers", 200, 40'000, false,
       [](size_t connection) {
         if (connection == 0) return hello() + frame(kWindowUpdate, 0, 0, be32(0x7fff0000));
         return hello(kShutWindow) + call(0, kWatchPath, watch_of_everything(), false);
       },
       [](size_t connection, uint32_t piece) {
         return connection == 0 ? call(piece, kPutPath, put(piece % 16, 4000)) : std::string();
       }},
  };
}

double cpu_seconds() {
  timespec time{};
  ASSERT(::clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time) == 0);
  return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_nsec) / 1e9;
}

sockaddr_in loopback(uint16_t port) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  return address;
}

void raise_descriptors() {
  rlimit limit{};
  ASSERT(::getrlimit(RLIMIT_NOFILE, &limit) == 0);
  limit.rlim_cur = limit.rlim_max;
  ASSERT(::setrlimit(RLIMIT_NOFILE, &limit) == 0);
}

class Attacker {
 public:
  Attacker(const Attack& attack, uint16_t port) : attack_(attack), port_(port), links_(attack.connections) {
    ASSERT(poll_ >= 0);
  }
  Attacker(const Attacker&) = delete;
  Attacker& operator=(const Attacker&) = delete;
  ~Attacker() {
    for (Link& link : links_) close(link);
    ::close(poll_);
  }

  // Spins as needed to use `burn` seconds of CPU, spread evenly over the run. A slow server reaches its limits
  // late, so the run is extended until `statuses_min` different statuses have been heard.
  void run(double seconds, double burn, size_t statuses_min) {
    constexpr Duration kExtensionMax = 40s;
    const Instant begin = clock_.now();
    const Instant planned_end = begin + std::chrono::duration_cast<Duration>(std::chrono::duration<double>(seconds));
    double connects = 0;  // the number of connects that are due
    double pieces = 0;
    Instant last = begin;
    // Open all connections within the first second.
    const double first_rate = static_cast<double>(links_.size());
    for (Instant now = begin; now < planned_end + (statuses_.size() < statuses_min ? kExtensionMax : Duration());
         now = clock_.now()) {
      const double passed = std::chrono::duration<double>(now - last).count();
      last = now;
      connects += passed * (connects_ < links_.size() ? std::max(first_rate, 50.0) : kReconnectsPerSecond);
      pieces += passed * attack_.pieces_per_second;
      connects = std::min(connects, 200.0);
      pieces = std::min(pieces, attack_.pieces_per_second / 10 + 1);
      for (size_t tries = 0; connects >= 1 && tries < links_.size(); ++tries) {
        Link& link = links_[connect_next_++ % links_.size()];
        if (link.socket >= 0) continue;
        open(link, static_cast<size_t>(&link - links_.data()));
        connects -= 1;
      }
      for (; pieces >= 1; pieces -= 1) {
        const size_t which = piece_next_++ % links_.size();
        Link& link = links_[which];
        if (link.socket < 0 || link.unsent.size() > kUnsentBytesMax) continue;
        link.unsent += attack_.piece(which, link.pieces++);
        if (link.unsent.size() > 8000) write(link);
      }
      for (Link& link : links_) {
        if (!link.unsent.empty()) write(link);
      }
      poll();
      const double done = std::chrono::duration<double>(clock_.now() - begin).count() / seconds;
      for (int i = 0; i < kBurnSteps && cpu_seconds() < burn * std::min(done, 1.0); ++i) {
      }
    }
    std::string statuses;
    for (const auto& [status, count] : statuses_) {
      statuses += fmt::format("{}\"{}\":{}", statuses.empty() ? "" : ",", status, count);
    }
    fmt::print(
        "{{\"connects\":{},\"ended_by_server\":{},\"sent\":{},\"received\":{},\"statuses\":{{{}}},\"cpu_s\":{:.3f}}}\n",
        connects_, ended_, sent_, received_, statuses, cpu_seconds());
  }

 private:
  struct Link {
    int socket = -1;
    uint32_t pieces = 0;
    std::string unsent;
    std::unique_ptr<Answers> answers;
  };

  void open(Link& link, size_t which) {
    link.socket = ::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (link.socket < 0) return;
    const sockaddr_in address = loopback(port_);
    const int failed = ::connect(link.socket, reinterpret_cast<const sockaddr*>(&address), sizeof(address));
    if (failed != 0 && errno != EINPROGRESS) return close(link);
    epoll_event event{.events = (attack_.reads ? EPOLLIN : 0U) | EPOLLRDHUP, .data = {.u64 = which}};
    ASSERT(::epoll_ctl(poll_, EPOLL_CTL_ADD, link.socket, &event) == 0);
    ++connects_;
    link.pieces = 1;
    link.unsent = attack_.begin(which);
    if (attack_.is_answered) link.answers = std::make_unique<Answers>();
  }
  static void close(Link& link) {
    if (link.socket >= 0) ::close(link.socket);
    link.socket = -1;
    link.unsent.clear();
  }
  void end(Link& link) {
    ++ended_;
    close(link);
  }
  void write(Link& link) {
    const ssize_t taken = ::send(link.socket, link.unsent.data(), link.unsent.size(), MSG_NOSIGNAL);
    if (taken < 0) {
      if (errno != EAGAIN && errno != EINTR && errno != ENOTCONN) end(link);
      return;
    }
    sent_ += static_cast<size_t>(taken);
    link.unsent.erase(0, static_cast<size_t>(taken));
  }
  void poll() {
    std::array<epoll_event, 256> events;
    const int count = ::epoll_wait(poll_, events.data(), static_cast<int>(events.size()), 5);
    for (int i = 0; i < count; ++i) {
      Link& link = links_[events[static_cast<size_t>(i)].data.u64];
      if (link.socket < 0) continue;
      std::array<char, 16'384> bytes;
      const ssize_t got = attack_.reads ? ::recv(link.socket, bytes.data(), bytes.size(), 0) : 0;
      if (got > 0) {
        received_ += static_cast<size_t>(got);
        if (link.answers != nullptr) link.answers->hear({bytes.data(), static_cast<size_t>(got)}, statuses_);
      } else if (got == 0 || (errno != EAGAIN && errno != EINTR)) {
        end(link);
      }
    }
  }

  const Attack& attack_;
  const uint16_t port_;
  env::PosixClock clock_;
  std::vector<Link> links_;
  const int poll_ = ::epoll_create1(EPOLL_CLOEXEC);
  size_t connect_next_ = 0;
  size_t piece_next_ = 0;
  size_t connects_ = 0;
  size_t ended_ = 0;
  size_t sent_ = 0;
  size_t received_ = 0;
  Statuses statuses_;
};

// Discards all input until the process is killed.
[[noreturn]] void sink() {
  const int listener = ::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  sockaddr_in address = loopback(0);
  socklen_t size = sizeof(address);
  ASSERT(::bind(listener, reinterpret_cast<const sockaddr*>(&address), size) == 0 && ::listen(listener, 4096) == 0);
  ASSERT(::getsockname(listener, reinterpret_cast<sockaddr*>(&address), &size) == 0);
  fmt::print("{}\n", ntohs(address.sin_port));
  std::fflush(stdout);
  const int poll = ::epoll_create1(EPOLL_CLOEXEC);
  epoll_event event{.events = EPOLLIN, .data = {.fd = listener}};
  ASSERT(::epoll_ctl(poll, EPOLL_CTL_ADD, listener, &event) == 0);
  std::vector<char> bytes(size_t{64} << 10);
  for (;;) {
    std::array<epoll_event, 256> events;
    const int count = ::epoll_wait(poll, events.data(), static_cast<int>(events.size()), -1);
    for (int i = 0; i < count; ++i) {
      const int which = events[static_cast<size_t>(i)].data.fd;
      if (which == listener) {
        const int taken = ::accept4(listener, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (taken < 0) continue;
        event = {.events = EPOLLIN, .data = {.fd = taken}};
        ASSERT(::epoll_ctl(poll, EPOLL_CTL_ADD, taken, &event) == 0);
        continue;
      }
      const ssize_t got = ::recv(which, bytes.data(), bytes.size(), 0);
      if (got == 0 || (got < 0 && errno != EAGAIN && errno != EINTR)) ::close(which);
    }
  }
}

// A client that makes one call at a time.
class Client {
 public:
  explicit Client(uint16_t port, const TlsFiles& files) {
    std::shared_ptr<const TlsContext> tls;
    if (!files.ca.empty()) {
      auto loaded = TlsContext::load(TlsRole::kClient, files, {std::string(kChannelProtocol)});
      ASSERT(loaded.has_value());
      tls = *loaded;
    }
    channel_ = Channel::make(loop_, "127.0.0.1", port, tls);
  }

  // Returns the path and request of call `number`, or an empty path to stop.
  using Next = std::function<std::pair<std::string_view, std::string>(size_t number)>;
  // Returns false if a call failed.
  bool run(const Next& next) {
    next_ = next;
    loop_.post([this] { ask(); });
    loop_.run();
    return failure_.empty();
  }
  [[nodiscard]] const std::string& failure() const { return failure_; }
  [[nodiscard]] double percentile(double part) {
    ASSERT(!microseconds_.empty());
    std::sort(microseconds_.begin(), microseconds_.end());
    return microseconds_[static_cast<size_t>(part * static_cast<double>(microseconds_.size() - 1))];
  }
  // Discards the latencies so far, and returns the last one.
  double forget() {
    const double last = microseconds_.back();
    microseconds_.clear();
    return last;
  }
  [[nodiscard]] size_t calls() const { return microseconds_.size(); }
  [[nodiscard]] size_t refused() const { return refused_; }
  [[nodiscard]] Instant now() { return clock_.now(); }

 private:
  void ask() {
    auto [path, request] = next_(microseconds_.size());
    if (path.empty()) return loop_.stop();
    call(path, request, clock_.now());
  }
  void call(std::string_view path, const std::string& request, Instant begin) {
    channel_->call(path, request, 10s, [this, path, request, begin](const GrpcStatus& status, ByteView) {
      // Retry a refused connection or an overload, as a real client would. The delay counts as latency.
      const bool overloaded = status.code == kResourceExhausted;
      if (!status.ok() && (microseconds_.empty() || overloaded) && clock_.now() < begin + kPatience) {
        refused_ += overloaded ? 1 : 0;
        loop_.call_at(loop_.now() + kPause, [this, path, request, begin] { call(path, request, begin); });
        return;
      }
      microseconds_.push_back(std::chrono::duration<double, std::micro>(clock_.now() - begin).count());
      if (!status.ok()) {
        failure_ = fmt::format("{} {}", status.code, status.message);
        return loop_.stop();
      }
      ask();
    });
  }

  env::PosixClock clock_;
  Loop loop_{clock_};
  std::unique_ptr<Channel> channel_;
  Next next_;
  std::vector<double> microseconds_;
  size_t refused_ = 0;
  std::string failure_;
};

int fill(uint16_t port, size_t mebibytes) {
  constexpr size_t kValueBytes = size_t{64} << 10;
  Client client(port, {});
  const bool done = client.run([&](size_t number) -> std::pair<std::string_view, std::string> {
    if (number == mebibytes * (size_t{1} << 20) / kValueBytes) return {};
    return {kPutPath, put(number, kValueBytes)};
  });
  if (!done) fmt::print(stderr, "fill: {}\n", client.failure());
  return done ? 0 : 1;
}

int probe(uint16_t port, double seconds, const TlsFiles& files) {
  Client client(port, files);
  etcdserverpb::RangeRequest get;
  get.set_key("probe");
  const std::string get_request = get.SerializeAsString();
  etcdserverpb::PutRequest written;
  written.set_key("probe");
  written.set_value(std::string(100, 'p'));
  const std::string put_request = written.SerializeAsString();
  // The first call includes connecting, so it is reported separately.
  const Duration measured = std::chrono::duration_cast<Duration>(std::chrono::duration<double>(seconds));
  Instant end = kNever;
  double connect_us = 0;
  const bool done = client.run([&](size_t number) -> std::pair<std::string_view, std::string> {
    if (number == 1 && end == kNever) {
      connect_us = client.forget();
      end = client.now() + measured;
    }
    if (client.now() >= end) return {};
    if (number % 10 == 0) return {kPutPath, put_request};
    return {kRangePath, get_request};
  });
  if (!done) {
    fmt::print(stderr, "probe: {}\n", client.failure());
    return 1;
  }
  fmt::print("{{\"calls\":{},\"refused\":{},\"connect_us\":{:.1f},\"p50_us\":{:.1f},\"p99_us\":{:.1f}}}\n",
             client.calls(), client.refused(), connect_us, client.percentile(0.5), client.percentile(0.99));
  return 0;
}

int run(int argc, char** argv) {
  CLI::App app("Attackers and who has to be served meanwhile: see hostile.py.");
  app.require_subcommand(1);
  std::string kind;
  uint16_t port = 0;
  double seconds = 1;
  double burn = 0;
  size_t statuses_min = 0;
  double pace = 1;  // a factor on the request rate
  size_t mebibytes = 1;
  TlsFiles files;
  CLI::App* const attacking = app.add_subcommand("attack");
  attacking->add_option("kind", kind)->required();
  attacking->add_option("port", port)->required();
  attacking->add_option("seconds", seconds)->required();
  attacking->add_option("--burn", burn);
  attacking->add_option("--pace", pace);
  attacking->add_option("--statuses", statuses_min);
  CLI::App* const sinking = app.add_subcommand("sink");
  CLI::App* const filling = app.add_subcommand("fill");
  filling->add_option("port", port)->required();
  filling->add_option("mebibytes", mebibytes)->required();
  CLI::App* const probing = app.add_subcommand("probe");
  probing->add_option("port", port)->required();
  probing->add_option("seconds", seconds)->required();
  probing->add_option("--cacert", files.ca);
  probing->add_option("--cert", files.certificate);
  probing->add_option("--key", files.key);
  CLI11_PARSE(app, argc, argv);

  raise_descriptors();
  if (sinking->parsed()) sink();
  if (filling->parsed()) return fill(port, mebibytes);
  if (probing->parsed()) return probe(port, seconds, files);
  std::vector<Attack> known = attacks();
  const auto found =
      std::find_if(known.begin(), known.end(), [&](const Attack& attack) { return attack.name == kind; });
  if (found == known.end()) {
    fmt::print(stderr, "no attack of the name {}\n", kind);
    return 2;
  }
  found->pieces_per_second *= pace;
  Attacker(*found, port).run(seconds, burn, statuses_min);
  return 0;
}

}  // namespace
}  // namespace conclave::hostile

int main(int argc, char** argv) {
  return conclave::hostile::run(argc, argv);
}
