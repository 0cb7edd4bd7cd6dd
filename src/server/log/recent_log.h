// Keeps the newest lines of the log in memory, for the console and `conclave debug bundle`.
#pragma once

#include <cstdint>
#include <deque>
#include <mutex>
#include <string_view>

#include "conclave/v1/cluster.pb.h"
#include "server/log/log.h"

namespace conclave::server {

// All functions are safe to call from any thread.
class RecentLog {
 public:
  static constexpr size_t kLinesMax = 1000;

  void add(int64_t time_ms, LogLevel level, std::string_view event, std::string_view text, const LogFields& fields);
  [[nodiscard]] v1::LogResponse lines_after(uint64_t number) const;

 private:
  mutable std::mutex mutex_;
  std::deque<v1::LogLine> lines_;
  uint64_t last_number_ = 0;
};

// Returns the process-wide instance, which receives every line that is logged through log.h.
[[nodiscard]] RecentLog& recent_log();

}  // namespace conclave::server
