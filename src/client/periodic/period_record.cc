#include "client/periodic/period_record.h"

#include <charconv>
#include <ctime>
#include <utility>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "client/core/refusals.h"

namespace conclave::client {
namespace {

// A caller whose clock is a little behind can see the record of the next period. That is not worth an error.
constexpr std::chrono::milliseconds kClockSkewMax = std::chrono::seconds(1);

}  // namespace

WallTime wall_clock_now() {
  return std::chrono::floor<std::chrono::milliseconds>(std::chrono::system_clock::now());
}

std::string format_utc(WallTime time) {
  const std::time_t seconds = std::chrono::floor<std::chrono::seconds>(time).time_since_epoch().count();
  std::tm parts{};
  ::gmtime_r(&seconds, &parts);
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}Z", parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday,
                     parts.tm_hour, parts.tm_min, parts.tm_sec);
}

std::expected<void, Error> check_period(std::chrono::milliseconds period) {
  if (period >= std::chrono::milliseconds(100) && period <= std::chrono::days(366)) return {};
  return std::unexpected(
      Error{ErrorKind::kRejected, reason::kInvalidRequest, "the period must be between 100 ms and 366 days"});
}

PeriodRecord::PeriodRecord(const std::string& lock, std::chrono::milliseconds period, WallTime called_at)
    : key_(lock + std::string(kPeriodRecordSuffix)), period_(period), called_at_(called_at) {}

std::expected<bool, Error> PeriodRecord::is_done(Kv kv) const {
  const auto record = kv.get(key_);
  if (!record) return std::unexpected(about_record(record.error()));
  if (!*record) return false;
  const std::string& text = (*record)->value;
  int64_t milliseconds = 0;
  const auto [rest, error] = std::from_chars(text.data(), text.data() + text.size(), milliseconds);
  if (error != std::errc() || rest != text.data() + text.size() || milliseconds < 0) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kNameTaken,
                                 fmt::format("the key '{}' is needed for the time of the last success, but has "
                                             "another value; delete it, or choose another name",
                                             key_)});
  }
  const WallTime last{std::chrono::milliseconds(milliseconds)};
  // The clock is read after the record, so that a caller that has waited takes no later success for the future.
  const WallTime now = wall_clock_now();
  if (last >= end() && last > now + kClockSkewMax) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kFutureRecord,
                                 fmt::format("the last success is recorded for {}, which is in the future: this clock "
                                             "shows {}. Correct the clock that is wrong; if it was the other one, also "
                                             "delete the key '{}'",
                                             format_utc(last), format_utc(now), key_)});
  }
  return last >= start();
}

std::expected<bool, Error> PeriodRecord::is_done_before_run(Kv kv) const {
  auto done = is_done(kv);
  if (!done || *done) return done;
  // No key has this revision, so nothing is written. Permissions and the quota are checked all the same.
  const auto tried = kv.commit({.when = {{.key = key_, .create_revision = -1}}, .puts = {put()}});
  if (tried) return false;
  Error error = about_record(tried.error());
  if (error.kind == ErrorKind::kOutcomeUnknown) error.kind = ErrorKind::kNotApplied;
  return std::unexpected(std::move(error));
}

std::expected<void, Error> PeriodRecord::write(Kv kv, const Held& lock, Transaction transaction) const {
  transaction.puts.push_back(put());
  const auto written = kv.commit(lock, std::move(transaction));
  if (written) return {};
  const std::string& why = written.error().reason;
  if (why == reason::kAppliedThenLost || why == reason::kAppliedInJeopardy) return {};
  return std::unexpected(about_record(written.error()));
}

Transaction::Put PeriodRecord::put() const {
  return {.key = key_, .value = fmt::format("{}", called_at_.time_since_epoch().count())};
}

Error PeriodRecord::about_record(Error error) const {
  if (error.reason == reason::kPermissionDenied)
    error.message +=
        fmt::format("; the last success is kept at the key '{}', which must be readable and writable", key_);
  return error;
}

}  // namespace conclave::client
