// An upper bound on the speed of any replicated store on this machine. Three processes accept the puts of `conclave
// bench kv`, send them to each other, sync them, and respond once two have them. They use Conclave's sockets, framing
// and disk calls, but have no leader, no ordering and no state.
//
// `bench_floor --data DIRECTORY` prints `ready ENDPOINTS PIDS` and serves until it is killed.
#include <sys/mman.h>

#include <atomic>
#include <condition_variable>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <deque>
#include <filesystem>
#include <mutex>
#include <new>
#include <optional>
#include <thread>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "bench/loopback.h"
#include "env/posix/disk.h"
#include "etcd/rpc.pb.h"
#include "net/peer/peer_links.h"
#include "wal/write_path.h"

namespace conclave::bench {
namespace {

constexpr size_t kServers = 3;
constexpr uint64_t kFileBytes = uint64_t{64} << 20;
// The per-entry overhead of Conclave's log: origin, position and size.
constexpr size_t kEntryHeadBytes = 32;
constexpr char kAppend = 'a';       // u64: the number of the last put in it; then the puts
constexpr char kAcknowledge = 'h';  // u64: the number of the last put that is durable here

// Shared memory through which the processes exchange their ports.
struct Shared {
  std::array<std::atomic<uint16_t>, kServers> client_ports;
  std::array<std::atomic<uint16_t>, kServers> peer_ports;
  std::atomic<size_t> ready;
};

// Overwrites one preallocated file cyclically. Everything queued since the last write goes into the next one.
class DiskThread {
 public:
  // `written` is called on the loop's thread with the number of the last durable write.
  DiskThread(const std::string& directory, net::Loop& loop, std::function<void(uint64_t)> written)
      : loop_(loop), written_(std::move(written)) {
    std::filesystem::create_directories(directory);
    auto disk = env::PosixDisk::open_directory(directory);
    ASSERT(disk.has_value());
    disk_ = std::move(*disk);
    {
      auto made = disk_->open("file", {.mode = env::OpenMode::kCreate});
      ASSERT(made.has_value());
      const std::string zeros(1 << 20, '\0');
      for (uint64_t at = 0; at < kFileBytes; at += zeros.size()) ASSERT((*made)->write(at, zeros).has_value());
      ASSERT((*made)->sync().has_value());
    }
    file_ = fastest();
    thread_ = std::thread([this] { run(); });
  }

  // Returns the number of the next write.
  [[nodiscard]] uint64_t next() const { return next_; }
  void add(ByteView bytes) { turn_.append(bytes); }
  void submit() {
    if (turn_.empty()) return;
    bool was_empty = false;
    {
      const std::lock_guard lock(mutex_);
      was_empty = waiting_.empty();
      waiting_.append(turn_);
      last_ = next_++;
    }
    turn_.clear();
    if (was_empty) wake_.notify_one();
  }

 private:
  // Chooses direct or buffered I/O as the real log does.
  std::unique_ptr<env::File> fastest() {
    env::PosixClock clock;
    wal::WritePath path = wal::WritePath::kProbe;
    std::string explanation;
    (void)disk_->create_directory("wal");
    ASSERT(wal::choose_write_path(*disk_, &clock, path, explanation).has_value());
    return disk_->open("file", {.mode = env::OpenMode::kWrite, .direct = path == wal::WritePath::kDirect}).value();
  }

  [[noreturn]] void run() {
    std::string bytes;
    uint64_t at = 0;
    while (true) {
      uint64_t last = 0;
      {
        std::unique_lock lock(mutex_);
        wake_.wait(lock, [this] { return !waiting_.empty(); });
        bytes.swap(waiting_);
        last = last_;
      }
      const size_t padded = (bytes.size() + kBlockBytes - 1) / kBlockBytes * kBlockBytes;
      buffer_.reserve(padded);
      std::memcpy(buffer_.data(), bytes.data(), bytes.size());
      std::memset(buffer_.data() + bytes.size(), 0, padded - bytes.size());
      if (at + padded > kFileBytes) at = 0;
      ASSERT(file_->write_durable(at, {buffer_.data(), padded}).has_value());
      at += padded;
      bytes.clear();
      loop_.post([this, last] { written_(last); });
    }
  }

