#include "cli/coordinate/claim_command.h"

#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>

#include "base/bytes.h"
#include "base/release_notice.h"
#include "cli/calls/with_client.h"
#include "cli/coordinate/background_work.h"
#include "cli/coordinate/once_per.h"
#include "cli/framework/durations.h"
#include "cli/framework/event_waiter.h"
#include "cli/framework/exit_code.h"
#include "cli/process/guardian.h"
#include "cli/process/supervisor.h"
#include "conclave/client.h"
#include "conclave/reasons.h"
#include "env/posix/clock.h"
#include "server/ports/client_urls.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;
using client::ErrorKind;

// A message is printed if acquiring the lock takes longer than this.
constexpr Duration kWaitMessageDelay = 200ms;
// The delay before retrying when the cluster is unavailable.
constexpr Duration kRetryDelay = 200ms;
// Each attempt to open a session is this short, so that signals are handled promptly.
constexpr Duration kOpenAttemptTimeout = 1s;
constexpr Duration kLockDelayMax = 60s;
constexpr size_t kNoteBytesMax = 256;
constexpr size_t kValueBytesMax = size_t{64} << 10;

// A lock that is held, or a term as leader.
class Claim {
 public:
  explicit Claim(client::Hold hold) : held_(std::move(hold)) {}
  explicit Claim(client::Term term) : held_(std::move(term)) {}
  [[nodiscard]] const client::Held& held() const {
    if (const auto* const hold = std::get_if<client::Hold>(&held_)) return *hold;
    return std::get<client::Term>(held_);
  }
  [[nodiscard]] client::HeldEnd resign() { return std::get<client::Term>(held_).resign(); }

 private:
  std::variant<client::Hold, client::Term> held_;
};

template <class Held>
std::expected<Claim, client::Error> as_claim(std::expected<Held, client::Error> answer) {
  if (!answer) return std::unexpected(std::move(answer).error());
  return Claim(std::move(*answer));
}

// Returns the session description "HOST pid PID: PROGRAM", as valid text that fits. Arguments may hold secrets, and
// the description goes into lists, logs and the history.
std::string describe_holder(const std::vector<std::string>& command, pid_t pid) {
  std::string text = fmt::format("{} pid {}", server::machine_name(), pid);
  if (!command.empty()) {
    // By mistake, the first word may be a whole command line in quotes, or a variable's assignment.
    const std::string program = command.front().substr(0, command.front().find_first_of(" \t\n="));
    if (text.size() + 2 + program.size() <= kNoteBytesMax) text += ": " + program;
  }
  std::ranges::replace_if(text, [](char letter) { return static_cast<unsigned char>(letter) < 0x20; }, ' ');
  return is_utf8(text) ? text : fmt::format("pid {}", pid);
}

class ClaimCommand {
 public:
  ClaimCommand(const ClaimArguments& arguments, const StopTimes& times, std::vector<Endpoint> endpoints,
               client::Client client, const EventWaiter& waiter, const Guardian* guardian)
      : arguments_(arguments),
        endpoints_(std::move(endpoints)),
        stop_times_(times),
        waiter_(waiter),
        guardian_(guardian),
        connect_deadline_(now() + (arguments.wait < Duration::zero() ? arguments.common.timeout
                                                                     : std::max(arguments.wait, kOpenAttemptTimeout))),
        client_(std::move(client)) {
    if (arguments.once_per > Duration::zero()) once_per_.emplace(arguments.name, arguments.once_per, client_.kv());
  }
  ClaimCommand(const ClaimCommand&) = delete;
  ClaimCommand& operator=(const ClaimCommand&) = delete;

  int run() {
    while (true) {
      const int code = run_once();
      const bool restarts = arguments_.candidacy && arguments_.candidacy->restarts;
      if (!restarts || !was_lost_ || got_termination_signal_ || has_guardian_died()) return code;
      print_progress(fmt::format("campaigning for '{}' again", arguments_.name));
      session_.reset();
    }
  }

