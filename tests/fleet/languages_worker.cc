// The C++ worker of languages_test.py, which describes it: fleet_languages_worker ENDPOINTS RESOURCE ID
#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cstdlib>
#include <functional>
#include <limits>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <tuple>
#include <utility>

#include "conclave/client.h"

namespace conclave::client {
namespace {

constexpr std::chrono::seconds kTtl{5};
constexpr std::chrono::milliseconds kStep{50};
constexpr int kSteps = 4;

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
  FleetWorker(Client client, std::string resource, std::string id)
      : client_(std::move(client)), resource_(std::move(resource)), id_(std::move(id)) {}

  [[noreturn]] void lock() {
    for (;; std::this_thread::sleep_for(kStep)) {
      auto session = client_.open_session({.ttl = kTtl});
      for (; session; std::this_thread::sleep_for(kStep)) {
        const auto held = session->lock("fleet-lock");
        if (!held) break;
        visit("lock", held->token(), kSteps, [&] { return held->is_held(); });
      }
    }
  }

  [[noreturn]] void serve() {
    for (;; std::this_thread::sleep_for(kStep)) {
      auto worker = client_.serve("fleet-pool", {.ttl = kTtl,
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
      if (auto consumer = client_.consume({"fleet-queue"}, {.capacity = 2, .ttl = kTtl})) {
        const std::jthread second([&] { run_tasks(*consumer); });
        run_tasks(*consumer);
      }
    }
  }

 private:
  // Returns whether all steps went through.
  bool visit(const std::string& subject, int64_t token, int steps, const std::function<bool()>& may_work) {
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
      const bool is_owned = worker.token_of(item.name) == item.token;
      const std::scoped_lock guard(mutex_);
      return is_owned && !wanted_.contains({item.name, item.token});
    });
    worker.give_back(item.name, item.token);
  }

  void run_tasks(Consumer& consumer) {
    while (const auto task = consumer.take()) {
      if (visit("task/" + task->name, task->token, kSteps, [&] { return consumer.owns(*task); })) {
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
  std::mutex mutex_;
  std::vector<WorkItem> assigned_;
  std::set<std::pair<std::string, int64_t>> wanted_;
};

}  // namespace
}  // namespace conclave::client

int main(int argc, char** argv) {
  if (argc != 4) return 64;
  auto client = conclave::client::Client::open({.endpoints = argv[1]});
  if (!client) return 1;
  conclave::client::FleetWorker worker(std::move(*client), argv[2], argv[3]);
  const std::jthread serving([&] { worker.serve(); });
  const std::jthread working([&] { worker.work(); });
  worker.lock();
}
