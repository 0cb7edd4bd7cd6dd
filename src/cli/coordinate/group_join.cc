#include "cli/coordinate/group_join.h"

#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <utility>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/calls/with_client.h"
#include "cli/coordinate/background_work.h"
#include "cli/framework/event_waiter.h"
#include "cli/process/guardian.h"
#include "cli/process/supervisor.h"
#include "conclave/client.h"
#include "server/ports/client_urls.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;
using client::ErrorKind;

constexpr Duration kCheckIntervalMin = 100ms;
// Each attempt to open a session is this short, so that signals are handled promptly.
constexpr Duration kJoinOpenTimeout = 1s;
constexpr Duration kRetryDelay = 500ms;

// The names under which the supervisor runs the two commands.
constexpr char kCommand[] = "the command";
constexpr char kCheck[] = "--check";

// Runs `sh -c CHECK` periodically. A check times out when the next one is due.
class HealthCheck {
 public:
  HealthCheck(const JoinArguments& arguments, Supervisor& supervisor)
      : arguments_(arguments), supervisor_(supervisor) {}

  [[nodiscard]] bool is_healthy() const { return is_healthy_; }
  [[nodiscard]] Instant next_check_at() const { return next_check_at_; }

  void step() {
    if (boot_clock_now() < next_check_at_) return;
    if (supervisor_.is_running(kCheck)) {
      // The next check starts when this one has ended.
      supervisor_.kill(kCheck);
      next_check_at_ = kNever;
      return set_result(128 + SIGKILL);
    }
    supervisor_.start(kCheck, {.arguments = {"/bin/sh", "-c", arguments_.check},
                               .has_null_streams = true,
                               .leaves_only_helpers = true,
                               .leftover_grace = {}});
    next_check_at_ = boot_clock_now() + arguments_.check_interval;
  }

  void on_end(const CommandEnd& end) {
    if (next_check_at_ == kNever) {
      next_check_at_ = boot_clock_now();
    } else {
      set_result(end.code);
    }
  }

 private:
  void set_result(int code) {
    if (std::exchange(is_healthy_, code == 0) == (code == 0)) return;
    print_progress(
        is_healthy_ ? fmt::format("health check passed: '{}' is joining", arguments_.member)
                    : fmt::format("health check failed with exit code {}: '{}' is leaving", code, arguments_.member));
  }

  const JoinArguments& arguments_;
  Supervisor& supervisor_;
  bool is_healthy_ = arguments_.check.empty();
  Instant next_check_at_ = arguments_.check.empty() ? kNever : Instant();
};

class JoinCommand {
 public:
  // There is a guardian if there is a command.
  JoinCommand(const JoinArguments& arguments, client::Client& client, const EventWaiter& waiter,
              const Guardian* guardian)
      : arguments_(arguments), client_(client), waiter_(waiter), guardian_(guardian) {}
  JoinCommand(const JoinCommand&) = delete;
  JoinCommand& operator=(const JoinCommand&) = delete;

  int run() {
    if (has_command_) {
      supervisor_.start(kCommand, {.arguments = arguments_.command,
                                   .environment = {fmt::format("CONCLAVE_GROUP={}", arguments_.group),
                                                   fmt::format("CONCLAVE_MEMBER={}", arguments_.member)},
                                   .is_foreground = true,
                                   .leaves_only_helpers = arguments_.leaves_only_helpers});
    }
    std::optional<int> code;
    for (Instant until{}; !code;) {
      code = on_events(supervisor_.wait(until, !has_command_));
      if (!code) code = step();
      const bool retries = !membership_ && health_check_.is_healthy() && !has_left_permanently_;
      until = std::min(health_check_.next_check_at(), retries ? boot_clock_now() + kRetryDelay : kNever);
    }
    leave();
    return *code;
  }

 private:
  // Passes the result of a join from the client's thread to the main thread.
  struct PendingResult {
    std::mutex mutex;
    std::optional<std::expected<client::Membership, client::Error>> answer;  // guarded by the mutex
  };

