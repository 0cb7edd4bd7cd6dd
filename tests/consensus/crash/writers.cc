// The client workload for kill_loop.py. Each writer increments its own key with a compare-and-swap, so a write with an
// unknown outcome is safe to retry. Every acknowledged value must survive the kills.
//
// Usage: writers ENDPOINTS [CLIENTS]
//
// Commands on standard input:
//   mark    prints the longest gap between acknowledgements, and their count, since the previous mark
//   check   verifies all keys with linearizable reads through each reachable endpoint
//   stop    stops the writers, checks once more and exits with status 0
//
// On the first violation, the program prints it and exits with status 1.
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include <fmt/format.h>

#include "cli/calls/endpoints.h"
#include "cli/calls/prefix.h"
#include "env/posix/clock.h"
#include "etcd/rpc.pb.h"
#include "net/client.h"
#include "net/loop/loop.h"

namespace conclave::crash {
namespace {

using namespace std::chrono_literals;

constexpr std::string_view kTxnPath = "/etcdserverpb.KV/Txn";
constexpr std::string_view kRangePath = "/etcdserverpb.KV/Range";
// After this timeout a request is retried on another server, because it may have been forwarded to a dead leader.
constexpr Duration kWriteTimeout = 200ms;
constexpr Duration kReadTimeout = 1s;
constexpr Duration kPauseAfterFailure = 5ms;
// With two of three servers running, an outage of this length is a violation.
constexpr Duration kOutageMax = 60s;

void print_line(const std::string& line) {
  std::fwrite(line.data(), 1, line.size(), stdout);
  std::fputc('\n', stdout);
  std::fflush(stdout);
}

[[noreturn]] void violation(const std::string& what) {
  print_line("VIOLATION " + what);
  std::_Exit(1);
}

// The acknowledged state of one key.
struct Record {
  std::string key;
  uint64_t acknowledged = 0;  // the last acknowledged value
  int64_t revision = 0;       // the revision of that write
};

// The state acknowledged when a read starts. The read must not return anything older.
struct ReadLowerBound {
  int64_t revision = 0;
  std::vector<uint64_t> acknowledged;
};

class Workload {
 public:
  Workload(const std::vector<cli::Endpoint>& endpoints, size_t clients) {
    const auto run = static_cast<uint64_t>(to_nanoseconds(clock_.now()));
    prefix_ = fmt::format("crash/{:x}/", run);
    for (const cli::Endpoint& endpoint : endpoints) {
      // Reads use separate connections so that they do not queue behind writes.
      write_channels_.push_back(endpoint.make_channel(loop_));
      read_channels_.push_back(endpoint.make_channel(loop_));
    }
    terms_.resize(endpoints.size());
    for (size_t i = 0; i < clients; ++i) records_.push_back({.key = fmt::format("{}{:04}", prefix_, i)});
  }

  void run() {
    loop_.post([this] {
      last_ack_ = clock_.now();
      for (size_t i = 0; i < records_.size(); ++i) write(i, i % write_channels_.size());
      watch_for_outage();
    });
    std::thread commands([this]() noexcept {
      for (std::string line; std::getline(std::cin, line);) {
        loop_.post([this, line] { command(line); });
        if (line == "stop") return;
      }
      std::_Exit(1);  // standard input was closed
    });
    loop_.run();
    commands.join();
  }

 private:
  void command(const std::string& line) {
    if (line == "mark") {
      const Duration gap = std::max(longest_gap_, clock_.now() - last_ack_);
      print_line(fmt::format("mark gap_ms={:.1f} acknowledged={}",
                             std::chrono::duration<double, std::milli>(gap).count(), std::exchange(acknowledged_, 0)));
      longest_gap_ = Duration::zero();  // an ongoing gap is reported again with its full length
    } else if (line == "check") {
      check([] {});
    } else if (line == "stop") {
      stopping_ = true;
      check([this] { loop_.stop(); });
    } else {
      violation("unknown command " + line);
    }
  }

