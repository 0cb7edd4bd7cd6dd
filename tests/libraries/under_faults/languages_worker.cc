// The C++ worker of languages_test.py, which describes it: fleet_languages_worker ENDPOINTS RESOURCE ID TTL_SECONDS
#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <cstdlib>
#include <functional>
#include <future>
#include <iostream>
#include <limits>
#include <memory>
#include <mutex>
#include <set>
#include <stdexcept>
#include <string>
#include <thread>
#include <tuple>
#include <utility>
#include <vector>

#include "conclave/client.h"

namespace conclave::client {
namespace {

constexpr std::chrono::milliseconds kStep{50};
constexpr int kSteps = 4;
constexpr int kBurst = 1300;
constexpr size_t kReleaseThreads = 32;
constexpr int kFloodThreads = 70;

// A connection to the guarded resource. The process exits if it breaks.
class Connection {
 public:
  explicit Connection(const std::string& where) : socket_(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    const size_t colon = where.rfind(':');
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(static_cast<uint16_t>(std::stoul(where.substr(colon + 1))));
    if (inet_pton(AF_INET, where.substr(0, colon).c_str(), &address.sin_addr) != 1) std::_Exit(64);
    if (connect(socket_, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) != 0) std::_Exit(1);
  }
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;
  ~Connection() { close(socket_); }

  [[nodiscard]] bool ask(const std::string& line) const {
    if (send(socket_, line.data(), line.size(), MSG_NOSIGNAL) != std::ssize(line)) std::_Exit(1);
    std::string answer;
    for (char byte = 0; byte != '\n'; answer += byte) {
      if (read(socket_, &byte, 1) != 1) std::_Exit(1);
    }
    return answer == "ok\n";
  }

 private:
  int socket_;
};

class FleetWorker {
 public:
  FleetWorker(Client client, std::string resource, std::string id, std::chrono::seconds ttl)
      : client_(std::move(client)), resource_(std::move(resource)), id_(std::move(id)), ttl_(ttl) {}

  [[noreturn]] void lock() {
    for (;; std::this_thread::sleep_for(kStep)) {
      auto session = client_.open_session({.ttl = ttl_});
      for (; session; std::this_thread::sleep_for(kStep)) {
        const auto held = session->lock("fleet-lock");
        if (!held) break;
        visit("lock", held->token(), kSteps, [&] { return held->is_held() && is_far(held->deadline()); });
        std::ignore = client_.kv().commit(
            {.when = {held->guard()}, .puts = {{.key = "fleet-terms/" + std::to_string(held->token()), .value = id_}}});
      }
    }
  }

  [[noreturn]] void serve() {
    for (;; std::this_thread::sleep_for(kStep)) {
      auto worker = client_.serve("fleet-pool", {.ttl = ttl_,
                                                 .assigned =
                                                     [this](const WorkItem& item) {
                                                       const std::scoped_lock guard(mutex_);
                                                       assigned_.push_back(item);
                                                     },
                                                 .wanted =
                                                     [this](const WorkItem& item) {
                                                       const std::scoped_lock guard(mutex_);
                                                       wanted_.emplace(item.name, item.token);
                                                       return false;
                                                     }});
      // A worker that has started lives for as long as the process.
      for (; worker; std::this_thread::sleep_for(kStep)) {
        const std::scoped_lock guard(mutex_);
        for (const WorkItem& item : std::exchange(assigned_, {}))
          std::thread([this, &worker, item] { keep(*worker, item); }).detach();
      }
    }
  }

  [[noreturn]] void work() {
    for (;; std::this_thread::sleep_for(kStep)) {
      if (auto consumer = client_.consume({"fleet-queue"}, {.capacity = 2, .ttl = ttl_})) {
        const std::jthread second([&] { run_tasks(*consumer); });
        run_tasks(*consumer);
      }
    }
  }

  void obey() {
    // A watch's destructor would wait for its blocked callback.
    std::vector<GroupWatch> watches;
    for (std::string word; std::getline(std::cin, word);) {
      std::string answer = word;
      if (word == "callback" || word == "throwing") {
        (word == "callback" ? blocks_ : throws_) = true;
        watches.push_back(sicken());
      } else if (word == "flood") {
        floods_ = true;
        for (int number = 0; number < kFloodThreads; ++number) std::thread([this, number] { flood(number); }).detach();
      } else if (word == "hold") {
        std::thread([this] { hold_for_good(); }).detach();
      } else if (word == "heal") {
        blocks_ = false;
        throws_ = false;
        floods_ = false;
        watches.clear();
      } else if (word == "burst") {
        answer += " " + std::to_string(burst());
      }
      std::cout << answer << '\n' << std::flush;
      // The answer must be out before the process ends.
      if (word == "exit") exits_ = true;
    }
  }

 private:
  // This library leaves it to the application to stop a while before the deadline, which the others do by themselves.
  [[nodiscard]] bool is_far(BootClock::time_point deadline) const { return BootClock::now() + ttl_ / 5 < deadline; }

