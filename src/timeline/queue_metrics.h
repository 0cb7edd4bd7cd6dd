// Counts the tasks of each queue, and how long they waited and ran.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>

#include "base/bytes.h"
#include "base/time.h"

namespace conclave::timeline {

// Further queues share one label, which bounds the number of series.
inline constexpr size_t kMeasuredQueuesMax = 200;

class QueueMetrics {
 public:
  class Histogram {
   public:
    void add(Duration duration);
    void write(std::string_view name, const std::string& label, std::string& out) const;

   private:
    static constexpr std::array kBoundsMs = {5, 25, 100, 500, 1000, 5000, 30'000, 120'000, 600'000, 3'600'000};
    std::array<uint64_t, kBoundsMs.size() + 1> counts_{};
    double seconds_ = 0;
  };
  struct Counters {
    uint64_t done = 0;
    uint64_t failed = 0;  // attempts, including the last one of a dead task and those whose worker was lost
    uint64_t dead = 0;
    uint64_t dropped_results = 0;
    Histogram waiting;
    Histogram running;
  };

  // The reference is valid until the queue is removed.
  [[nodiscard]] Counters& add_queue(ByteView queue);
  void remove_queue(ByteView queue);
  void write(std::string& out) const;

 private:
  std::map<std::string, Counters, std::less<>> by_queue_;
  Counters others_;
  bool has_others_ = false;
};

}  // namespace conclave::timeline
