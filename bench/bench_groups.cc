// Measures how quickly group watchers learn that all members have joined and that one has left. Members use the client
// library. Watchers are raw streams that parse only the view number, so that this process is not the bottleneck.
#include <algorithm>
#include <atomic>
#include <mutex>
#include <thread>
#include <vector>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "base/assert.h"
#include "conclave/client.h"
#include "conclave/v1/group.pb.h"
#include "env/posix/clock.h"
#include "net/client.h"
#include "net/endpoint.h"
#include "net/loop/loop.h"

namespace conclave {
namespace {

using namespace std::chrono_literals;

constexpr std::string_view kGroup = "bench";
constexpr size_t kStreamsOfChannel = 50;
constexpr size_t kThreads = 16;

// ---- Watchers ----

// Watch streams spread over the servers, run on a separate thread.
class Watchers {
 public:
  Watchers(const std::vector<net::Endpoint>& endpoints, size_t count) : received_views_(count) {
    v1::WatchGroup request;
    request.set_group(std::string(kGroup));
    loop_.post([this, endpoints, bytes = request.SerializeAsString()] {
      for (size_t i = 0; i < received_views_.size(); ++i) {
        if (i % kStreamsOfChannel == 0) {
          const net::Endpoint& to = endpoints[i / kStreamsOfChannel % endpoints.size()];
          channels_.push_back(to.make_channel(loop_));
        }
        calls_.push_back(channels_.back()->open(
            "/conclave.v1.Groups/Watch",
            {.on_message = [this, i](ByteView message) { on_message(i, message); },
             .on_finished =
                 [](const net::GrpcStatus& status) { fmt::print("a watcher ended: {}\n", status.message); }}));
        calls_.back()->send(bytes);
      }
    });
    thread_ = std::thread([this] { loop_.run(); });
  }
  Watchers(const Watchers&) = delete;
  Watchers& operator=(const Watchers&) = delete;
  ~Watchers() {
    loop_.post([this] {
      calls_.clear();
      channels_.clear();
      loop_.stop();
    });
    thread_.join();
  }

  void forget() {
    const std::lock_guard lock(mutex_);
    for (auto& told : received_views_) told.clear();
  }
  // Waits until every watcher has received view `number` or later, and returns the sorted arrival times.
  [[nodiscard]] std::vector<Instant> wait_for_view(int64_t number) {
    while (true) {
      std::vector<Instant> times;
      {
        const std::lock_guard lock(mutex_);
        for (const auto& told : received_views_) {
          const auto first = std::ranges::find_if(told, [number](const auto& each) { return each.first >= number; });
          if (first != told.end()) times.push_back(first->second);
        }
      }
      if (times.size() == received_views_.size()) {
        std::ranges::sort(times);
        return times;
      }
      std::this_thread::sleep_for(5ms);
    }
  }

 private:
  // Parses only the view number, which is the first field.
  void on_message(size_t watcher, ByteView message) {
    int64_t number = 0;
    for (size_t at = 1; at < message.size(); ++at) {
      number |= static_cast<int64_t>(message[at] & 0x7f) << (7 * (at - 1));
      if ((message[at] & 0x80) == 0) break;
    }
    const std::lock_guard lock(mutex_);
    received_views_[watcher].emplace_back(number, clock_.now());
  }