  void hold_for_good() {
    auto session = client_.open_session({.ttl = ttl_});
    if (!session) return;
    if (const auto held = session->lock("fleet-held/" + id_)) {
      visit("held/" + id_, held->token(), std::numeric_limits<int>::max(),
            [&] { return held->is_held() && is_far(held->deadline()); });
    }
  }

  // Returns once the library has called a callback that is unwell.
  GroupWatch sicken() {
    const auto was_called = std::make_shared<std::atomic<bool>>(false);
    GroupWatch watch = client_.watch_group("fleet-sickness", [this, was_called](const GroupChange&) {
      *was_called = true;
      while (blocks_) std::this_thread::sleep_for(kStep);
      if (throws_) throw std::runtime_error("the callback is sick");
    });
    while (!*was_called) std::this_thread::sleep_for(kStep);
    return watch;
  }

  void flood(int number) {
    // The quota is full, so this is meant to fail.
    for (; floods_; std::this_thread::sleep_for(kStep))
      std::ignore = client_.put_task("fleet-flood", std::to_string(number), "");
  }

  size_t burst() {
    auto session = client_.open_session({.ttl = ttl_});
    if (!session) return 0;
    using Outcome = std::expected<Hold, Error>;
    std::vector<std::future<Outcome>> outcomes;
    for (int number = 0; number < kBurst; ++number) {
      std::promise<Outcome> promise;
      outcomes.push_back(promise.get_future());
      session->lock("fleet-burst/" + id_ + "/" + std::to_string(number), {},
                    [kept = std::move(promise)](Outcome outcome) mutable { kept.set_value(std::move(outcome)); });
    }
    std::vector<Hold> holds;
    for (std::future<Outcome>& future : outcomes) {
      if (Outcome outcome = future.get()) holds.push_back(std::move(*outcome));
    }
    // One release after the other would take minutes on a busy machine.
    std::vector<std::jthread> releasing;
    releasing.reserve(kReleaseThreads);
    for (size_t first = 0; first < kReleaseThreads; ++first) {
      releasing.emplace_back([&holds, first] {
        for (size_t at = first; at < holds.size(); at += kReleaseThreads) std::ignore = holds[at].release();
      });
    }
    return holds.size();
  }

  // Returns whether all steps went through.
  bool visit(const std::string& subject, int64_t token, int steps, const std::function<bool()>& may_work) {
    if (!may_work()) return false;
    const Connection connection(resource_);
    const std::string visitor = " " + std::to_string(token) + " " + id_ + " " + subject + "\n";
    bool is_welcome = connection.ask("enter" + visitor);
    for (int step = 0; is_welcome && step < steps; ++step) {
      std::this_thread::sleep_for(kStep);
      is_welcome = may_work() && connection.ask("write" + visitor);
    }
    return connection.ask("leave" + visitor) && is_welcome;
  }

  void keep(Worker& worker, const WorkItem& item) {
    visit("item/" + item.name, item.token, std::numeric_limits<int>::max(), [&] {
      const bool is_owned = worker.token_of(item.name) == item.token && is_far(worker.deadline());
      const std::scoped_lock guard(mutex_);
      return is_owned && !wanted_.contains({item.name, item.token});
    });
    worker.give_back(item.name, item.token);
  }

  void run_tasks(Consumer& consumer) {
    while (const auto task = consumer.take()) {
      // NOLINTNEXTLINE(concurrency-mt-unsafe): only one thread gets here, and exiting beside the others is the test.
      if (exits_.exchange(false)) std::exit(0);
      const auto may_work = [&] { return consumer.owns(*task) && is_far(consumer.deadline()); };
      if (visit("task/" + task->name, task->token, kSteps, may_work)) {
        std::ignore = client_.kv().commit(
            {.when = {{.key = owner_key(task->queue, task->name), .create_revision = task->token}},
             .puts = {{.key = "fleet-results/" + task->name + "/" + std::to_string(task->token), .value = id_}},
             .erasures = {task->queue + "/" + task->name}});
      }
      // Unless the transaction was applied, the task must run again.
      std::ignore = consumer.give_back(*task);
    }
  }

  Client client_;
  std::string resource_;
  std::string id_;
  std::chrono::seconds ttl_;
  std::mutex mutex_;
  std::vector<WorkItem> assigned_;
  std::set<std::pair<std::string, int64_t>> wanted_;
  std::atomic<bool> blocks_{false};
  std::atomic<bool> throws_{false};
  std::atomic<bool> floods_{false};
  std::atomic<bool> exits_{false};
};

}  // namespace
}  // namespace conclave::client

int main(int argc, char** argv) {
  if (argc != 5) return 64;
  auto options = conclave::client::ClientOptions::from_environment();
  options.endpoints = argv[1];
  auto client = conclave::client::Client::open(options);
  if (!client) return 1;
  conclave::client::FleetWorker worker(std::move(*client), argv[2], argv[3], std::chrono::seconds(std::stoi(argv[4])));
  const std::jthread serving([&] { worker.serve(); });
  const std::jthread working([&] { worker.work(); });
  const std::jthread obeying([&] { worker.obey(); });
  worker.lock();
}