 private:
  int run_once() {
    was_lost_ = has_reported_waiting_ = false;
    is_release_forced_ = false;
    acquire_deadline_ = arguments_.try_once                  ? now()
                        : arguments_.wait < Duration::zero() ? kNever
                                                             : now() + arguments_.wait;
    auto acquired = acquire();
    if (!acquired) return exit_code_of(std::unexpected(acquired.error()));
    const client::Held& hold = acquired->held();
    // Wake the main thread when the lock is lost.
    const std::stop_callback lost(hold.stop_token(), [this] { waiter_.notify(); });
    const int code = arguments_.command.empty() ? hold_until_stopped(hold)
                     : once_per_                ? run_if_due(hold)
                                                : exit_code_of_run(run_command(hold));
    // If the command was killed along with its guardian process, its last requests may still reach other systems. The
    // lock delay protects the next holder from those, but a release would skip it. So let the session expire instead.
    if (has_guardian_died() && arguments_.lock_delay > Duration::zero()) std::_Exit(code);
    release(*acquired);
    return code;
  }

  // Passes the result of the acquire from the client's thread to the main thread.
  struct PendingResult {
    std::mutex mutex;
    std::optional<std::expected<Claim, client::Error>> answer;  // guarded by the mutex
    [[nodiscard]] bool is_answered() {
      const std::lock_guard lock(mutex);
      return answer.has_value();
    }
  };

  [[nodiscard]] static Instant now() {
    static env::PosixClock clock;
    return clock.now();
  }
  [[nodiscard]] static Instant deadline_of(const client::Held& hold) {
    return Instant(hold.deadline().time_since_epoch());
  }
  // Returns a silent failure with the signal's exit code if the wait should be aborted.
  [[nodiscard]] std::optional<Failure> failure_if_interrupted(const Wakeup& wakeup) {
    if (has_guardian_died()) return Failure{static_cast<ExitCode>(128 + SIGKILL), "", ""};
    if (!is_termination_signal(wakeup.signal)) return {};
    return Failure{static_cast<ExitCode>(128 + wakeup.signal), "", ""};
  }

  // Returns whether the guardian was killed, which to the user means that this command was killed.
  [[nodiscard]] bool has_guardian_died() const { return guardian_ != nullptr && !guardian_->is_alive(); }

  // Describes the current holder as ": HOST pid PID: COMMAND (NOTE)", omitting unknown parts.
  [[nodiscard]] std::string describe_current_holder();
  std::expected<void, Failure> open_session();
  std::expected<Claim, client::Error> request_claim(std::optional<Failure>& ended);
  std::expected<Claim, Failure> acquire();
  std::expected<void, Failure> wait_for_renewal(const client::Held& hold);
  int hold_until_stopped(const client::Held& hold);
  CommandEnd run_command(const client::Held& hold);
  int exit_code_of_run(const CommandEnd& end);
  Outcome<> pause_until(Instant give_up_at, const client::Error& error);
  int run_if_due(const client::Held& hold);
  [[nodiscard]] bool has_other_key_in_line();
  [[nodiscard]] bool close_session(Instant give_up_at);
  void release(Claim& claim);

  const ClaimArguments& arguments_;
  const std::vector<Endpoint> endpoints_;
  const StopTimes stop_times_;
  const EventWaiter& waiter_;
  const Guardian* guardian_;
  Instant acquire_deadline_ = kNever;  // the deadline for acquiring the lock
  const Instant connect_deadline_;     // the deadline for the first response from a server
  bool has_reported_waiting_ = false;
  bool has_reported_no_space_ = false;
  bool was_lost_ = false;
  bool got_termination_signal_ = false;          // a termination signal was passed on to the command
  bool has_reached_cluster_ = false;             // a server of the cluster has answered
  std::atomic<bool> is_release_forced_ = false;  // set on the client's thread
  client::Client client_;
  std::optional<client::Session> session_;
  std::optional<OncePer> once_per_;
};

