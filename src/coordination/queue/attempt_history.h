// Counts how the attempts of one queue have ended, and tells whether nearly all of them fail. Each server counts what
// it applies, and stores none of it.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "base/time.h"

namespace conclave::coordination {

class AttemptHistory {
 public:
  struct Counts {
    uint32_t done = 0;
    uint32_t failed = 0;
    bool is_unknown = false;  // this server was behind, so attempts may be missing
  };

  explicit AttemptHistory(Instant start = {}) : start_(start), last_counted_at_(start) {}
  void on_success(Instant now);
  void on_failure(Instant now, std::string_view task);
  // An attempt has ended at some time since the last one that was counted.
  void on_undated_attempt(Instant now);

  // Returns the last hour, or the time since the start if that is shorter. The current minute is the last.
  [[nodiscard]] std::vector<Counts> by_minute(Instant now) const;
  // Returns zero unless the failures have gone on for a minute. They do while tasks wait for their retries.
  [[nodiscard]] Duration failing_for(Instant now, bool has_retrying_tasks) const;

 private:
  struct Minute {
    int64_t number = 0;
    Counts counts;
  };

  [[nodiscard]] int64_t minute_of(Instant time) const { return (time - start_) / std::chrono::minutes(1); }
  [[nodiscard]] Counts& counts_at(Instant now);

  Instant start_;
  std::vector<Minute> minutes_;  // those of the last hour that had attempts, the oldest first
  // A failure raises the score by one and a success lowers it by four, so it stays up only while over 80 % fail.
  int score_ = 0;
  // Two different tasks must have raised the score, or one bad task would look like an outage.
  size_t first_task_hash_ = 0;
  bool has_second_task_ = false;
  Instant last_counted_at_;
  Instant failing_since_ = kNever;
  Instant last_failure_at_{};
};

}  // namespace conclave::coordination
