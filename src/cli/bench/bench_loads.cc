// The loads of `conclave bench`.
#include <algorithm>
#include <cstring>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/random.h"
#include "cli/bench/bench.h"
#include "etcd/lock.pb.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

// The leases must outlast the run, because they are never renewed.
int64_t lease_seconds(const BenchOptions& options) {
  return 120 + std::chrono::ceil<std::chrono::seconds>(options.run_duration).count();
}

// Returns a positive lease id that is very unlikely to be in use.
int64_t random_lease(Random& random) {
  return static_cast<int64_t>(random.next() >> 1 | 1);
}

std::string grant_request(int64_t lease, int64_t seconds) {
  etcdserverpb::LeaseGrantRequest request;
  request.set_id(lease);
  request.set_ttl(seconds);
  return request.SerializeAsString();
}

// A pre-encoded request whose key digits are overwritten for each call.
class KeyedRequest {
 public:
  static constexpr size_t kKeyNumberDigits = 10;
  static std::string key(const BenchOptions& options, size_t number) {
    return fmt::format("{}{:010}", options.prefix, number);
  }

  KeyedRequest(const BenchOptions& options, std::string encoded)
      : encoded_(std::move(encoded)), key_digits_offset_(encoded_.find(key(options, 0)) + options.prefix.size()) {}
  std::string_view with_key_number(uint64_t number) {
    for (size_t i = kKeyNumberDigits; i > 0; --i, number /= 10)
      encoded_[key_digits_offset_ + i - 1] = static_cast<char>('0' + number % 10);
    return encoded_;
  }

 private:
  std::string encoded_;
  size_t key_digits_offset_;
};

