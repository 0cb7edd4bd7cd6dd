// A reference service for pool_service.py. Workers write an item's state under its token, and a load generator sends
// requests to each item's owner.
//
//   client_pool_service worker ENDPOINTS POOL NAME TTL_MS   drains on SIGTERM
//   client_pool_service load ENDPOINTS POOL ITEMS TRIES     tries each request up to TRIES times, until SIGTERM
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <mutex>
#include <random>
#include <shared_mutex>
#include <string>
#include <thread>
#include <vector>

#include <fmt/format.h>

#include "conclave/client.h"

namespace {

using namespace std::chrono_literals;
using namespace conclave::client;

Client open_client(const char* endpoints) {
  auto client = Client::open({.endpoints = endpoints, .request_timeout = 10s});
  if (!client) std::abort();
  return std::move(*client);
}

// ---- Lines over TCP ----

bool send_line(int socket, const std::string& line) {
  const std::string whole = line + "\n";
  return ::send(socket, whole.data(), whole.size(), MSG_NOSIGNAL) == static_cast<ssize_t>(whole.size());
}

// Returns an empty string on a disconnect or a timeout.
std::string read_line(int socket) {
  std::string line;
  for (char letter = 0; ::recv(socket, &letter, 1, 0) == 1;) {
    if (letter == '\n') return line;
    line += letter;
  }
  return {};
}

// ---- A worker ----

// Requests take an item's lock in shared mode. Giving the item back takes it exclusively, which waits for them.
class Service {
 public:
  Service(const char* endpoints, std::string pool, const std::string& name, std::chrono::milliseconds ttl)
      : client_(open_client(endpoints)), pool_(std::move(pool)) {
    listener_ = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    sockaddr_in address{.sin_family = AF_INET, .sin_port = 0, .sin_addr = {htonl(INADDR_LOOPBACK)}, .sin_zero = {}};
    socklen_t size = sizeof address;
    if (::bind(listener_, reinterpret_cast<sockaddr*>(&address), size) != 0 || ::listen(listener_, 64) != 0 ||
        ::getsockname(listener_, reinterpret_cast<sockaddr*>(&address), &size) != 0) {
      std::abort();
    }
    auto worker = client_.serve(pool_, {.name = name,
                                        .address = fmt::format("{}", ntohs(address.sin_port)),
                                        .ttl = ttl,
                                        .wanted = [this](const WorkItem& item) {
                                          const std::unique_lock lock(lock_of(item.name));
                                          const std::lock_guard given(mutex_);
                                          given_back_[item.name] = item.token;
                                          return true;
                                        }});
    if (!worker) {
      std::fprintf(stderr, "%s\n", worker.error().message.c_str());
      std::exit(1);
    }
    worker_.emplace(std::move(*worker));
    // Earlier requests have been waiting in the port's backlog.
    std::thread([this] { accept_all(); }).detach();
    std::puts("serving");
    std::fflush(stdout);
  }
  bool drain() { return worker_->drain(60s); }

 private:
  void accept_all() {
    while (true) {
      const int socket = ::accept(listener_, nullptr, nullptr);
      if (socket < 0) continue;
      std::thread([this, socket] {
        for (std::string item = read_line(socket); !item.empty(); item = read_line(socket)) {
          if (!send_line(socket, answer(item))) break;
        }
        ::close(socket);
      }).detach();
    }
  }
  std::shared_mutex& lock_of(const std::string& item) {
    const std::lock_guard lock(mutex_);
    return locks_[item];
  }
  // Answers the request "ITEM TOKEN" with "ok TOKEN REVISION" or "no".
  std::string answer(const std::string& request) {
    const std::string item = request.substr(0, request.find(' '));
    const int64_t heard = std::atoll(request.c_str() + item.size());
    const std::shared_lock lock(lock_of(item));
    {
      const std::lock_guard given(mutex_);
      if (given_back_[item] >= heard) return "no";
    }
    const std::optional<int64_t> token = worker_->wait_token_of(item, 5s);
    if (!token) return "no";
    const auto written =
        client_.kv().commit({.when = {{.key = owner_key(pool_, item), .create_revision = *token}},
                             .puts = {{.key = pool_ + "-state/" + item, .value = std::to_string(*token)}}});
    if (!written || !written->succeeded) return "no";
    return fmt::format("ok {} {}", *token, written->revision);
  }