  // This and the following functions return the exit code if the program should end.
  std::optional<int> on_events(const SupervisorEvents& events) {
    if (has_command_) supervisor_.crash_if_guardian_died();
    for (const CommandEnd& end : events.ended) {
      if (end.name == kCheck) {
        health_check_.on_end(end);
      } else {
        return end.start_error.empty() ? exit_code_with_background_work(end)
                                       : report({static_cast<ExitCode>(end.code), end.start_error, ""});
      }
    }
    const bool has_exited = has_command_ && supervisor_.has_exited(kCommand);
    if (is_termination_signal(events.signal) || events.stdin_ended || has_exited) {
      // Leave the group before stopping the command or waiting for its background work, so that no new clients are sent
      // to it.
      has_left_permanently_ = true;
      leave();
      if (!has_command_) return kOk;
    }
    if (events.signal != 0) supervisor_.signal(kCommand, events.signal);
    return {};
  }

  std::optional<int> step() {
    health_check_.step();
    if (membership_ && membership_->stop_token().stop_requested()) on_membership_lost();
    if (!health_check_.is_healthy()) leave();
    if (membership_ || has_left_permanently_ || !health_check_.is_healthy()) return {};
    return join();
  }

  void on_membership_lost() {
    const auto why = membership_->wait_member(0ms);
    const std::string reason = why ? "" : why.error().reason;
    print_progress(fmt::format("'{}' is no longer a member{}{}", arguments_.member, why ? "" : ": ",
                               why ? "" : why.error().message));
    if (reason == client::reason::kDeleted) {
      print_progress("the member was removed, and will not rejoin until it is restarted");
      has_left_permanently_ = true;
    }
    membership_.reset();
    if (reason != client::reason::kReplaced && reason != client::reason::kDeleted) session_.reset();
    // When rejoining, wait for the name instead of taking it from another session.
    join_only_if_name_free_ = true;
  }

  std::optional<int> join() {
    if (!session_ && !open_session()) {
      if (refusal_) return give_up(*refusal_);
      if (has_command_ || is_blocked_by_cluster_alarm_ || boot_clock_now() < connect_deadline_) return {};
      return report({kUnavailable, failure_, ""});
    }
    if (!pending_join_) {
      pending_join_ = std::make_shared<PendingResult>();
      session_->join(
          arguments_.group, arguments_.member, arguments_.value,
          {.if_free = join_only_if_name_free_, .cancel = join_stop_source_.get_token()},
          [&waiter = waiter_, asked = pending_join_](std::expected<client::Membership, client::Error> answer) {
            {
              const std::lock_guard lock(asked->mutex);
              asked->answer.emplace(std::move(answer));
            }
            waiter.notify();
          });
    }
    std::unique_lock lock(pending_join_->mutex);
    if (!pending_join_->answer) return {};
    auto answer = std::move(*pending_join_->answer);
    lock.unlock();
    pending_join_.reset();
    if (answer) {
      was_member_ = true;
      is_blocked_by_cluster_alarm_ = false;
      membership_.emplace(std::move(*answer));
      on_membership_end_.emplace(membership_->stop_token(), [this] { waiter_.notify(); });
      if (!has_command_)
        fmt::print("{} is a member of {}\n", escape_controls(arguments_.member), escape_controls(arguments_.group));
      std::fflush(stdout);
      return {};
    }
    if (should_wait_for_alarm(answer.error())) return {};
    if (answer.error().kind == ErrorKind::kRejected) return give_up(answer.error());
    if (answer.error().kind == ErrorKind::kLost) session_.reset();
    return {};
  }

  // Stops trying to join after `error`. A command that is already running keeps running, without being a member
  // of the group.
  std::optional<int> give_up(const client::Error& error) {
    if (!has_command_) return report(client_failure(error));
    print_progress(fmt::format("'{}' cannot join: {}", arguments_.member, error.message));
    has_left_permanently_ = true;
    return {};
  }

