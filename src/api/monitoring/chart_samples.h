// Samples this server's counters every ten seconds, and keeps an hour of them for the console's charts.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>

#include "api/common/methods.h"
#include "base/time.h"

namespace conclave::api {

class ChartSamples {
 public:
  ChartSamples(Context& context, const Claims& claims, const SessionsHost& sessions)
      : context_(context), claims_(claims), sessions_(sessions) {}

  // It sets no timer, because Raft's ticks already wake the event loop more often than this needs.
  void turn_end(Instant now) {
    if (now >= next_sample_at_) take_sample(now);
  }
  // Returns an encoded v1::ServerHistory.
  [[nodiscard]] std::string encode() const;

 private:
  struct Counters {
    Instant at;
    uint64_t requests = 0;
    uint64_t timed_requests = 0;
    Duration time_taken{};
    uint64_t leader_changes = 0;
  };
  struct Sample {
    int64_t time_ms = 0;
    double requests_per_second = 0;
    std::optional<double> latency_ms;
    size_t tasks_waiting = 0;
    size_t lock_waiters = 0;
    uint64_t leader_changes = 0;
    bool has_leader = false;
  };
  [[nodiscard]] Counters read_counters(Instant now) const;
  void take_sample(Instant now);

  Context& context_;
  const Claims& claims_;
  const SessionsHost& sessions_;
  Instant next_sample_at_{};
  std::optional<Counters> previous_;
  std::deque<Sample> samples_;
};

extern const Handler kHistoryHandler;

}  // namespace conclave::api