std::string ClaimCommand::describe_current_holder() {
  if (arguments_.candidacy) {
    const auto election = client_.describe_election(arguments_.name);
    return election && election->leader.token != 0 ? ": " + election->leader.value : "";
  }
  const auto lock = client_.describe_lock(arguments_.name);
  if (!lock || !lock->owner) return "";
  const client::LockClaim& owner = *lock->owner;
  if (owner.description.empty()) return fmt::format(": the key {}", owner.key);
  return fmt::format(": {}{}", owner.description, owner.note.empty() ? "" : fmt::format(" ({})", owner.note));
}

// Retries until the deadline, because servers may be restarting or lack a quorum. It gives up sooner if no server has
// ever responded, since the endpoints may be wrong.
std::expected<void, Failure> ClaimCommand::open_session() {
  while (true) {
    auto opened = client_.open_session(
        {.ttl = milliseconds_of(arguments_.ttl),
         .description = describe_holder(arguments_.command, guardian_ == nullptr ? ::getpid() : guardian_->pid()),
         .on_release_wanted = [this](const std::string& name, int64_t, const std::string& note) {
           print_progress(
               fmt::format("another client requests the release of '{}'{}{}", name, note.empty() ? "" : ": ", note));
           if (!note.starts_with(kForcedReleaseNotice)) return;
           is_release_forced_ = true;
           waiter_.notify();
         }});
    if (opened) {
      session_.emplace(std::move(*opened));
      has_reached_cluster_ = true;
      return {};
    }
    if (client::is_access_refusal(opened.error().reason)) {
      return std::unexpected(access_failure(opened.error().reason, opened.error().message));
    }
    if (opened.error().reason == client::reason::kClustersDiffer)
      return std::unexpected(Failure{kUnavailable, opened.error().message, ""});
    if (opened.error().kind == ErrorKind::kRejected)
      return std::unexpected(Failure{kNegativeResult, opened.error().message, ""});
    if (now() >= (has_reached_cluster_ ? acquire_deadline_ : connect_deadline_)) {
      const auto view = Endpoints(endpoints_).view(kOpenAttemptTimeout);
      const std::string cause = describe_critical_finding(view);
      Failure failure{kUnavailable, cause.empty() ? opened.error().message : cause, ""};
      if (has_reached_cluster_ || !view || now() >= acquire_deadline_) return std::unexpected(std::move(failure));
      has_reached_cluster_ = true;
      print_progress(fmt::format("waiting for the cluster: {}", failure.message));
    }
    if (auto ended = failure_if_interrupted(waiter_.wait(now() + kRetryDelay)))
      return std::unexpected(std::move(*ended));
  }
}

std::expected<Claim, client::Error> ClaimCommand::request_claim(std::optional<Failure>& ended) {
  client::LockOptions options{.lock_delay = milliseconds_of(arguments_.lock_delay),
                              .note = arguments_.note,
                              .stop_in_jeopardy = false,  // The supervisor has deadlines of its own.
                              .at_once = arguments_.is_shared ? client::kShared : arguments_.at_once};
  const client::LockOptions try_options = options;
  if (arguments_.try_once) return as_claim(session_->try_lock(arguments_.name, try_options));
  std::stop_source cancel;
  options.cancel = cancel.get_token();
  // It is rounded up, because a further attempt in the last millisecond would not learn why this one has failed.
  if (acquire_deadline_ != kNever)
    options.timeout = std::max(std::chrono::ceil<std::chrono::milliseconds>(acquire_deadline_ - now()), 1ms);
  const auto pending = std::make_shared<PendingResult>();
  const auto done = [this, pending](auto answer) {
    {
      const std::lock_guard lock(pending->mutex);
      pending->answer.emplace(as_claim(std::move(answer)));
    }
    waiter_.notify();
  };
  if (const auto& candidacy = arguments_.candidacy) {
    session_->campaign(arguments_.name, candidacy->value,
                       {.priority = candidacy->priority,
                        .timeout = options.timeout,
                        .cancel = options.cancel,
                        .stop_in_jeopardy = false},
                       done);
  } else {
    session_->lock(arguments_.name, std::move(options), done);
  }
  const Instant tell_at = now() + kWaitMessageDelay;
  while (!pending->is_answered()) {
    if (!ended) ended = failure_if_interrupted(waiter_.wait(has_reported_waiting_ ? kNever : tell_at));
    if (ended) {
      cancel.request_stop();
      (void)waiter_.wait(now() + kRetryDelay);
    } else if (!has_reported_waiting_ && now() >= tell_at && !pending->is_answered()) {
      has_reported_waiting_ = true;
      print_progress(fmt::format("waiting {} '{}'", arguments_.candidacy ? "to lead" : "for", arguments_.name));
    }
  }
  std::expected<Claim, client::Error> answer = std::move(*pending->answer);
  // A short wait can expire before a server has seen the request. Try once more, to learn whether the lock is really
  // held.
  const bool is_over =
      !ended && !answer && answer.error().reason == client::reason::kTimedOut && now() >= acquire_deadline_;
  if (is_over && !arguments_.candidacy) return as_claim(session_->try_lock(arguments_.name, try_options));
  return answer;
}

