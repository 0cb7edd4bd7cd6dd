#include "cli/coordinate/once_per.h"

#include <utility>

#include <fmt/format.h>

#include "cli/calls/with_client.h"

namespace conclave::cli {
namespace {

Failure failure_of_refusal(const client::Error& error) {
  if (client::is_access_refusal(error.reason)) return access_failure(error.reason, error.message);
  return {error.reason == client::reason::kClustersDiffer ? kUnavailable : kNegativeResult, error.message, ""};
}

}  // namespace

OncePer::OncePer(const std::string& name, Duration period, client::Kv kv)
    : name_(name), record_(name, milliseconds_of(period)), kv_(std::move(kv)) {}

Outcome<> OncePer::check_due(bool has_lock, const Pause& pause) const {
  while (true) {
    const auto done = has_lock ? record_.is_done_before_run(kv_) : record_.is_done(kv_);
    if (done && !*done) return {};
    if (done) {
      return failed(kOk, fmt::format("'{}' has already succeeded in the period that began at {}", name_,
                                     client::format_utc(record_.start())));
    }
    if (done.error().kind == client::ErrorKind::kRejected) return std::unexpected(failure_of_refusal(done.error()));
    RETURN_IF_ERROR(pause(done.error()));
  }
}

Outcome<> OncePer::record_success(const client::Held& lock, const Pause& pause) const {
  bool may_have_applied = false;
  while (true) {
    const auto written = record_.write(kv_, lock);
    if (written) return {};
    const client::Error& error = written.error();
    const bool is_lost = error.kind == client::ErrorKind::kLost;
    may_have_applied = may_have_applied || error.kind == client::ErrorKind::kOutcomeUnknown;
    if (!is_lost && error.kind != client::ErrorKind::kRejected && pause(error)) continue;
    return failed(is_lost && !may_have_applied ? kLost : kOutcomeUnknown,
                  fmt::format("the command succeeded, but that {} recorded, so it may run again: {}",
                              may_have_applied ? "may not have been" : "could not be", error.message));
  }
}

std::string OncePer::variable() const {
  return fmt::format("CONCLAVE_PERIOD_MS={}", record_.start().time_since_epoch().count());
}

}  // namespace conclave::cli