  env::PosixClock clock_;
  net::Loop loop_{clock_};
  std::vector<std::unique_ptr<net::Channel>> channels_;
  std::vector<std::unique_ptr<net::ClientCall>> calls_;
  std::mutex mutex_;
  std::vector<std::vector<std::pair<int64_t, Instant>>> received_views_;  // guarded by mutex_
  std::thread thread_;
};

// ---- Members ----

template <class Work>
void in_threads(size_t count, Work work) {
  std::atomic<size_t> next{0};
  std::vector<std::thread> threads;
  for (size_t i = 0; i < kThreads; ++i) {
    threads.emplace_back([&] {
      for (size_t each = next++; each < count; each = next++) work(each);
    });
  }
  for (std::thread& thread : threads) thread.join();
}

double milliseconds_between(Instant from, Instant to) {
  return static_cast<double>((to - from).count()) / 1e6;
}

double median(std::vector<double> values) {
  std::ranges::sort(values);
  return values[values.size() / 2];
}

int run(const std::string& servers, size_t members, size_t watchers, size_t rounds) {
  env::PosixClock clock;
  const auto endpoints = net::load_endpoints(servers, {});
  ASSERT(endpoints);
  std::vector<client::Client> clients;
  for (size_t i = 0; i < endpoints->size(); ++i) {
    auto client = client::Client::open({.endpoints = servers, .request_timeout = 60s});
    ASSERT(client);
    clients.push_back(std::move(*client));
  }
  std::vector<std::optional<client::Session>> sessions(members);
  in_threads(members, [&](size_t i) {
    auto session = clients[i % clients.size()].open_session({.ttl = 60s});
    ASSERT(session);
    sessions[i].emplace(std::move(*session));
  });
  Watchers watching(*endpoints, watchers);
  std::vector<double> joins;
  std::vector<double> ends;
  for (size_t round = 0; round < rounds; ++round) {
    (void)watching.wait_for_view(1);
    watching.forget();
    std::vector<std::optional<client::Membership>> memberships(members);
    std::atomic<size_t> left{members};
    const Instant begin = clock.now();
    for (size_t i = 0; i < members; ++i) {
      sessions[i]->join(std::string(kGroup), fmt::format("member-{:05}", i),
                        fmt::format("10.0.{}.{}:80", i / 256, i % 256), {},
                        [&memberships, &left, i](std::expected<client::Membership, client::Error> joined) {
                          ASSERT(joined);
                          memberships[i].emplace(std::move(*joined));
                          --left;
                        });
    }
    while (left > 0) std::this_thread::sleep_for(1ms);
    const double joined = milliseconds_between(begin, clock.now());
    auto view = clients[0].view_group(std::string(kGroup));
    ASSERT(view && view->members.size() == members);
    joins.push_back(milliseconds_between(begin, watching.wait_for_view(view->number).back()));

    // Kill one session, which has the same effect as its expiry.
    const size_t victim = round;
    const Instant killed = clock.now();
    ASSERT(clients[0].kill_session(sessions[victim]->id(), {.now = true}));
    const std::vector<Instant> told = watching.wait_for_view(view->number + 1);
    ends.push_back(milliseconds_between(killed, told[told.size() * 99 / 100]));
    fmt::print(
        "{} members joined in {:.0f} ms, all watchers told after {:.0f} ms; of one that ended 99 % after {:.1f} ms\n",
        members, joined, joins.back(), ends.back());
    std::fflush(stdout);
    in_threads(members, [&](size_t i) { memberships[i].reset(); });
    auto again = clients[victim % clients.size()].open_session({.ttl = 60s});
    ASSERT(again);
    sessions[victim].emplace(std::move(*again));
    view = clients[0].view_group(std::string(kGroup));
    ASSERT(view);
    (void)watching.wait_for_view(view->number);
  }
  fmt::print("medians of {}: all joined and told {:.0f} ms, one that ended {:.1f} ms\n", rounds, median(joins),
             median(ends));
  in_threads(members, [&](size_t i) { sessions[i].reset(); });
  return 0;
}

}  // namespace
}  // namespace conclave

int main(int argc, char** argv) {
  CLI::App app("How fast watchers of a group hear of its members.");
  std::string endpoints;
  size_t members = 10'000;
  size_t watchers = 1000;
  size_t rounds = 9;
  app.add_option("--endpoints", endpoints, "of all servers")->required();
  app.add_option("--members", members);
  app.add_option("--watchers", watchers);
  app.add_option("--rounds", rounds);
  CLI11_PARSE(app, argc, argv);
  return conclave::run(endpoints, members, watchers, rounds);
}