class KvLoad final : public BenchLoad {
 public:
  explicit KvLoad(BenchContext& context)
      : context_(context),
        random_(context.options().seed),
        lease_ids_(static_cast<uint64_t>(to_nanoseconds(context.now()))) {
    etcdserverpb::PutRequest put;
    put.set_key(KeyedRequest::key(context_.options(), 0));
    put.set_value(std::string(context.options().value_bytes, 'v'));
    put_request_ = std::make_unique<KeyedRequest>(context.options(), put.SerializeAsString());
    etcdserverpb::RangeRequest range;
    range.set_key(KeyedRequest::key(context_.options(), 0));
    range_request_ = std::make_unique<KeyedRequest>(context.options(), range.SerializeAsString());
  }
  void prepare(std::function<void()> ready) override {
    if (context_.options().fills_keys) return fill(std::move(ready));
    if (context_.options().workload != "get") return ready();
    // Only some of the keys are created, because hits and misses cost about the same.
    context_.for_each(
        std::min<size_t>(context_.options().keys, 10'000),
        [this](size_t index, std::function<void()> done) {
          context_.call(index, rpc::etcd::kv::kPut.path, put_request_->with_key_number(index),
                        [done = std::move(done)](bool, ByteView) { done(); });
        },
        std::move(ready));
  }
  void begin() override {
    const std::string& workload = context_.options().workload;
    for (size_t client = 0; client < context_.options().clients; ++client) {
      if (workload == "get") {
        run(client, rpc::etcd::kv::kRange.path, *range_request_);
      } else if (workload == "lease") {
        grant(client);
      } else {
        run(client, rpc::etcd::kv::kPut.path, *put_request_);
      }
    }
  }

 private:
  void fill(std::function<void()> ready) {
    const BenchOptions& options = context_.options();
    const size_t per_batch = options.puts_per_batch();
    context_.for_each((options.keys + per_batch - 1) / per_batch,
                      [this, &options, per_batch](size_t batch, std::function<void()> done) {
                        etcdserverpb::TxnRequest request;
                        for (size_t key = batch * per_batch; key < std::min(options.keys, (batch + 1) * per_batch);
                             ++key) {
                          etcdserverpb::PutRequest& put = *request.add_success()->mutable_request_put();
                          put.set_key(KeyedRequest::key(options, key));
                          put.set_value(std::string(options.value_bytes, 'v'));
                        }
                        put_batch(batch, request.SerializeAsString(), std::move(done));
                      },
                      std::move(ready));
  }
  void put_batch(size_t client, const std::string& request, std::function<void()> done) {
    context_.call(client, rpc::etcd::kv::kTxn.path, request,
                  [this, client, request, done = std::move(done)](bool ok, ByteView) {
                    if (!ok) return put_batch(client, request, done);
                    done();
                  });
  }
  void run(size_t client, std::string_view path, KeyedRequest& request) {
    const Instant from = context_.now();
    context_.call(client, path, request.with_key_number(random_.below(context_.options().keys)),
                  [this, client, path, &request, from](bool ok, ByteView) {
                    if (ok) context_.meter().done(context_.now() - from);
                    run(client, path, request);
                  });
  }
  void grant(size_t client) {
    const Instant from = context_.now();
    const int64_t lease = random_lease(lease_ids_);
    context_.call(client, rpc::etcd::lease::kLeaseGrant.path, grant_request(lease, lease_seconds(context_.options())),
                  [this, client, lease, from](bool ok, ByteView) {
                    if (!ok) return grant(client);
                    etcdserverpb::PutRequest put;
                    put.set_key(KeyedRequest::key(context_.options(), random_.below(context_.options().keys)));
                    put.set_lease(lease);
                    context_.call(client, rpc::etcd::kv::kPut.path, put.SerializeAsString(),
                                  [this, client, from](bool put_ok, ByteView) {
                                    if (put_ok) context_.meter().done(context_.now() - from);
                                    grant(client);
                                  });
                  });
  }

  BenchContext& context_;
  Random random_;
  Random lease_ids_;  // These differ between runs, because the leases of the last run may still exist.
  std::unique_ptr<KeyedRequest> put_request_;
  std::unique_ptr<KeyedRequest> range_request_;
};

// In the "own" workload, an operation is a lock and its unlock. In "contended", it is one grant, and its latency is the
// time since the previous grant.
class LockLoad final : public BenchLoad {
 public:
  explicit LockLoad(BenchContext& context)
      : context_(context), is_contended_(context.options().workload == "contended") {
    Random random(static_cast<uint64_t>(to_nanoseconds(context.now())));
    const uint64_t run = random.next();
    for (size_t i = 0; i < context.options().clients; ++i) {
      Client client{.lease = random_lease(random), .lock_request = {}, .unlock_request = {}};
      v3lockpb::LockRequest lock;
      lock.set_name(is_contended_ ? fmt::format("{}lock/{:x}", context.options().prefix, run)
                                  : fmt::format("{}lock/{:x}/{}", context.options().prefix, run, i));
      lock.set_lease(client.lease);
      v3lockpb::UnlockRequest unlock;
      unlock.set_key(fmt::format("{}/{:x}", lock.name(), static_cast<uint64_t>(client.lease)));
      client.lock_request = lock.SerializeAsString();
      client.unlock_request = unlock.SerializeAsString();
      clients_.push_back(std::move(client));
    }
  }
  void prepare(std::function<void()> ready) override {
    context_.for_each(
        clients_.size(),
        [this](size_t index, std::function<void()> done) {
          context_.call(index, rpc::etcd::lease::kLeaseGrant.path,
                        grant_request(clients_[index].lease, lease_seconds(context_.options())),
                        [done = std::move(done)](bool, ByteView) { done(); });
        },
        std::move(ready));
  }
  void begin() override {
    last_grant_at_ = context_.now();
    for (size_t i = 0; i < clients_.size(); ++i) lock(i);
  }

 private:
  struct Client {
    int64_t lease;
    std::string lock_request;
    std::string unlock_request;
  };

  void lock(size_t index) {
    const Instant from = context_.now();
    context_.call(index, rpc::etcd::lock::kLock.path, clients_[index].lock_request,
                  [this, index, from](bool ok, ByteView) {
                    if (!ok) return lock(index);
                    if (is_contended_) {
                      const Instant now = context_.now();
                      context_.meter().done(now - std::exchange(last_grant_at_, now));
                    }
                    unlock(index, from);
                  });
  }
  void unlock(size_t index, Instant from) {
    context_.call(index, rpc::etcd::lock::kUnlock.path, clients_[index].unlock_request,
                  [this, index, from](bool ok, ByteView) {
                    if (!ok) return unlock(index, from);
                    if (!is_contended_) context_.meter().done(context_.now() - from);
                    lock(index);
                  });
  }

