// Implements Client::once_per() and Client::every().
#include "conclave/periodic.h"

#include <algorithm>
#include <array>
#include <condition_variable>
#include <mutex>
#include <utility>

#include <fmt/format.h>

#include "base/bytes.h"
#include "client/core/limits.h"
#include "client/core/refusals.h"
#include "client/periodic/period_record.h"
#include "client/session/io.h"
#include "client/session_description.h"
#include "conclave/client.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

constexpr std::chrono::milliseconds kPeriodRetryDelay = 200ms;
// The wall clock can jump, and the machine can be suspended, so a long sleep looks at the clock this often.
constexpr std::chrono::milliseconds kClockCheckInterval = 1s;

void sleep_until(WallTime end, const std::stop_token& stop) {
  std::mutex mutex;
  std::condition_variable_any never;
  std::unique_lock lock(mutex);
  // If the clock is set back, the end is no longer the one that the caller has meant.
  for (WallTime now = wall_clock_now(), before = now; now < end && now >= before && !stop.stop_requested();
       before = std::exchange(now, wall_clock_now())) {
    (void)never.wait_for(lock, stop, std::min(end - now, kClockCheckInterval), [] { return false; });
  }
}

// This is FNV-1a. The Python client derives the same name, so that programs in both languages share a schedule.
std::string default_schedule_name(std::chrono::milliseconds period, const std::string& value) {
  uint32_t hash = 2166136261U;
  for (const char byte : fmt::format("{} {}", period.count(), value)) {
    hash = (hash ^ static_cast<unsigned char>(byte)) * 16777619U;
  }
  return fmt::format("every-{:08x}", hash);
}

// These are the codes of a proxy's error pages. Conclave's own refusals of what this file asks have reasons.
bool is_from_proxy(const Error& error) {
  return std::ranges::any_of(std::array{net::grpc_code::kUnknown, net::grpc_code::kPermissionDenied,
                                        net::grpc_code::kUnimplemented, net::grpc_code::kUnauthenticated},
                             [&error](uint32_t code) { return error.reason == net::reason_of_code(code); });
}

// Writing the record again does no harm, so this goes on for as long as the lock may be held.
std::expected<void, Error> write_while_held(Client& client, const PeriodRecord& record, const Hold& hold) {
  while (true) {
    auto written = record.write(client.kv(), hold);
    if (written || written.error().kind == ErrorKind::kLost ||
        (is_permanent(written.error()) && !is_from_proxy(written.error())) || !hold.is_held())
      return written;
    // The hold's token stays fired after a jeopardy that has ended well, and this loop would then spin.
    sleep_until(wall_clock_now() + kPeriodRetryDelay, {});
  }
}

// The task is put in the transaction that writes the record. After an unknown outcome that is never repeated under the
// same claim: the next claim fences the transaction off, and then reads whether it was applied.
std::expected<void, Error> enqueue_once(Client& client, const std::string& lock, const PeriodRecord& record,
                                        const std::string& queue, Transaction::Put task, const std::stop_token& stop) {
  auto done = record.is_done(client.kv());
  if (!done) return std::unexpected(done.error());
  if (*done) return {};
  // A plain put would neither declare the queue nor notice a pool of its name. Other errors must not hold up the task.
  const auto declared = client.create_queue(queue);
  const auto is_refused_with = [&declared](std::string_view why) {
    return !declared && declared.error().reason == why;
  };
  if (is_refused_with(reason::kIsAPool) || is_refused_with(reason::kNameTaken) ||
      is_refused_with(reason::kInvalidRequest))
    return std::unexpected(declared.error());
  // If this process dies with the lock, the others should still be in time for the period.
  const auto ttl = std::clamp<std::chrono::milliseconds>((record.end() - record.start()) / 2, 2s, 10s);
  auto session = client.open_session({.ttl = ttl, .description = describe_own_session("enqueues a periodic task")});
  if (!session) return std::unexpected(session.error());
  const auto hold = session->lock(lock, {.cancel = stop});
  if (!hold) return std::unexpected(hold.error());
  done = record.is_done(client.kv());
  if (!done) return std::unexpected(done.error());
  if (*done) return {};
  return record.write(client.kv(), *hold, {.puts = {std::move(task)}});
}

}  // namespace

std::expected<OncePerResult, Error> Client::once_per(const std::string& name, std::chrono::milliseconds period,
                                                     const OncePerOptions& options,
                                                     const std::function<bool(Hold& hold)>& body) {
  if (auto valid = check_period(period); !valid) return std::unexpected(valid.error());
  if (options.lock.at_once != 1) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidRequest, "at_once must be 1 for once_per()"});
  }
  const PeriodRecord record(name, period);
  auto done = record.is_done(kv());
  if (!done) return std::unexpected(done.error());
  if (*done) return OncePerResult::kAlreadyDone;
  auto session = open_session(options.session);
  if (!session) return std::unexpected(session.error());
  auto hold = session->lock(name, options.lock);
  if (!hold) return std::unexpected(hold.error());
  done = record.is_done_before_run(kv());
  if (!done) return std::unexpected(done.error());
  if (*done) return OncePerResult::kAlreadyDone;
  if (auto held = hold->wait_held(options.session.ttl); !held) return std::unexpected(held.error());
  if (!body(*hold)) return OncePerResult::kFailed;
  if (auto written = write_while_held(*this, record, *hold); !written) return std::unexpected(written.error());
  return OncePerResult::kSucceeded;
}

std::expected<void, Error> Client::every(std::chrono::milliseconds period, const std::string& queue,
                                         const std::string& value, const EveryOptions& options) {
  if (auto valid = check_period(period); !valid) return valid;
  const std::string name = options.name.empty() ? default_schedule_name(period, value) : options.name;
  if (name.size() > limits::kScheduleNameBytesMax || name.contains('/') || !is_utf8(name) || !is_utf8(queue)) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidName,
                                 "names must be UTF-8, and that of a schedule has up to 128 bytes without slashes"});
  }
  // The queue's permission covers this name, and keys this far down are not tasks.
  const std::string lock = fmt::format("{}/.every/{}", queue, name);
  while (!options.stop.stop_requested()) {
    const PeriodRecord record(lock, period);
    const std::string key = fmt::format("{}/{}:{}", queue, name, record.start().time_since_epoch().count());
    const auto enqueued = enqueue_once(*this, lock, record, queue, {.key = key, .value = value}, options.stop);
    if (enqueued) {
      sleep_until(record.end(), options.stop);
      continue;
    }
    const Error& error = enqueued.error();
    if (error.kind == ErrorKind::kCancelled) break;
    // A record from the future passes, or an operator deletes it.
    const bool passes =
        error.reason == reason::kFutureRecord || (is_from_proxy(error) && io_->calls().servers().has_worked());
    if (is_permanent(error) && !passes) return enqueued;
    if (options.on_error) options.on_error(error);
    sleep_until(wall_clock_now() + std::min(period, kClockCheckInterval), options.stop);
  }
  return std::unexpected(Error{ErrorKind::kCancelled, reason::kCancelled, "the caller stopped the schedule"});
}

}  // namespace conclave::client