std::expected<Claim, Failure> ClaimCommand::acquire() {
  while (true) {
    if (!session_) {
      if (auto opened = open_session(); !opened) return std::unexpected(std::move(opened).error());
    }
    // Callers that come too late leave without the lock. They would otherwise make each other fail with --try.
    if (once_per_) {
      const Instant give_up_at = std::max(acquire_deadline_, now() + arguments_.common.timeout);
      RETURN_IF_ERROR(once_per_->check_due(false, std::bind_front(&ClaimCommand::pause_until, this, give_up_at)));
    }
    std::optional<Failure> ended;
    auto answer = request_claim(ended);
    if (ended) return std::unexpected(std::move(*ended));
    if (answer) {
      if (auto fresh = wait_for_renewal(answer->held()); !fresh) return std::unexpected(std::move(fresh).error());
      return std::move(*answer);
    }
    const client::Error& error = answer.error();
    if (error.reason == client::reason::kWouldBlock ||
        (error.reason == client::reason::kTimedOut && now() >= acquire_deadline_)) {
      return std::unexpected(Failure{static_cast<ExitCode>(arguments_.not_acquired_code),
                                     fmt::format("'{}' is {} by somebody else{}", arguments_.name,
                                                 arguments_.candidacy ? "led" : "held", describe_current_holder()),
                                     ""});
    }
    if (client::is_access_refusal(error.reason)) return std::unexpected(access_failure(error.reason, error.message));
    if (error.kind == ErrorKind::kRejected) {
      return std::unexpected(
          Failure{error.reason == client::reason::kInvalidName ? kUsage : kNegativeResult, error.message, ""});
    }
    if (now() >= acquire_deadline_) return std::unexpected(Failure{kUnavailable, error.message, ""});
    // The session expired during an outage. Open a new one and queue again.
    if (error.kind == ErrorKind::kLost) session_.reset();
    if (auto signalled = failure_if_interrupted(waiter_.wait(now() + kRetryDelay)))
      return std::unexpected(std::move(*signalled));
  }
}

// Waits until at least half of the TTL remains, so that the command does not start just before the deadline.
std::expected<void, Failure> ClaimCommand::wait_for_renewal(const client::Held& hold) {
  while (deadline_of(hold) - now() < arguments_.ttl / 2) {
    if (hold.stop_token().stop_requested()) {
      return std::unexpected(Failure{kUnavailable, "the session ended before the lock could be used", ""});
    }
    if (auto ended = failure_if_interrupted(waiter_.wait(now() + kRetryDelay)))
      return std::unexpected(std::move(*ended));
  }
  return {};
}

int ClaimCommand::hold_until_stopped(const client::Held& hold) {
  fmt::print("{}\n", hold.token());
  std::fflush(stdout);
  while (!hold.stop_token().stop_requested() && now() < deadline_of(hold) - stop_times_.margin) {
    const Wakeup wakeup = waiter_.wait(deadline_of(hold) - stop_times_.margin, true);
    if (is_termination_signal(wakeup.signal) || wakeup.stdin_ended) return kOk;
  }
  was_lost_ = true;
  return report({kLost, fmt::format("'{}' is lost", arguments_.name), ""});
}

