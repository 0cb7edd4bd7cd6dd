// The load generators of `conclave bench`. Closed-loop clients share one event loop. Requests are encoded once and
// responses are only counted, so that the generator is not the bottleneck.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "cli/bench/histogram.h"
#include "cli/calls/endpoints.h"
#include "env/posix/clock.h"
#include "net/client.h"
#include "net/loop/loop.h"

namespace conclave::cli {

struct BenchOptions {
  std::vector<Endpoint> endpoints;
  std::string token;  // empty without access control
  std::string workload;
  std::string prefix = "bench/";
  size_t clients = 16;
  size_t connections = 16;
  Duration run_duration = std::chrono::seconds(10);
  size_t keys = 100'000;
  bool fills_keys = false;  // all keys are created before the run
  size_t value_bytes = 64;
  size_t watchers = 1000;
  size_t backlog_tasks = 1000;  // the number of tasks kept waiting in the queue
  size_t worker_capacity = 64;
  bool keeps_queue = false;
  uint64_t seed = 1;

  // The number of puts in each transaction that prepares a load.
  [[nodiscard]] size_t puts_per_batch() const {
    return std::clamp<size_t>((size_t{16} << 10) / (value_bytes + 1), 1, 100);
  }
};

// Collects the results of a run. It counts only while `is_measuring` is set.
struct BenchMeter {
  Histogram latency;
  uint64_t operations = 0;
  uint64_t errors = 0;
  std::optional<Failure> refusal;  // an access control error, which aborts the run
  std::string first_error;
  bool is_measuring = false;

  void done(Duration took) {
    if (!is_measuring) return;
    ++operations;
    latency.add(took);
  }
  void record_failure(const net::GrpcStatus& status);
  // Accounts for the time from the last completed operation to the end of the run.
  void record_final_silence(Duration silence);
};

// The loop, channels and meter that the clients of a run share. It is not thread-safe.
class BenchContext {
 public:
  explicit BenchContext(const BenchOptions& options);
  [[nodiscard]] const BenchOptions& options() const { return options_; }
  // Returns a client's channel. Channels are assigned to the endpoints round-robin.
  [[nodiscard]] net::Channel& channel(size_t client) { return *channels_[client % channels_.size()]; }
  [[nodiscard]] net::Loop& loop() { return loop_; }
  [[nodiscard]] Instant now() { return clock_.now(); }
  [[nodiscard]] BenchMeter& meter() { return meter_; }
  // Makes a call and then invokes `next`. A failure is counted, and delays `next` briefly.
  void call(size_t client, std::string_view path, std::string_view request,
            std::move_only_function<void(bool ok, ByteView response)> next);
  // Calls `make` for each index below `count`, with a few hundred in flight, and then calls `ready`.
  void for_each(size_t count, std::function<void(size_t index, std::function<void()> done)> make,
                std::function<void()> ready);

 private:
  const BenchOptions options_;
  env::PosixClock clock_;
  net::Loop loop_{clock_};
  std::vector<std::unique_ptr<net::Channel>> channels_;
  BenchMeter meter_;
};

class BenchLoad {
 public:
  virtual ~BenchLoad() = default;
  // Sets up whatever the load needs, such as leases or watches, and then calls `ready`.
  // NOLINTNEXTLINE(performance-unnecessary-value-param): others keep it
  virtual void prepare(std::function<void()> ready) { ready(); }
  virtual void begin() = 0;
  // Removes what must not outlive the run. It may run the loop, which has stopped.
  virtual void clean_up() {}
};

[[nodiscard]] std::unique_ptr<BenchLoad> make_kv_load(BenchContext& context);
[[nodiscard]] std::unique_ptr<BenchLoad> make_lock_load(BenchContext& context);
[[nodiscard]] std::unique_ptr<BenchLoad> make_session_lock_load(BenchContext& context);
[[nodiscard]] std::unique_ptr<BenchLoad> make_queue_load(BenchContext& context);
[[nodiscard]] std::unique_ptr<BenchLoad> make_watch_load(BenchContext& context);
// Writes through all endpoints in turn, and records the gaps between acknowledged writes as latencies.
[[nodiscard]] std::unique_ptr<BenchLoad> make_failover_load(BenchContext& context);

}  // namespace conclave::cli