  void watch_for_outage() {
    if (!stopping_ && clock_.now() - last_ack_ > kOutageMax) violation("no write was acknowledged for a minute");
    loop_.call_at(loop_.now() + 1s, [this] { watch_for_outage(); });
  }

  [[nodiscard]] std::string request(const Record& record) const {
    etcdserverpb::TxnRequest request;
    etcdserverpb::Compare& compare = *request.add_compare();
    compare.set_target(etcdserverpb::Compare::MOD);
    compare.set_key(record.key);
    compare.set_mod_revision(record.revision);
    etcdserverpb::PutRequest& put = *request.add_success()->mutable_request_put();
    put.set_key(record.key);
    put.set_value(fmt::format("{}", record.acknowledged + 1));
    request.add_failure()->mutable_request_range()->set_key(record.key);
    return request.SerializeAsString();
  }

  void write(size_t client, size_t endpoint) {
    if (stopping_) return;
    const int64_t lower_bound = revision_;
    write_channels_[endpoint]->call(
        kTxnPath, request(records_[client]), kWriteTimeout,
        [this, client, endpoint, lower_bound](const net::GrpcStatus& status, ByteView message) {
          if (status.ok()) {
            on_write_response(client, endpoint, lower_bound, message);
            return write(client, endpoint);
          }
          loop_.call_at(loop_.now() + kPauseAfterFailure,
                        [this, client, endpoint] { write(client, (endpoint + 1) % write_channels_.size()); });
        });
  }

  // Handles a write's response. The value was written either by this attempt or by an earlier one that timed out.
  void on_write_response(size_t client, size_t endpoint, int64_t lower_bound, ByteView message) {
    etcdserverpb::TxnResponse response;
    if (!response.ParseFromArray(message.data(), static_cast<int>(message.size()))) violation("unreadable answer");
    check_header(endpoint, lower_bound, response.header());
    Record& record = records_[client];
    const uint64_t next = record.acknowledged + 1;
    if (response.succeeded()) {
      record.revision = response.header().revision();
    } else {
      const auto& range = response.responses(0).response_range();
      if (range.kvs_size() != 1) violation(fmt::format("{} is gone, {} was acknowledged", record.key, next - 1));
      const mvccpb::KeyValue& kv = range.kvs(0);
      if (kv.value() != fmt::format("{}", next) || kv.mod_revision() <= record.revision) {
        violation(fmt::format("{} is {} at revision {} where {} is being written after revision {}", record.key,
                              kv.value(), kv.mod_revision(), next, record.revision));
      }
      record.revision = kv.mod_revision();
    }
    record.acknowledged = next;
    const Instant now = clock_.now();
    longest_gap_ = std::max(longest_gap_, now - last_ack_);
    last_ack_ = now;
    ++acknowledged_;
  }

  // Checks that revisions never decrease across the cluster, and that terms never decrease on one server.
  void check_header(size_t endpoint, int64_t lower_bound, const etcdserverpb::ResponseHeader& header) {
    if (header.revision() < lower_bound) {
      violation(fmt::format("revision {} after {} had been seen", header.revision(), lower_bound));
    }
    if (header.raft_term() < terms_[endpoint]) {
      violation(fmt::format("term {} after {} at one server", header.raft_term(), terms_[endpoint]));
    }
    if (cluster_ != 0 && cluster_ != header.cluster_id()) violation("the cluster's id changed");
    cluster_ = header.cluster_id();
    terms_[endpoint] = header.raft_term();
    revision_ = std::max(revision_, header.revision());
  }