CommandEnd ClaimCommand::run_command(const client::Held& hold) {
  const std::string& name = arguments_.name;
  Supervisor supervisor(
      waiter_,
      {.guardian = guardian_, .session_deadline = [&hold] { return deadline_of(hold); }, .times = stop_times_});
  supervisor.start(
      name, {.arguments = arguments_.command,
             .environment = {fmt::format("CONCLAVE_TOKEN={}", hold.token()), fmt::format("CONCLAVE_RESOURCE={}", name),
                             fmt::format("CONCLAVE_SESSION={:x}", static_cast<uint64_t>(session_->id())),
                             fmt::format("CONCLAVE_DEADLINE_MS={}", to_nanoseconds(deadline_of(hold)) / 1'000'000),
                             once_per_ ? once_per_->variable() : "CONCLAVE_PERIOD_MS"},
             .is_foreground = true,
             .leaves_only_helpers = arguments_.leaves_only_helpers});
  SupervisorEvents events;
  while (events.ended.empty()) {
    if (hold.stop_token().stop_requested()) supervisor.evict(name, "is lost");
    if (is_release_forced_) supervisor.evict(name, "is being released by force");
    events = supervisor.wait(kNever);
    if (is_termination_signal(events.signal)) got_termination_signal_ = true;
    if (events.signal != 0) supervisor.signal(name, events.signal);
  }
  return events.ended.front();
}

int ClaimCommand::exit_code_of_run(const CommandEnd& end) {
  if (!end.start_error.empty()) return report({static_cast<ExitCode>(end.code), end.start_error, ""});
  was_lost_ = end.was_evicted;
  return was_lost_ ? report({kLost, fmt::format("'{}' was lost", arguments_.name), ""})
                   : exit_code_with_background_work(end);
}

// Waits a moment after `error`. Fails if it is too late for another attempt, or if a signal arrives.
Outcome<> ClaimCommand::pause_until(Instant give_up_at, const client::Error& error) {
  if (now() >= give_up_at) return failed(kUnavailable, error.message);
  // A full quota can last for hours, and a silent wait would look like a hang.
  if (error.reason == reason::kNoSpace && !std::exchange(has_reported_no_space_, true))
    print_progress(fmt::format("waiting for room: {}", error.message));
  if (auto ended = failure_if_interrupted(waiter_.wait(now() + kRetryDelay))) return std::unexpected(std::move(*ended));
  return {};
}

int ClaimCommand::run_if_due(const client::Held& hold) {
  Instant give_up_at = std::max(acquire_deadline_, now() + arguments_.common.timeout);
  const auto pause = [&](const client::Error& error) {
    return pause_until(std::min(give_up_at, deadline_of(hold)), error);
  };
  if (const auto due = once_per_->check_due(true, pause); !due) return exit_code_of(due);
  if (const auto fresh = wait_for_renewal(hold); !fresh) return exit_code_of(fresh);
  const CommandEnd end = run_command(hold);
  const int code = exit_code_of_run(end);
  if (end.code != kOk || was_lost_) return code;
  // Many programs exit with 0 on SIGTERM without having finished.
  if (end.was_told_to_stop) {
    print_progress("the command was told to stop, so its run does not count as a success");
    return kOk;
  }
  give_up_at = kNever;  // The record is worth waiting for as long as the lock may be held.
  // The period counts even if background work was ended, because another run would repeat what this one has finished.
  if (const auto recorded = once_per_->record_success(hold, pause); !recorded) return exit_code_of(recorded);
  if (code != kOk) print_progress("the rest of the command has succeeded, so it does not run again in this period");
  return code;
}

bool ClaimCommand::has_other_key_in_line() {
  const auto line = client_.describe_lock(arguments_.name);
  return line && std::ranges::count(line->waiters, session_->id(), &client::LockClaim::lease) > 0;
}

