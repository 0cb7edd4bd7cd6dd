#include "timeline/queue_metrics.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/metric_label.h"

namespace conclave::timeline {
namespace {

// No queue has this name, because it is reserved.
constexpr std::string_view kOtherQueuesLabel = "/.conclave/others";

}  // namespace

void QueueMetrics::Histogram::add(Duration duration) {
  const auto* const bound =
      std::ranges::lower_bound(kBoundsMs, duration, {}, [](int ms) { return Duration(std::chrono::milliseconds(ms)); });
  ++counts_.at(static_cast<size_t>(bound - kBoundsMs.begin()));
  seconds_ += std::chrono::duration<double>(duration).count();
}

void QueueMetrics::Histogram::write(std::string_view name, const std::string& label, std::string& out) const {
  uint64_t total = 0;
  for (size_t at = 0; at < counts_.size(); ++at) {
    total += counts_.at(at);
    const std::string bound = at < kBoundsMs.size() ? fmt::format("{}", kBoundsMs.at(at) / 1000.0) : "+Inf";
    fmt::format_to(std::back_inserter(out), "{}_bucket{{queue=\"{}\",le=\"{}\"}} {}\n", name, label, bound, total);
  }
  fmt::format_to(std::back_inserter(out), "{0}_sum{{queue=\"{1}\"}} {2}\n{0}_count{{queue=\"{1}\"}} {3}\n", name, label,
                 seconds_, total);
}

QueueMetrics::Counters& QueueMetrics::add_queue(ByteView queue) {
  if (by_queue_.size() < kMeasuredQueuesMax || by_queue_.contains(queue)) return by_queue_[std::string(queue)];
  has_others_ = true;
  return others_;
}

void QueueMetrics::remove_queue(ByteView queue) {
  by_queue_.erase(std::string(queue));
}

void QueueMetrics::write(std::string& out) const {
  std::vector<std::pair<std::string, const Counters*>> all;
  all.reserve(by_queue_.size() + 1);
  for (const auto& [queue, counters] : by_queue_) all.emplace_back(escape_label(queue), &counters);
  if (has_others_) all.emplace_back(kOtherQueuesLabel, &others_);
  const auto add_counter = [&](std::string_view name, std::string_view help, uint64_t Counters::* field) {
    out += fmt::format("# HELP {0} {1}\n# TYPE {0} counter\n", name, help);
    for (const auto& [label, counters] : all)
      out += fmt::format("{}{{queue=\"{}\"}} {}\n", name, label, counters->*field);
  };
  const auto add_histogram = [&](std::string_view name, std::string_view help, Histogram Counters::* field) {
    out += fmt::format("# HELP {0} {1}\n# TYPE {0} histogram\n", name, help);
    for (const auto& [label, counters] : all) (counters->*field).write(name, label, out);
  };
  add_counter("conclave_queue_done_total", "Tasks that were done while this server led.", &Counters::done);
  add_counter("conclave_queue_failed_total", "Attempts that failed or lost their worker while this server led.",
              &Counters::failed);
  add_counter("conclave_queue_dead_total", "Tasks that became dead letters while this server led.", &Counters::dead);
  add_counter("conclave_queue_dropped_results_total",
              "Results that were dropped while this server led, because the cluster was out of room.",
              &Counters::dropped_results);
  add_histogram("conclave_queue_wait_seconds", "How long a task that was ready waited for a worker.",
                &Counters::waiting);
  add_histogram("conclave_queue_run_seconds", "How long an attempt ran.", &Counters::running);
}

}  // namespace conclave::timeline