  // A member that is already running keeps retrying during a CORRUPT alarm. Returns whether that applies to `error`.
  bool should_wait_for_alarm(const client::Error& error) {
    if (error.reason != client::reason::kCorrupt || (!has_command_ && !was_member_)) return false;
    if (!std::exchange(is_blocked_by_cluster_alarm_, true))
      print_progress(fmt::format("waiting for the cluster: {}", error.message));
    return true;
  }

  bool open_session() {
    // The description helps operators to identify the session. It is shortened if it is too long.
    const std::string machine =
        fmt::format("{} pid {}", server::machine_name(), has_command_ ? guardian_->pid() : ::getpid());
    const std::string whole = fmt::format("{}: {} of {}", machine, arguments_.member, arguments_.group);
    auto opened = client_.open_session({.ttl = milliseconds_of(arguments_.ttl),
                                        .description = whole.size() <= kDescriptionBytesMax ? whole : machine});
    if (opened) {
      session_.emplace(std::move(*opened));
      has_reported_waiting_ = false;
      return true;
    }
    if (should_wait_for_alarm(opened.error())) return false;
    if (client::is_access_refusal(opened.error().reason) || opened.error().reason == client::reason::kCorrupt) {
      refusal_ = opened.error();
      return false;
    }
    failure_ = opened.error().message;
    if (!std::exchange(has_reported_waiting_, true))
      print_progress(fmt::format("waiting for the cluster: {}", failure_));
    return false;
  }

  void leave() {
    on_membership_end_.reset();
    if (pending_join_) {
      join_stop_source_.request_stop();
      pending_join_.reset();
      join_stop_source_ = {};
    }
    if (membership_) (void)membership_->leave();
    membership_.reset();
  }

  static constexpr size_t kDescriptionBytesMax = 256;

  const JoinArguments& arguments_;
  client::Client& client_;
  const EventWaiter& waiter_;
  const Guardian* const guardian_;
  const bool has_command_ = guardian_ != nullptr;
  const Instant connect_deadline_ = boot_clock_now() + arguments_.common.timeout;
  std::optional<client::Session> session_;
  std::shared_ptr<PendingResult> pending_join_;
  bool was_member_ = false;
  bool is_blocked_by_cluster_alarm_ = false;
  std::stop_source join_stop_source_;
  std::optional<client::Membership> membership_;
  std::optional<std::stop_callback<std::function<void()>>> on_membership_end_;
  bool join_only_if_name_free_ = false;
  bool has_left_permanently_ = false;
  bool has_reported_waiting_ = false;
  std::string failure_;
  std::optional<client::Error> refusal_;
  Supervisor supervisor_{waiter_, {.guardian = guardian_, .times = StopTimes::for_ttl(arguments_.ttl)}};
  HealthCheck health_check_{arguments_, supervisor_};
};

}  // namespace

Outcome<> run_group_join(const JoinArguments& arguments) {
  if (arguments.ttl < kTtlMin || arguments.ttl > kTtlMax) {
    return failed(kUsage, "--ttl must be between 2s and 24h");
  }
  if (arguments.check_interval < kCheckIntervalMin) return failed(kUsage, "--check-every must be at least 100ms");
  if (!is_utf8(arguments.group) || !is_utf8(arguments.member)) return failed(kUsage, "names must be valid UTF-8");
  // This may ask for a password, which only the original process can read from the terminal.
  RETURN_IF_ERROR(outcome_of(load_endpoints(arguments.common), usage_failure));
  std::optional<Guardian> guardian;
  if (!arguments.command.empty()) {
    ASSIGN_OR_RETURN(Guardian started, outcome_of(Guardian::start(), local_failure));
    guardian.emplace(std::move(started));
  }
  const EventWaiter waiter;
  ASSIGN_OR_RETURN(client::Client client,
                   open_client(arguments.common, std::min(arguments.common.timeout, kJoinOpenTimeout)));
  return exit_with(JoinCommand(arguments, client, waiter, guardian ? &*guardian : nullptr).run());
}

}  // namespace conclave::cli
