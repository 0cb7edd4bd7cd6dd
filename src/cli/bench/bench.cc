// Implements `conclave bench`: its flags, the run of a load, and the report.
#include "cli/bench/bench.h"

#include <algorithm>
#include <cmath>
#include <csignal>
#include <cstdio>
#include <utility>

#include <fmt/format.h>

#include "base/reasons.h"
#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/framework/event_waiter.h"
#include "cli/framework/exit_code.h"
#include "cli/output/json.h"
#include "etcd/rpc.pb.h"
#include "server/build.h"
#include "text/plural.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

// This pause keeps clients from flooding a server that is down.
constexpr Duration kPauseAfterFailure = 10ms;
constexpr Duration kCallTimeout = 30s;
// A run that ends with this long a silence has an error.
constexpr Duration kOutageMin = 1s;
constexpr Duration kSignalPollInterval = 100ms;
constexpr size_t kPrepareConcurrency = 256;

// The run is aborted if setting up the load takes longer than this.
Duration prepare_timeout(const BenchOptions& options) {
  return 60s + (options.fills_keys ? static_cast<int64_t>(options.keys) * 100us : 0us);
}

double milliseconds(Duration duration) {
  return std::chrono::duration<double, std::milli>(duration).count();
}

// The warm-up is not measured. It lets connections open and caches fill.
Duration warm_up_duration(const BenchOptions& options) {
  return std::clamp<Duration>(options.run_duration / 10, 200ms, 2s);
}

void print(const BenchOptions& options, const BenchMeter& meter, bool json) {
  const double seconds = std::chrono::duration<double>(options.run_duration).count();
  const double rate = static_cast<double>(meter.operations) / seconds;
  const auto at = [&](double share) { return milliseconds(meter.latency.quantile(share)); };
  fmt::print("{}: {:.0f}/s in {:.1f} s; p50 {:.3f} ms, p90 {:.3f}, p99 {:.3f}, p99.9 {:.3f}, max {:.3f}; {}\n",
             options.workload, rate, seconds, at(0.5), at(0.9), at(0.99), at(0.999), milliseconds(meter.latency.max()),
             format_count(meter.errors, "error"));
  if (meter.errors > 0) fmt::print("first error: {}\n", meter.first_error);
  if (!json) return;
  const auto rounded = [](double value, double steps) { return std::round(value * steps) / steps; };
  print_json(Json::object({{"workload", options.workload},
                           {"ops_per_s", rounded(rate, 10)},
                           {"operations", meter.operations},
                           {"p50_ms", rounded(at(0.5), 1e4)},
                           {"p90_ms", rounded(at(0.9), 1e4)},
                           {"p99_ms", rounded(at(0.99), 1e4)},
                           {"p999_ms", rounded(at(0.999), 1e4)},
                           {"max_ms", rounded(milliseconds(meter.latency.max()), 1e4)},
                           {"errors", meter.errors}}));
}

// Runs the loop until it stops or a signal asks the process to end. Returns that signal, or 0. Afterwards signals
// have their usual effect again, so a second Ctrl-C does not wait for the clean-up.
int run_until_signal(net::Loop& loop) {
  sigset_t usual_mask;
  pthread_sigmask(SIG_BLOCK, nullptr, &usual_mask);
  const EventWaiter waiter;
  int signal = 0;
  net::TimerId timer{};
  const std::function<void()> poll = [&] {
    const int received = waiter.wait(Instant()).signal;
    if (is_termination_signal(received)) {
      signal = received;
      loop.stop();
    }
    timer = loop.call_at(loop.now() + kSignalPollInterval, poll);
  };
  timer = loop.call_at(loop.now(), poll);
  loop.run();
  loop.cancel(timer);
  pthread_sigmask(SIG_SETMASK, &usual_mask, nullptr);
  return signal;
}