// Returns false if no server has confirmed it. The client goes on closing after its own short timeout.
bool ClaimCommand::close_session(Instant give_up_at) {
  while (true) {
    const auto closed = session_->close();
    if (closed || closed.error().kind != ErrorKind::kOutcomeUnknown) return true;
    if (now() >= give_up_at) return false;
    if (is_termination_signal(waiter_.wait(now() + kRetryDelay).signal)) got_termination_signal_ = true;
  }
}

// The claim ends with its session, in one entry. If it went first, a key that the command has put on the session below
// the name would head the line for a moment, and others would be refused as if the name were a group's. A leader
// without such a key resigns first, because that elects its successor without a gap.
void ClaimCommand::release(Claim& claim) {
  const Instant end = deadline_of(claim.held());
  const Instant give_up_at = now() + client::LockOptions().release_timeout;
  bool is_gone = claim.held().stop_token().stop_requested();
  if (!is_gone && arguments_.candidacy && !has_other_key_in_line())
    is_gone = claim.resign() != client::HeldEnd::kUnknown;
  // A session that has ended with a refused login keeps its claim until it is closed, so that is worth the wait.
  const bool skips_wait = is_gone && session_->state() != client::State::kExpired;
  if (close_session(skips_wait ? now() : give_up_at) || is_gone) return;
  if (const Duration left = end - now(); left > Duration::zero())
    print_progress(fmt::format("'{}' could not be released; it expires in {}", arguments_.name, describe(left)));
}

}  // namespace

Outcome<> run_claim_command(const ClaimArguments& arguments) {
  StopTimes times = StopTimes::for_ttl(arguments.ttl);
  if (arguments.grace >= Duration::zero()) times.grace = arguments.grace;
  if (!is_utf8(arguments.name)) return failed(kUsage, "names must be valid UTF-8");
  if (arguments.candidacy && arguments.candidacy->value.size() > kValueBytesMax) {
    return failed(kUsage, "--value must be at most 64 KiB");
  }
  if (arguments.ttl < kTtlMin || arguments.ttl > kTtlMax) {
    return failed(kUsage, fmt::format("--ttl must be between {} and {}", describe(kTtlMin), describe(kTtlMax)));
  }
  if (arguments.ttl <= 2 * times.grace) return failed(kUsage, "--ttl must be more than twice --grace");
  if (times.grace < 2 * times.margin) {
    return failed(kUsage, fmt::format("--grace must be at least {}", describe(2 * times.margin)));
  }
  if (arguments.lock_delay > kLockDelayMax) {
    return failed(kUsage, fmt::format("--lock-delay must be at most {}", describe(kLockDelayMax)));
  }
  if (arguments.note.size() > kNoteBytesMax || !is_utf8(arguments.note)) {
    return failed(kUsage, "--note must be text of at most 256 bytes");
  }
  if (arguments.once_per >= Duration::zero()) {
    if (const auto valid = client::check_period(milliseconds_of(arguments.once_per)); !valid)
      return failed(kUsage, "--once-per: " + valid.error().message);
    if (arguments.command.empty()) return failed(kUsage, "--once-per needs a command after --");
  }
  ASSIGN_OR_RETURN(auto endpoints, outcome_of(load_endpoints(arguments.common), usage_failure));
  std::optional<Guardian> guardian;
  if (!arguments.command.empty()) {
    ASSIGN_OR_RETURN(Guardian started, outcome_of(Guardian::start(), local_failure));
    guardian.emplace(std::move(started));
  }
  const EventWaiter waiter;
  // The client starts a thread, so it must be opened after the guardian's fork.
  auto client =
      client::Client::open(client_options(arguments.common, std::min(arguments.common.timeout, kOpenAttemptTimeout)));
  if (!client) return failed(kUsage, client.error().message);
  return exit_with(
      ClaimCommand(arguments, times, std::move(endpoints), std::move(*client), waiter, guardian ? &*guardian : nullptr)
          .run());
}

}  // namespace conclave::cli