  net::Loop& loop_;
  std::function<void(uint64_t)> written_;
  std::unique_ptr<env::PosixDisk> disk_;
  std::unique_ptr<env::File> file_;
  env::AlignedBuffer buffer_;
  std::string turn_;
  uint64_t next_ = 1;
  std::mutex mutex_;
  std::condition_variable wake_;
  std::string waiting_;  // guarded by mutex_
  uint64_t last_ = 0;    // guarded by mutex_
  std::thread thread_;
};

class FloorServer final : public net::Service, public env::NetworkReceiver {
 public:
  FloorServer(size_t self, Shared& shared, const std::string& data)
      : self_(self), shared_(shared), disk_(data, loop_, [this](uint64_t last) { on_written(last); }) {}

  [[noreturn]] void run() {
    auto server = net::Server::listen(loop_, *this, {});
    ASSERT(server.has_value());
    net::PeerLinksOptions options{.cluster = ClusterId(1), .self = id_of(self_), .boot = BootNumber(1)};
    auto links = net::PeerLinks::listen(loop_, *this, options);
    ASSERT(links.has_value());
    links_ = std::move(*links);
    shared_.client_ports[self_] = (*server)->port();
    shared_.peer_ports[self_] = links_->port();
    std::vector<net::PeerAddress> peers;
    for (size_t i = 0; i < kServers; ++i) {
      while (shared_.peer_ports[i] == 0) std::this_thread::sleep_for(std::chrono::milliseconds(1));
      if (i != self_) peers.push_back({.id = id_of(i), .host = "127.0.0.1", .port = shared_.peer_ports[i]});
    }
    links_->set_peers(std::move(peers));
    loop_.add_turn_end_callback([&](Instant) {
      if (!batch_.empty()) replicate();
      links_->flush();
      disk_.submit();
      (*server)->flush();
    });
    loop_.run();
    std::_Exit(0);
  }

  std::unique_ptr<net::CallHandler> open(net::ServerCall& call) override {
    if (call.path() != "/etcdserverpb.KV/Put") return nullptr;
    return std::make_unique<Put>(*this, call);
  }
  void on_http(const net::HttpRequest&, std::function<void(net::HttpResponse)> answer) override { answer({}); }

  void on_frame(NodeId from, ByteView frame) override {
    ASSERT(frame.size() >= 9);
    const auto last = load_le<uint64_t>(frame.data() + 1);
    if (frame.front() == kAcknowledge) {
      durable_[from.value() - 1] = last;
      return answer();
    }
    disk_.add(frame.substr(9));
    pending_acks_.push_back({.after = disk_.next(), .owner = from, .last = last});
  }
  void on_link_up(NodeId) override {
    if (++links_up_ == kServers - 1) ++shared_.ready;
  }
  void on_link_broken(NodeId) override { std::_Exit(1); }

 private:
  class Put final : public net::CallHandler {
   public:
    Put(FloorServer& server, net::ServerCall& call) : server_(server), call_(call) {}
    void on_message(ByteView message) override {
      server_.batch_.append(kEntryHeadBytes, '\1');
      server_.batch_.append(message);
    }
    void on_half_close() override {
      number_ = ++server_.taken_;
      server_.calls_.push_back(&call_);
    }
    void on_cancel() override {
      if (number_ > server_.answered_) server_.calls_[number_ - server_.answered_ - 1] = nullptr;
    }

   private:
    FloorServer& server_;
    net::ServerCall& call_;
    uint64_t number_ = 0;
  };
  // An acknowledgement to send once write number `after` is durable.
  struct Written {
    uint64_t after;
    NodeId owner;
    uint64_t last;
  };