  // Verifies the keys through each endpoint in turn. At least one endpoint must respond.
  void check(std::function<void()> done) {
    struct Progress {
      size_t endpoint = 0;
      size_t on_write_response = 0;
      Instant end;
      std::function<void()> done;
    };
    read(std::make_shared<Progress>(Progress{.end = clock_.now() + kOutageMax, .done = std::move(done)}));
  }
  template <class Progress>
  void read(const std::shared_ptr<Progress>& progress) {
    if (progress->endpoint == read_channels_.size()) {
      if (progress->on_write_response > 0) {
        print_line(fmt::format("checked keys={} endpoints={} revision={}", records_.size(), progress->on_write_response,
                               revision_));
        return progress->done();
      }
      if (clock_.now() > progress->end) violation("no server answered a read for a minute");
      progress->endpoint = 0;
      loop_.call_at(loop_.now() + kPauseAfterFailure, [this, progress] { read(progress); });
      return;
    }
    etcdserverpb::RangeRequest request;
    request.set_key(prefix_);
    request.set_range_end(cli::end_of_prefix(prefix_));
    ReadLowerBound lower_bound{.revision = revision_, .acknowledged = {}};
    for (const Record& record : records_) lower_bound.acknowledged.push_back(record.acknowledged);
    const size_t endpoint = progress->endpoint++;
    read_channels_[endpoint]->call(kRangePath, request.SerializeAsString(), kReadTimeout,
                                   [this, progress, endpoint, lower_bound = std::move(lower_bound)](
                                       const net::GrpcStatus& status, ByteView message) {
                                     if (status.ok()) {
                                       compare(endpoint, lower_bound, message);
                                       ++progress->on_write_response;
                                     }
                                     read(progress);
                                   });
  }

  void compare(size_t endpoint, const ReadLowerBound& lower_bound, ByteView message) {
    etcdserverpb::RangeResponse response;
    if (!response.ParseFromArray(message.data(), static_cast<int>(message.size()))) violation("unreadable answer");
    check_header(endpoint, lower_bound.revision, response.header());
    std::map<std::string, const mvccpb::KeyValue*> found;
    for (const mvccpb::KeyValue& kv : response.kvs()) found[kv.key()] = &kv;
    for (size_t i = 0; i < records_.size(); ++i) {
      const auto kv = found.find(records_[i].key);
      if (kv == found.end()) {
        if (lower_bound.acknowledged[i] > 0) violation(fmt::format("{} is missing", records_[i].key));
        continue;
      }
      const uint64_t value = std::strtoull(kv->second->value().c_str(), nullptr, 10);
      if (value < lower_bound.acknowledged[i]) {
        violation(fmt::format("{} is {}, {} was acknowledged", records_[i].key, value, lower_bound.acknowledged[i]));
      }
      // The key's version shows that each value was written exactly once.
      if (static_cast<uint64_t>(kv->second->version()) != value) {
        violation(fmt::format("{} is {} and was written {} times", records_[i].key, value, kv->second->version()));
      }
      if (value == records_[i].acknowledged && kv->second->mod_revision() != records_[i].revision) {
        violation(fmt::format("{} is {} at revision {}, acknowledged at {}", records_[i].key, value,
                              kv->second->mod_revision(), records_[i].revision));
      }
    }
  }

  env::PosixClock clock_;
  net::Loop loop_{clock_};
  std::string prefix_;
  std::vector<std::unique_ptr<net::Channel>> write_channels_;
  std::vector<std::unique_ptr<net::Channel>> read_channels_;
  std::vector<Record> records_;
  std::vector<uint64_t> terms_;  // the highest term seen from each endpoint
  uint64_t cluster_ = 0;
  int64_t revision_ = 0;  // the highest revision seen by any writer
  Instant last_ack_;
  Duration longest_gap_{};
  uint64_t acknowledged_ = 0;  // writes acknowledged since the last `mark` command
  bool stopping_ = false;
};

int run(int argc, char** argv) {
  if (argc < 2 || argc > 3) {
    fmt::print(stderr, "writers ENDPOINTS [CLIENTS]\n");
    return 64;
  }
  auto endpoints = cli::load_endpoints(argv[1], {});
  if (!endpoints) {
    fmt::print(stderr, "writers: {}\n", endpoints.error().message);
    return 64;
  }
  Workload world(*endpoints, argc == 3 ? std::strtoul(argv[2], nullptr, 10) : 16);
  world.run();
  return 0;
}

}  // namespace
}  // namespace conclave::crash

int main(int argc, char** argv) {
  return conclave::crash::run(argc, argv);
}