Outcome<> run(const BenchOptions& options, bool json, std::unique_ptr<BenchLoad> (*make)(BenchContext&)) {
  BenchContext context(options);
  const std::unique_ptr<BenchLoad> load = make(context);
  net::Loop& loop = context.loop();
  bool prepared = false;
  Instant last_progress_at;
  uint64_t operations_seen = 0;
  net::TimerId end = loop.call_at(loop.now() + prepare_timeout(options), [&] { loop.stop(); });
  loop.post([&] {
    load->prepare([&] {
      prepared = true;
      loop.cancel(end);
      load->begin();
      const Instant from = loop.now() + warm_up_duration(options);
      last_progress_at = from;
      loop.call_at(from, [&] { context.meter().is_measuring = true; });
      end = loop.call_at(from + options.run_duration, [&] {
        context.meter().is_measuring = false;
        loop.stop();
      });
    });
  });
  loop.add_turn_end_callback([&](Instant now) {
    if (std::exchange(operations_seen, context.meter().operations) < context.meter().operations) last_progress_at = now;
    if (context.meter().refusal) loop.stop();
  });
  const int signal = run_until_signal(loop);
  loop.cancel(end);
  if (const auto& refusal = context.meter().refusal) return std::unexpected(*refusal);
  if (signal != 0) {
    load->clean_up();
    std::raise(signal);
    return exit_with(128 + signal);  // A container's first process does not die of its own signal.
  }
  if (!prepared) {
    load->clean_up();
    return failed(kUnavailable, fmt::format("the load could not be prepared: {}", context.meter().first_error));
  }
  context.meter().record_final_silence(loop.now() - last_progress_at);
  print(options, context.meter(), json);
  std::fflush(stdout);
  load->clean_up();
  return exit_with(context.meter().operations == 0 ? kUnavailable : kOk);
}

// Logs in once, so that the load sends a token as client libraries do. If no user is given, it fails if the cluster
// requires a login, and otherwise returns an empty token.
std::expected<std::string, Failure> token_for(std::vector<Endpoint> servers, Duration timeout) {
  const auto credentials = servers.front().credentials;
  for (Endpoint& server : servers) server.credentials = nullptr;
  Endpoints endpoints(std::move(servers));
  RETURN_IF_ERROR(endpoints.choose_cluster(timeout));
  if (!credentials) {
    const Answer answer = endpoints.call(rpc::etcd::maintenance::kStatus.path, {}, RetryPolicy::kIdempotent, timeout);
    if (client::is_unauthenticated(answer.status)) return std::unexpected(endpoints.failure_from_status(answer));
    return "";
  }
  etcdserverpb::AuthenticateRequest request;
  request.set_name(credentials->user);
  request.set_password(credentials->password);
  const auto log_in = [&] {
    return endpoints.ask(rpc::etcd::auth::kAuthenticate, request, RetryPolicy::kIdempotent, timeout);
  };
  auto answer = log_in();
  if (!answer && answer.error().reason == reason::kWrongPassword && !credentials->untrimmed_password.empty()) {
    request.set_password(credentials->untrimmed_password);
    answer = log_in();
  }
  if (answer) return answer->token();
  if (answer.error().reason == reason::kAuthNotEnabled) return "";
  return std::unexpected(answer.error());
}

struct Arguments {
  ConnectionFlags common;
  BenchOptions options;
  bool json = false;
};

}  // namespace

void BenchMeter::record_failure(const net::GrpcStatus& status) {
  if (first_error.empty()) first_error = fmt::format("{} (gRPC code {})", status.message, status.code);
  if (is_measuring) ++errors;
  if (!refusal && client::is_access_refusal(status))
    refusal = access_failure(client::reason_of(status), status.message);
}

// The clients have waited at least this long, and an outage that lasts to the end would otherwise leave no trace.
void BenchMeter::record_final_silence(Duration silence) {
  if (silence <= latency.max()) return;
  latency.add(silence);
  if (silence < kOutageMin || errors > 0) return;
  errors = 1;
  first_error = fmt::format("no operation completed in the last {:.0f} ms", milliseconds(silence));
}

BenchContext::BenchContext(const BenchOptions& options) : options_(options) {
  for (size_t i = 0; i < options_.connections; ++i) {
    const Endpoint& endpoint = options_.endpoints[i % options_.endpoints.size()];
    channels_.push_back(endpoint.make_channel(loop_));
    channels_.back()->set_metadata("token", options_.token);
    if (endpoint.cluster) channels_.back()->set_cluster(endpoint.cluster->text());
  }
}

void BenchContext::call(size_t client, std::string_view path, std::string_view request,
                        std::move_only_function<void(bool ok, ByteView response)> next) {
  channel(client).call(path, request, kCallTimeout,
                       [this, next = std::move(next)](const net::GrpcStatus& status, ByteView response) mutable {
                         if (status.ok()) return next(true, response);
                         meter_.record_failure(status);
                         loop_.call_at(loop_.now() + kPauseAfterFailure,
                                       [next = std::move(next)]() mutable { next(false, {}); });
                       });
}