  BenchContext& context_;
  const bool is_contended_;
  std::vector<Client> clients_;
  Instant last_grant_at_;
};

// Whether an encoded WatchResponse has events (field 11), without decoding them.
bool has_events(ByteView message) {
  ByteReader reader(message);
  while (reader.ok() && !reader.rest().empty()) {
    const uint64_t tag = reader.varint();
    if (tag == (11 << 3 | 2)) return true;
    if ((tag & 7) == 2) {
      reader.sized();
    } else if ((tag & 7) == 0) {
      reader.varint();
    } else {
      return false;
    }
  }
  return false;
}

// Each put is sent after all watchers have received the previous one.
class WatchLoad final : public BenchLoad {
 public:
  explicit WatchLoad(BenchContext& context) : context_(context) {
    Random random(static_cast<uint64_t>(to_nanoseconds(context.now())));
    key_ = fmt::format("{}watched/{:x}", context.options().prefix, random.next());
  }
  void prepare(std::function<void()> ready) override {
    etcdserverpb::WatchRequest create;
    create.mutable_create_request()->set_key(key_);
    request_ = create.SerializeAsString();
    context_.for_each(
        context_.options().watchers,
        [this](size_t index, std::function<void()> done) {
          auto call = context_.channel(index).open(
              rpc::etcd::watch::kWatch.path,
              {.on_message =
                   [this, created = false, done = std::move(done)](ByteView message) mutable {
                     if (!std::exchange(created, true)) return done();
                     if (has_events(message)) on_delivered();
                   },
               .on_finished = [this](const net::GrpcStatus& status) { context_.meter().record_failure(status); }});
          call->send(request_);
          calls_.push_back(std::move(call));
        },
        std::move(ready));
  }
  void begin() override { put(); }

 private:
  void put() {
    etcdserverpb::PutRequest request;
    request.set_key(key_);
    request.set_value(fmt::format("{}", ++put_count_));
    pending_deliveries_ = calls_.size();
    put_started_at_ = context_.now();
    context_.call(0, rpc::etcd::kv::kPut.path, request.SerializeAsString(), [this](bool ok, ByteView) {
      if (!ok) put();
    });
  }
  void on_delivered() {
    if (--pending_deliveries_ > 0) return;
    context_.meter().done(context_.now() - put_started_at_);
    put();
  }

  BenchContext& context_;
  std::string key_;
  std::string request_;
  std::vector<std::unique_ptr<net::ClientCall>> calls_;
  uint64_t put_count_ = 0;
  size_t pending_deliveries_ = 0;
  Instant put_started_at_;
};

// Sends one write at a time. If it is slow, another attempt goes to the next endpoint, and the first success ends the
// gap. A dead or leaderless server therefore cannot hide that another one is serving.
class FailoverLoad final : public BenchLoad {
 public:
  explicit FailoverLoad(BenchContext& context) : context_(context) {}
  void begin() override {
    last_write_at_ = context_.now();
    next();
  }

 private:
  static constexpr Duration kHedgeDelay = 20ms;
  static constexpr Duration kAttemptTimeout = 5s;
  // Gaps of at least this length are printed individually.
  static constexpr Duration kReportedGapMin = 50ms;

  void next() {
    ++write_number_;
    attempt();
  }
  void attempt() {
    etcdserverpb::PutRequest put;
    put.set_key(context_.options().prefix + "failover");
    put.set_value(fmt::format("{}", write_number_));
    const size_t endpoint = endpoint_;
    context_.channel(endpoint).call(rpc::etcd::kv::kPut.path, put.SerializeAsString(), kAttemptTimeout,
                                    [this, endpoint, write = write_number_](const net::GrpcStatus& status, ByteView) {
                                      if (!status.ok() || write != write_number_) return;
                                      endpoint_ = endpoint;
                                      on_written();
                                    });
    timer_ = context_.loop().call_at(context_.loop().now() + kHedgeDelay, [this] {
      endpoint_ = (endpoint_ + 1) % context_.options().endpoints.size();
      attempt();
    });
  }
  void on_written() {
    context_.loop().cancel(timer_);
    const Instant now = context_.now();
    const Duration gap = now - std::exchange(last_write_at_, now);
    context_.meter().done(gap);
    if (gap >= kReportedGapMin) {
      fmt::print("gap {:.1f} ms\n", std::chrono::duration<double, std::milli>(gap).count());
      std::fflush(stdout);
    }
    next();
  }

  BenchContext& context_;
  uint64_t write_number_ = 0;
  size_t endpoint_ = 0;
  Instant last_write_at_;
  net::TimerId timer_ = 0;
};

}  // namespace

std::unique_ptr<BenchLoad> make_kv_load(BenchContext& context) {
  return std::make_unique<KvLoad>(context);
}
std::unique_ptr<BenchLoad> make_lock_load(BenchContext& context) {
  return std::make_unique<LockLoad>(context);
}
std::unique_ptr<BenchLoad> make_watch_load(BenchContext& context) {
  return std::make_unique<WatchLoad>(context);
}
std::unique_ptr<BenchLoad> make_failover_load(BenchContext& context) {
  return std::make_unique<FailoverLoad>(context);
}

}  // namespace conclave::cli
