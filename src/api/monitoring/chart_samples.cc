#include "api/monitoring/chart_samples.h"

#include <numeric>
#include <utility>

#include "api/call/call.h"
#include "api/etcd/claims.h"
#include "api/native/sessions_host.h"
#include "conclave/v1/monitoring.pb.h"
#include "coordination/queue/queues.h"

namespace conclave::api {
namespace {

constexpr Duration kSampleInterval = std::chrono::seconds(10);
constexpr size_t kSamplesMax = std::chrono::hours(1) / kSampleInterval;

// Other calls may wait on purpose, such as for a lock.
bool is_timed(const Method& method) {
  return method.path.starts_with("/etcdserverpb.KV/");
}

// Our own calls are counted as session operations, and the console's reads would draw the console itself.
bool is_counted(const Method& method) {
  return is_timed(method) || (!method.is_native() && method.quota_class != QuotaClass::kExempt);
}

class HistoryCall final : public UnaryCall {
 public:
  HistoryCall(const ServiceParts& parts, net::ServerCall& wire, const Method& method)
      : UnaryCall(parts.context, wire, method), chart_samples_(parts.chart_samples) {}

 private:
  void on_request(ByteView) override { answer(chart_samples_.encode()); }

  const ChartSamples& chart_samples_;
};

}  // namespace

ChartSamples::Counters ChartSamples::read_counters(Instant now) const {
  const Metrics& metrics = context_.metrics();
  Counters counters{.at = now, .leader_changes = metrics.leader_changes};
  for (const Method& method : methods()) {
    if (!is_counted(method)) continue;
    const Metrics::LatencyHistogram& latencies = metrics.of(method).latencies;
    const uint64_t calls = std::accumulate(latencies.calls.begin(), latencies.calls.end(), uint64_t{0});
    counters.requests += calls;
    if (!is_timed(method)) continue;
    counters.timed_requests += calls;
    counters.time_taken += latencies.sum;
  }
  for (const auto& [operation, outcomes] : sessions_.streams().outcomes()) {
    for (const auto& [outcome, count] : outcomes) counters.requests += count;
  }
  return counters;
}

void ChartSamples::take_sample(Instant now) {
  next_sample_at_ = now + kSampleInterval;
  const Counters counters = read_counters(now);
  const std::optional<Counters> before = std::exchange(previous_, counters);
  if (!before) return;
  Sample sample{.time_ms = context_.wall_milliseconds(),
                .requests_per_second = static_cast<double>(counters.requests - before->requests) /
                                       std::chrono::duration<double>(now - before->at).count(),
                .lock_waiters = claims_.waiting() + sessions_.coordinator().waiters(),
                .leader_changes = counters.leader_changes - before->leader_changes,
                .has_leader = context_.role().has_leader()};
  if (const uint64_t timed = counters.timed_requests - before->timed_requests; timed > 0) {
    const std::chrono::duration<double, std::milli> taken = counters.time_taken - before->time_taken;
    sample.latency_ms = taken.count() / static_cast<double>(timed);
  }
  sessions_.coordinator().queues().for_each([&sample](const std::string&, const coordination::Queues::Summary& queue) {
    sample.tasks_waiting += queue.waiting;
  });
  samples_.push_back(sample);
  if (samples_.size() > kSamplesMax) samples_.pop_front();
}

std::string ChartSamples::encode() const {
  v1::ServerHistory history;
  history.set_interval_ms(static_cast<uint32_t>(to_milliseconds(kSampleInterval)));
  for (const Sample& sample : samples_) {
    v1::ServerHistory::Sample& out = *history.add_samples();
    out.set_time_ms(sample.time_ms);
    out.set_requests_per_second(sample.requests_per_second);
    if (sample.latency_ms) out.set_latency_ms(*sample.latency_ms);
    out.set_tasks_waiting(static_cast<int64_t>(sample.tasks_waiting));
    out.set_lock_waiters(static_cast<int64_t>(sample.lock_waiters));
    out.set_leader_changes(static_cast<uint32_t>(sample.leader_changes));
    out.set_no_leader(!sample.has_leader);
  }
  return history.SerializeAsString();
}

constinit const Handler kHistoryHandler = [](const ServiceParts& parts, net::ServerCall& wire,
                                             const Method& method) -> std::unique_ptr<net::CallHandler> {
  return std::make_unique<HistoryCall>(parts, wire, method);
};

}  // namespace conclave::api
