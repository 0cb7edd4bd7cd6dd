// Counts the bytes of the results and stack traces of tasks, which are their *outputs*. Each kind has a share of every
// quota. The counts are derived from the records, so they are in no snapshot and never decide what a command does.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/key_strings.h"

namespace conclave::keyspace {

// QUEUE, a zero byte and the task's name follow.
inline constexpr std::string_view kResultKind = "timer/result/";
inline constexpr std::string_view kStackTraceKind = "trace/";

struct OutputBytes {
  int64_t results = 0;
  int64_t stack_traces = 0;
  int64_t result_count = 0;

  // All are zero unless the record is an output.
  [[nodiscard]] static OutputBytes of_record(ByteView key, size_t value_bytes);
  void add(const OutputBytes& other, int64_t times = 1) {
    results += times * other.results;
    stack_traces += times * other.stack_traces;
    result_count += times * other.result_count;
  }
  friend bool operator==(const OutputBytes&, const OutputBytes&) = default;
};

class TaskOutputs {
 public:
  [[nodiscard]] const OutputBytes& total() const { return total_; }
  [[nodiscard]] OutputBytes of_queue(ByteView queue) const;
  // It has only the queues that have an output.
  [[nodiscard]] const std::map<std::string, OutputBytes, KeyLess>& by_queue() const { return by_queue_; }

  // `times` is 1 for a record that has been written, and -1 for one that was replaced or erased.
  void add_record(ByteView key, size_t value_bytes, int64_t times);

 private:
  OutputBytes total_;
  std::map<std::string, OutputBytes, KeyLess> by_queue_;
};

}  // namespace conclave::keyspace