  static NodeId id_of(size_t server) { return NodeId(server + 1); }
  static std::string frame_of(char kind, uint64_t last, ByteView bytes) {
    std::string frame(9, kind);
    store_le(frame.data() + 1, last);
    return frame.append(bytes);
  }

  // Sends the puts of this event loop iteration as one batch.
  void replicate() {
    for (size_t i = 0; i < kServers; ++i) {
      if (i != self_) links_->send(id_of(i), env::Lane::kConsensus, frame_of(kAppend, taken_, batch_));
    }
    disk_.add(batch_);
    pending_acks_.push_back({.after = disk_.next(), .owner = id_of(self_), .last = taken_});
    batch_.clear();
  }

  void on_written(uint64_t number) {
    std::array<uint64_t, kServers> have{};
    for (; !pending_acks_.empty() && pending_acks_.front().after <= number; pending_acks_.pop_front()) {
      have[pending_acks_.front().owner.value() - 1] = pending_acks_.front().last;
    }
    for (size_t i = 0; i < kServers; ++i) {
      if (have[i] != 0 && i != self_)
        links_->send(id_of(i), env::Lane::kConsensus, frame_of(kAcknowledge, have[i], {}));
    }
    durable_[self_] = std::max(durable_[self_], have[self_]);
    answer();
  }

  // Responds to the puts that are durable on two of the three servers.
  void answer() {
    std::array<uint64_t, kServers> sorted = durable_;
    std::ranges::sort(sorted);
    for (; answered_ < sorted[1]; calls_.pop_front()) {
      ++answered_;
      if (calls_.front() == nullptr) continue;
      etcdserverpb::PutResponse response;
      response.mutable_header()->set_cluster_id(1);
      response.mutable_header()->set_member_id(id_of(self_).value());
      response.mutable_header()->set_revision(static_cast<int64_t>(answered_));
      response.mutable_header()->set_raft_term(1);
      calls_.front()->send(response.SerializeAsString());
      calls_.front()->finish({});
    }
  }

  const size_t self_;
  Shared& shared_;
  env::PosixClock clock_;
  net::Loop loop_{clock_};
  std::unique_ptr<net::PeerLinks> links_;
  size_t links_up_ = 0;
  std::string batch_;  // the puts of the current loop iteration
  uint64_t taken_ = 0;
  uint64_t answered_ = 0;
  std::deque<net::ServerCall*> calls_;  // the unanswered calls in order; null if cancelled
  std::array<uint64_t, kServers> durable_{};
  std::deque<Written> pending_acks_;
  DiskThread disk_;
};

int run(int argc, char** argv) {
  CLI::App app("Three processes that replicate and sync puts, and do nothing else: the floor for `conclave bench kv`.");
  std::string data;
  app.add_option("--data", data, "an empty directory, on the disk that is measured")->required();
  CLI11_PARSE(app, argc, argv);

  void* const memory = ::mmap(nullptr, sizeof(Shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  ASSERT(memory != MAP_FAILED);
  Shared& shared = *new (memory) Shared{};
  std::array<std::optional<ServerProcess>, kServers> processes;
  for (size_t i = 0; i < kServers; ++i) {
    processes[i].emplace([&](int) { FloorServer(i, shared, fmt::format("{}/{}", data, i + 1)).run(); });
  }
  while (shared.ready < kServers) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  std::string endpoints;
  std::string pids;
  for (size_t i = 0; i < kServers; ++i) {
    const char* const comma = i > 0 ? "," : "";
    endpoints += fmt::format("{}127.0.0.1:{}", comma, shared.client_ports[i].load());
    pids += fmt::format("{}{}", comma, processes[i]->pid());
  }
  fmt::print("ready {} {}\n", endpoints, pids);
  std::fflush(stdout);
  ::pause();  // the servers exit with this process
  return 0;
}

}  // namespace
}  // namespace conclave::bench

int main(int argc, char** argv) {
  return conclave::bench::run(argc, argv);
}