void BenchContext::for_each(size_t count, std::function<void(size_t index, std::function<void()> done)> make,
                            std::function<void()> ready) {
  struct State {
    size_t started = 0;
    size_t finished = 0;
    std::function<void(size_t, std::function<void()>)> make;
    std::function<void()> ready;
  };
  const auto state = std::make_shared<State>(State{.make = std::move(make), .ready = std::move(ready)});
  const auto start_one = std::make_shared<std::function<void()>>();
  *start_one = [this, state, count, weak = std::weak_ptr(start_one)] {
    const auto self = weak.lock();
    state->make(state->started++, [this, state, count, self] {
      if (++state->finished == count) return loop_.post(state->ready);
      if (state->started < count) (*self)();
    });
  };
  const size_t first = std::min(count, kPrepareConcurrency);
  for (size_t i = 0; i < first; ++i) (*start_one)();
}

void add_bench(const Command& top) {
  const Command bench = top.add_subcommand("bench", "benchmark a cluster; writes keys under bench/");
  bench.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  BenchOptions& options = arguments->options;
  const auto verb = [&](const char* name, const char* text, std::unique_ptr<BenchLoad> (*make)(BenchContext&)) {
    const Command added = bench.add_subcommand(name, text);
    add_connection_flags(added, arguments->common);
    add_duration_flag(added, "--for", options.run_duration, "how long to measure, after a short warm-up (default 10s)");
    added.add_bounded("--connections", options.connections, {1, 10'000},
                      "connections, spread over the endpoints (default 16)");
    added.add_string("--prefix", "PREFIX", options.prefix, "where its keys, locks and queues go (default bench/)");
    added.add_switch("--json", arguments->json, "also print the results as a last line of JSON");
    added.on_run([arguments, make, name]() -> Outcome<> {
      ASSIGN_OR_RETURN(auto parsed, outcome_of(load_endpoints(arguments->common), usage_failure));
      BenchOptions& given = arguments->options;
      given.endpoints = std::move(parsed);
      if (given.workload.empty()) given.workload = name;
      if (given.run_duration <= Duration::zero()) {
        return failed(kUsage, "--for must be positive");
      }
      ASSIGN_OR_RETURN(const auto token, token_for(given.endpoints, arguments->common.timeout));
      given.token = token;
      if (const auto warning = server::quick_build_warning(); !warning.empty())
        fmt::print(stderr, "warning: {}\n", warning);
      return run(given, arguments->json, make);
    });
    return added;
  };
  const auto clients = [&](const Command& added) {
    added.add_bounded("--clients", options.clients, {1, 100'000}, "the number of closed-loop clients (default 16)");
  };
  const Command kv = verb("kv", "puts, linearizable gets, or leases with a key each", make_kv_load);
  clients(kv);
  kv.add_choice("--workload", options.workload, {"put", "get", "lease"}, "put, get or lease");
  kv.add_bounded("--keys", options.keys, {1, 100'000'000}, "how many keys are used (default 100000)");
  kv.add_switch("--fill", options.fills_keys, "create all the keys first; without it, get creates at most 10000");
  add_size_flag(kv, "--value-bytes", options.value_bytes, {.max = 1 << 20}, "the value size in bytes (default 64)");
  const Command lock =
      verb("lock", "locks through etcd's lock service: one per client, or one contended lock", make_lock_load);
  clients(lock);
  lock.add_choice("--workload", options.workload, {"own", "contended"}, "own or contended");
  const Command locks =
      verb("locks", "locks through native sessions: one per session, or one contended lock", make_session_lock_load);
  locks.add_bounded("--clients", options.clients, {1, 100'000}, "the number of closed-loop sessions (default 16)");
  locks.add_choice("--workload", options.workload, {"own", "contended"}, "own or contended");
  const Command queue = verb("queue", "put and complete tasks", make_queue_load);
  queue.add_bounded("--clients", options.clients, {1, 10'000}, "workers (default 16)");
  queue.add_bounded("--capacity", options.worker_capacity, {1, 64}, "tasks in flight per worker (default 64)");
  queue.add_choice("--workload", options.workload, {"busy", "idle"},
                   "busy, or idle: one task at a time, from its put to its start");
  queue.add_bounded("--waiting", options.backlog_tasks, {0, 10'000'000},
                    "the number of tasks kept waiting (default 1000)");
  add_size_flag(queue, "--value-bytes", options.value_bytes, {.max = 1 << 16}, "the task size in bytes (default 64)");
  queue.add_switch("--keep", options.keeps_queue, "do not delete the queue and its tasks after the run");
  const Command watch = verb("watch", "one key, many watchers: from the put to the last delivery", make_watch_load);
  watch.add_bounded("--watchers", options.watchers, {1, 100'000},
                    "the number of watchers, each with its own stream (default 1000)");
  verb("failover", "write continuously through all endpoints; `max` is the longest outage", make_failover_load);
}

}  // namespace conclave::cli