  Client client_;
  const std::string pool_;
  int listener_ = -1;
  std::mutex mutex_;
  std::map<std::string, std::shared_mutex> locks_;  // under the mutex
  std::map<std::string, int64_t> given_back_;       // under the mutex
  std::optional<Worker> worker_;
};

// ---- The load ----

constexpr uint64_t kThreads = 4;
constexpr uint64_t kRequestsMin = 100;

class Load {
 public:
  Load(const char* endpoints, const std::string& pool, size_t items, int tries)
      : client_(open_client(endpoints)), router_(client_.route(pool)), items_(items), tries_(tries), last_(items) {
    for (uint64_t i = 0; i < kThreads; ++i) {
      threads_.emplace_back([this, i](const std::stop_token& stop) {
        std::mt19937_64 random(i);
        while (!stop.stop_requested()) {
          ask(random() % items_);
          std::this_thread::sleep_for(2ms);
        }
      });
    }
  }
  void wait_for_more_requests() const {
    const uint64_t goal = requests_ + kRequestsMin;
    while (requests_ < goal) std::this_thread::sleep_for(2ms);
  }
  // Makes some more requests first, because the threads may have been stalled by a killed worker.
  void end() {
    wait_for_more_requests();
    for (std::jthread& thread : threads_) thread.request_stop();
    threads_.clear();
  }
  void print() const {
    fmt::print("{{\"requests\":{},\"asked_again\":{},\"failed\":{},\"stale\":{}}}\n", requests_.load(), again_.load(),
               failed_.load(), stale_.load());
  }

 private:
  void ask(size_t number) {
    const std::string item = fmt::format("{:0{}}", number, fmt::formatted_size("{}", items_ - 1));
    ++requests_;
    int64_t last = 0;
    for (int i = 0; i < tries_; ++i) {
      if (i > 0) ++again_;
      // Wait for a newer owner than the one that refused the request.
      const auto owner = router_.wait_owner(item, 30s, last);
      if (owner && try_one(*owner, number, item)) return;
      if (owner) last = owner->token;
    }
    ++failed_;
  }

  // A cached connection may belong to a worker that has exited, so reconnect if it fails.
  bool try_one(const Router::Owner& owner, size_t number, const std::string& item) {
    thread_local std::map<std::string, int> sockets;
    const bool is_old = sockets.contains(owner.address);
    const std::optional<bool> done = ask_one(owner, number, item, sockets);
    return done ? *done : is_old && ask_one(owner, number, item, sockets).value_or(false);
  }

  // Returns nullopt if there is no response.
  std::optional<bool> ask_one(const Router::Owner& owner, size_t number, const std::string& item,
                              std::map<std::string, int>& sockets) {
    auto found = sockets.find(owner.address);
    if (found == sockets.end()) {
      const int socket = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
      const sockaddr_in address{.sin_family = AF_INET,
                                .sin_port = htons(static_cast<uint16_t>(std::stoi(owner.address))),
                                .sin_addr = {htonl(INADDR_LOOPBACK)},
                                .sin_zero = {}};
      const timeval limit{.tv_sec = 10, .tv_usec = 0};
      (void)::setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
      if (::connect(socket, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
        ::close(socket);
        return std::nullopt;
      }
      found = sockets.emplace(owner.address, socket).first;
    }
    std::string answer;
    if (send_line(found->second, fmt::format("{} {}", item, owner.token))) answer = read_line(found->second);
    long long token = 0;
    long long revision = 0;
    if (std::sscanf(answer.c_str(), "ok %lld %lld", &token, &revision) == 2) {
      note(number, token, revision);
      return true;
    }
    if (!answer.empty()) return false;
    ::close(found->second);
    sockets.erase(found);
    return std::nullopt;
  }

  // Checks that tokens never decrease in revision order.
  void note(size_t number, int64_t token, int64_t revision) {
    const std::lock_guard lock(mutex_);
    std::map<int64_t, int64_t>& writes = last_[number];
    const auto at = writes.emplace(revision, token).first;
    if (at != writes.begin() && std::prev(at)->second > token) ++stale_;
    if (std::next(at) != writes.end() && std::next(at)->second < token) ++stale_;
    if (writes.size() > 64) writes.erase(writes.begin());
  }

  Client client_;
  Router router_;
  const size_t items_;
  const int tries_;
  std::mutex mutex_;
  std::vector<std::map<int64_t, int64_t>> last_;  // for each item, the tokens of recent writes by revision
  std::atomic<uint64_t> requests_{0};
  std::atomic<uint64_t> again_{0};
  std::atomic<uint64_t> failed_{0};
  std::atomic<uint64_t> stale_{0};
  std::vector<std::jthread> threads_;
};

}  // namespace

int main(int argc, char** argv) {
  const std::string what = argc > 1 ? argv[1] : "";
  // Block the signal before any thread starts.
  sigset_t ending;
  sigemptyset(&ending);
  sigaddset(&ending, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &ending, nullptr);
  int signal = 0;
  if (what == "worker" && argc == 6) {
    Service service(argv[2], argv[3], argv[4], std::chrono::milliseconds(std::atoi(argv[5])));
    sigwait(&ending, &signal);
    const bool drained = service.drain();
    // Late requests get no response, and their client retries at the next owner.
    std::fflush(stdout);
    std::_Exit(drained ? 0 : 1);
  }
  if (what == "load" && argc == 6) {
    Load load(argv[2], argv[3], static_cast<size_t>(std::atoi(argv[4])), std::atoi(argv[5]));
    load.wait_for_more_requests();
    std::puts("asking");
    std::fflush(stdout);
    sigwait(&ending, &signal);
    load.end();
    load.print();
    return 0;
  }
  std::fprintf(stderr, "client_pool_service worker|load ...\n");
  return 64;
}
