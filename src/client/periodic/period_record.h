// PeriodRecord decides whether a job has succeeded in the current period, and records that it has. The libraries and
// `conclave lock --once-per` share its format, and so does clients/python (_periods.py).
//
// The record of the lock NAME is the key NAME.once/last. It is not below NAME/, where it would be a task or an item of
// that name, and would block etcd's clients of the lock for ever. Its value is the time at which the successful call
// *began*, in milliseconds since 1970:
//
// - A caller that waits for the lock across a boundary still acts for the period in which it was called. Otherwise the
//   waiters of a long job would all be due again when it ends, and would use up the next period.
// - A time, unlike the number of a period, keeps its meaning when the period's length is changed.
#pragma once

#include <chrono>
#include <expected>
#include <string>

#include "conclave/kv.h"

namespace conclave::client {

using WallTime = std::chrono::sys_time<std::chrono::milliseconds>;

[[nodiscard]] WallTime wall_clock_now();
// Formats a time as 2026-01-31T23:00:00Z.
[[nodiscard]] std::string format_utc(WallTime time);
[[nodiscard]] std::expected<void, Error> check_period(std::chrono::milliseconds period);

class PeriodRecord {
 public:
  // `period` must have passed check_period().
  PeriodRecord(const std::string& lock, std::chrono::milliseconds period, WallTime called_at = wall_clock_now());

  [[nodiscard]] const std::string& key() const { return key_; }
  [[nodiscard]] WallTime start() const { return called_at_ - called_at_.time_since_epoch() % period_; }
  [[nodiscard]] WallTime end() const { return start() + period_; }

  // Reads the record. The answer "no" holds only while the caller has the lock.
  [[nodiscard]] std::expected<bool, Error> is_done(Kv kv) const;
  // Like is_done(), but also fails if the record could not be written. Every caller would otherwise run the job.
  [[nodiscard]] std::expected<bool, Error> is_done_before_run(Kv kv) const;
  // Adds the record to `transaction`, and commits it if the lock is still held.
  [[nodiscard]] std::expected<void, Error> write(Kv kv, const Held& lock, Transaction transaction = {}) const;

 private:
  [[nodiscard]] Transaction::Put put() const;
  [[nodiscard]] Error about_record(Error error) const;

  std::string key_;
  std::chrono::milliseconds period_;
  WallTime called_at_;
};

}  // namespace conclave::client
