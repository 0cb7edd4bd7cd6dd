// Implements `conclave lock`, which acquires a lock and optionally runs a command. The lock is released only after all
// of the command's processes have exited, and the command is killed before the session can expire.
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "base/bytes.h"
#include "cli/child.h"
#include "cli/common.h"
#include "cli/durations.h"
#include "cli/event_waiter.h"
#include "cli/guardian.h"
#include "cli/verbs.h"
#include "cli/with_client.h"
#include "conclave/client.h"
#include "env/posix/clock.h"
#include "server/client_urls.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;
using client::ErrorKind;

struct Arguments {
  ConnectionFlags common;
  std::string name;
  Duration ttl = 15s;
  Duration wait{-1};   // negative means no limit
  Duration grace{-1};  // negative selects the default
  Duration lock_delay{0};
  std::string note;
  bool try_once = false;
  bool is_shared = false;
  uint32_t at_once = 1;
  int not_acquired_code = kNotAcquired;
  std::vector<std::string> command;
};

// A message is printed if acquiring the lock takes longer than this.
constexpr Duration kWaitMessageDelay = 200ms;
// The delay before retrying when the cluster is unavailable.
constexpr Duration kRetryDelay = 200ms;
// Each attempt to open a session is this short, so that signals are handled promptly.
constexpr Duration kOpenAttemptTimeout = 1s;
// Processes that the command left behind get this long between SIGTERM and SIGKILL.
constexpr Duration kLeftoverProcessGrace = 1s;
constexpr Duration kTtlMin = 2s;
constexpr Duration kTtlMax = 24h;
constexpr Duration kLockDelayMax = 60s;
constexpr size_t kNoteBytesMax = 256;
constexpr uint32_t kHolderLimitMax = 1000;

// How long before the session's deadline the command is signalled.
struct SignalLeadTimes {
  Duration grace;   // for SIGTERM
  Duration margin;  // for SIGKILL; covers clock drift during one TTL, and scheduling delay
};

// Returns the session description "HOST pid PID: COMMAND", truncated to valid text that fits.
std::string describe_holder(const std::vector<std::string>& command, pid_t pid) {
  std::string text = fmt::format("{} pid {}", server::machine_name(), pid);
  if (!command.empty()) text += ":";
  for (const std::string& word : command) {
    if (text.size() + 1 + word.size() > kNoteBytesMax) break;
    text += " " + word;
  }
  std::ranges::replace_if(text, [](char letter) { return static_cast<unsigned char>(letter) < 0x20; }, ' ');
  return is_utf8(text) ? text : fmt::format("pid {}", pid);
}

class LockCommand {
 public:
  LockCommand(const Arguments& arguments, const SignalLeadTimes& times, std::vector<int> files,
              std::vector<Endpoint> endpoints, client::Client client, const EventWaiter& waiter,
              const Guardian* guardian)
      : arguments_(arguments),
        inherited_fds_(std::move(files)),
        endpoints_(std::move(endpoints)),
        signal_lead_times_(times),
        waiter_(waiter),
        guardian_(guardian),
        acquire_deadline_(arguments.try_once                  ? now()
                          : arguments.wait < Duration::zero() ? kNever
                                                              : now() + arguments.wait),
        connect_deadline_(now() + (arguments.wait < Duration::zero() ? arguments.common.timeout
                                                                     : std::max(arguments.wait, kOpenAttemptTimeout))),
        client_(std::move(client)) {}
  LockCommand(const LockCommand&) = delete;
  LockCommand& operator=(const LockCommand&) = delete;

  int run() {
    auto acquired = acquire();
    if (!acquired) {
      if (!acquired.error().message.empty()) report(acquired.error());
      return acquired.error().code;
    }
    client::Hold hold = std::move(*acquired);
    // Wake the main thread when the lock is lost.
    const std::stop_callback lost(hold.stop_token(), [this] { waiter_.notify(); });
    const int code = arguments_.command.empty() ? hold_until_stopped(hold) : run_command(hold);
    // If the command was killed along with its guardian process, its last requests may still reach other systems. The
    // lock delay protects the next holder from those, but a release would skip it. So let the session expire instead.
    if (has_guardian_died() && arguments_.lock_delay > Duration::zero()) std::_Exit(code);
    release(hold);
    return code;
  }

 private:
  // Passes the result of the acquire from the client's thread to the main thread.
  struct PendingResult {
    std::mutex mutex;
    std::optional<std::expected<client::Hold, client::Error>> answer;  // guarded by the mutex
    [[nodiscard]] bool is_answered() {
      const std::lock_guard lock(mutex);
      return answer.has_value();
    }
  };

  [[nodiscard]] static Instant now() {
    static env::PosixClock clock;
    return clock.now();
  }
  [[nodiscard]] static Instant deadline_of(const client::Hold& hold) {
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
  std::expected<client::Hold, client::Error> request_lock(std::optional<Failure>& ended);
  std::expected<client::Hold, Failure> acquire();
  std::expected<void, Failure> wait_for_renewal(const client::Hold& hold);
  int hold_until_stopped(const client::Hold& hold);
  int run_command(const client::Hold& hold);
  void kill_leftover_processes(Child& child, const client::Hold& hold);
  void release(client::Hold& hold);

  const Arguments& arguments_;
  const std::vector<int> inherited_fds_;  // the descriptors that the command inherits
  const std::vector<Endpoint> endpoints_;
  const SignalLeadTimes signal_lead_times_;
  const EventWaiter& waiter_;
  const Guardian* guardian_;
  const Instant acquire_deadline_;  // the deadline for acquiring the lock
  const Instant connect_deadline_;  // the deadline for the first response from a server
  bool has_reported_waiting_ = false;
  bool has_reached_cluster_ = false;  // a server of the cluster has answered
  client::Client client_;
  std::optional<client::Session> session_;
};

std::string LockCommand::describe_current_holder() {
  const auto lock = client_.describe_lock(arguments_.name);
  if (!lock || !lock->owner) return "";
  const client::LockClaim& owner = *lock->owner;
  if (owner.description.empty()) return fmt::format(": the key {}", owner.key);
  return fmt::format(": {}{}", owner.description, owner.note.empty() ? "" : fmt::format(" ({})", owner.note));
}

// Retries until the deadline, because servers may be restarting or lack a quorum. It gives up sooner if no server has
// ever responded, since the endpoints may be wrong.
std::expected<void, Failure> LockCommand::open_session() {
  while (true) {
    auto opened = client_.open_session(
        {.ttl = milliseconds_of(arguments_.ttl),
         .description = describe_holder(arguments_.command, guardian_ == nullptr ? ::getpid() : guardian_->pid()),
         .on_release_wanted = [](const std::string& name, int64_t, const std::string& note) {
           print_progress(
               fmt::format("another client requests the release of '{}'{}{}", name, note.empty() ? "" : ": ", note));
         }});
    if (opened) {
      session_.emplace(std::move(*opened));
      has_reached_cluster_ = true;
      return {};
    }
    if (client::is_access_refusal(opened.error().reason)) {
      return std::unexpected(access_failure(opened.error().reason, opened.error().message));
    }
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

std::expected<client::Hold, client::Error> LockCommand::request_lock(std::optional<Failure>& ended) {
  client::LockOptions options{.lock_delay = milliseconds_of(arguments_.lock_delay),
                              .note = arguments_.note,
                              .at_once = arguments_.is_shared ? client::kShared : arguments_.at_once};
  const client::LockOptions try_options = options;
  if (arguments_.try_once) return session_->try_lock(arguments_.name, try_options);
  std::stop_source cancel;
  options.cancel = cancel.get_token();
  if (acquire_deadline_ != kNever) options.timeout = std::max(milliseconds_of(acquire_deadline_ - now()), 1ms);
  const auto pending = std::make_shared<PendingResult>();
  session_->lock(arguments_.name, std::move(options),
                 [this, pending](std::expected<client::Hold, client::Error> answer) {
                   {
                     const std::lock_guard lock(pending->mutex);
                     pending->answer.emplace(std::move(answer));
                   }
                   waiter_.notify();
                 });
  const Instant tell_at = now() + kWaitMessageDelay;
  while (!pending->is_answered()) {
    if (!ended) ended = failure_if_interrupted(waiter_.wait(has_reported_waiting_ ? kNever : tell_at));
    if (ended) {
      cancel.request_stop();
      (void)waiter_.wait(now() + kRetryDelay);
    } else if (!has_reported_waiting_ && now() >= tell_at && !pending->is_answered()) {
      has_reported_waiting_ = true;
      print_progress(fmt::format("waiting for '{}'", arguments_.name));
    }
  }
  std::expected<client::Hold, client::Error> answer = std::move(*pending->answer);
  // A short wait can expire before a server has seen the request. Try once more, to learn whether the lock is really
  // held.
  const bool is_over =
      !ended && !answer && answer.error().reason == client::reason::kTimedOut && now() >= acquire_deadline_;
  return is_over ? session_->try_lock(arguments_.name, try_options) : std::move(answer);
}

std::expected<client::Hold, Failure> LockCommand::acquire() {
  while (true) {
    if (!session_) {
      if (auto opened = open_session(); !opened) return std::unexpected(std::move(opened).error());
    }
    std::optional<Failure> ended;
    auto answer = request_lock(ended);
    if (ended) return std::unexpected(std::move(*ended));
    if (answer) {
      if (auto fresh = wait_for_renewal(*answer); !fresh) return std::unexpected(std::move(fresh).error());
      return std::move(*answer);
    }
    const client::Error& error = answer.error();
    if (error.reason == client::reason::kWouldBlock ||
        (error.reason == client::reason::kTimedOut && now() >= acquire_deadline_)) {
      return std::unexpected(
          Failure{static_cast<ExitCode>(arguments_.not_acquired_code),
                  fmt::format("'{}' is held by somebody else{}", arguments_.name, describe_current_holder()), ""});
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
std::expected<void, Failure> LockCommand::wait_for_renewal(const client::Hold& hold) {
  while (deadline_of(hold) - now() < arguments_.ttl / 2) {
    if (hold.stop_token().stop_requested()) {
      return std::unexpected(Failure{kUnavailable, "the session ended before the lock could be used", ""});
    }
    if (auto ended = failure_if_interrupted(waiter_.wait(now() + kRetryDelay)))
      return std::unexpected(std::move(*ended));
  }
  return {};
}

int LockCommand::hold_until_stopped(const client::Hold& hold) {
  fmt::print("{}\n", hold.token());
  std::fflush(stdout);
  while (!hold.stop_token().stop_requested() && now() < deadline_of(hold) - signal_lead_times_.margin) {
    const Wakeup wakeup = waiter_.wait(deadline_of(hold) - signal_lead_times_.margin, true);
    if (is_termination_signal(wakeup.signal) || wakeup.stdin_ended) return kOk;
  }
  return report({kLost, fmt::format("'{}' is lost", arguments_.name), ""});
}

int LockCommand::run_command(const client::Hold& hold) {
  const auto started = Child::start(
      {.command = arguments_.command,
       .environment = {fmt::format("CONCLAVE_TOKEN={}", hold.token()),
                       fmt::format("CONCLAVE_RESOURCE={}", arguments_.name),
                       fmt::format("CONCLAVE_SESSION={:x}", static_cast<uint64_t>(session_->id())),
                       fmt::format("CONCLAVE_DEADLINE_MS={}", to_nanoseconds(deadline_of(hold)) / 1'000'000)},
       .parent_group = guardian_ == nullptr ? 0 : guardian_->group(),
       .files = inherited_fds_});
  if (!started) return report({kLocalIo, started.error().message, ""});
  Child child = *started;
  bool lost = false;
  bool terminated = false;
  bool killed = false;
  Instant kill_at = kNever;
  KillSchedule order;
  std::optional<int> code;
  while (!(code = child.ended())) {
    const Instant end = deadline_of(hold);
    if (hold.stop_token().stop_requested() && !lost) {
      lost = true;
      kill_at = std::min(end - signal_lead_times_.margin, now() + signal_lead_times_.grace);
    }
    if (!lost) kill_at = end - signal_lead_times_.margin;
    const Instant terminate_at = lost ? now() : end - signal_lead_times_.grace;
    // The guardian is only a fallback, so its deadlines are slightly later than this process's own.
    order = {.has_command = true,
             .terminate_at = terminated ? kNever : terminate_at + signal_lead_times_.margin / 4,
             .kill_at = kill_at + signal_lead_times_.margin / 4};
    if (guardian_ != nullptr) guardian_->set_schedule(order);
    if (!terminated && now() >= terminate_at) {
      print_progress(fmt::format("'{}' {}: terminating the command", arguments_.name,
                                 lost ? "is lost" : "could not be renewed in time"));
      lost = terminated = true;
      child.signal(SIGTERM);
    }
    if (!killed && (now() >= kill_at || has_guardian_died())) {
      killed = true;
      child.signal(SIGKILL);
    }
    const Wakeup wakeup = waiter_.wait(killed ? kNever : terminated ? kill_at : terminate_at);
    if (wakeup.signal == SIGCONT) child.offer_terminal();
    if (wakeup.signal != 0 && wakeup.signal != SIGCHLD) child.signal(wakeup.signal);
  }
  // If this process was paused past the deadline, the guardian has signalled the command, even if the session was
  // renewed.
  if (now() >= order.terminate_at) lost = true;
  kill_leftover_processes(child, hold);
  child.reclaim_terminal();
  if (lost) return report({kLost, fmt::format("'{}' was lost", arguments_.name), ""});
  return *code;
}

// Ends the processes that the command left behind. The lock must not be released while they run.
void LockCommand::kill_leftover_processes(Child& child, const client::Hold& hold) {
  if (child.has_descendants()) {
    child.signal(SIGTERM);
    const Instant end = std::min(now() + kLeftoverProcessGrace, deadline_of(hold) - signal_lead_times_.margin);
    while (child.has_descendants() && now() < end) {
      (void)waiter_.wait(std::min(end, now() + 10ms));
      (void)child.ended();
    }
    while (child.has_descendants() && now() < end + kLeftoverProcessGrace) {
      child.signal(SIGKILL);
      (void)waiter_.wait(now() + 10ms);
      (void)child.ended();
    }
  }
  if (guardian_ != nullptr) guardian_->set_schedule({});
}

void LockCommand::release(client::Hold& hold) {
  const Instant end = deadline_of(hold);
  if (hold.release() == client::HeldEnd::kUnknown) {
    if (const Duration left = end - now(); left > Duration::zero()) {
      print_progress(fmt::format("'{}' could not be released; it expires in {}", arguments_.name, describe(left)));
    }
    return;
  }
  (void)session_->close();
}

int run(const Arguments& arguments) {
  SignalLeadTimes times{};
  times.margin = std::max<Duration>(arguments.ttl / 50, 100ms);
  times.grace = arguments.grace < Duration::zero()
                    ? std::max<Duration>(std::min<Duration>(5s, arguments.ttl / 4), 2 * times.margin)
                    : arguments.grace;
  if (arguments.name.empty()) return report({kUsage, "the lock's name is empty", ""});
  if (arguments.ttl < kTtlMin || arguments.ttl > kTtlMax) {
    return report({kUsage, fmt::format("--ttl must lie between {} and {}", describe(kTtlMin), describe(kTtlMax)), ""});
  }
  if (arguments.ttl <= 2 * times.grace) return report({kUsage, "--ttl must be more than twice --grace", ""});
  if (times.grace < 2 * times.margin) {
    return report({kUsage, fmt::format("--grace must be at least {}", describe(2 * times.margin)), ""});
  }
  if (arguments.lock_delay > kLockDelayMax) {
    return report({kUsage, fmt::format("--lock-delay must be at most {}", describe(kLockDelayMax)), ""});
  }
  if (arguments.note.size() > kNoteBytesMax || !is_utf8(arguments.note)) {
    return report({kUsage, "--note must be text of at most 256 bytes", ""});
  }
  auto endpoints = load_endpoints(arguments.common);
  if (!endpoints) return report(usage_failure(endpoints.error()));
  std::vector<int> files = open_descriptors();
  std::optional<Guardian> guardian;
  if (!arguments.command.empty()) {
    auto started = Guardian::start();
    if (!started) return report({kLocalIo, started.error().message, ""});
    guardian.emplace(std::move(*started));
  }
  const EventWaiter waiter;
  // The client starts a thread, so it must be opened after the guardian's fork.
  auto client =
      client::Client::open(client_options(arguments.common, std::min(arguments.common.timeout, kOpenAttemptTimeout)));
  if (!client) return report({kUsage, client.error().message, ""});
  return LockCommand(arguments, times, std::move(files), std::move(*endpoints), std::move(*client), waiter,
                     guardian ? &*guardian : nullptr)
      .run();
}

}  // namespace

void add_lock(CLI::App& app, int& exit_code, std::vector<std::string> after_dashes,
              std::vector<std::string> before_dashes) {
  CLI::App* verb = app.add_subcommand("lock", "run a command, or wait, while holding a lock");
  const auto arguments = std::make_shared<Arguments>();
  add_connection_flags(*verb, arguments->common);
  verb->add_option("NAME", arguments->name, "the lock's name; it also excludes etcd clients that lock the same name")
      ->required();
  add_duration_flag(*verb, "--ttl", arguments->ttl, "how long the lock outlives a holder that is gone (default 15s)");
  CLI::Option* wait = add_duration_flag(*verb, "--wait", arguments->wait, "give up after this time (default: never)");
  verb->add_flag("--try", arguments->try_once, "give up at once if somebody holds it")->excludes(wait);
  CLI::Option* at_once =
      verb->add_option("--at-once", arguments->at_once, "the maximum number of simultaneous holders (default 1)");
  at_once->check(CLI::Range(1U, kHolderLimitMax));
  verb->add_flag("--shared", arguments->is_shared, "share the lock with any number of other --shared holders")
      ->excludes(at_once);
  add_duration_flag(
      *verb, "--grace", arguments->grace,
      "how long before the lease expires the command gets SIGTERM (default 5s, scaled for a very short or long --ttl)");
  add_duration_flag(*verb, "--lock-delay", arguments->lock_delay,
                    "keep the lock unavailable for this long if the holder's session expires (default 0s)");
  verb->add_option("--note", arguments->note, "tells operators why the lock is held");
  verb->add_option("-E", arguments->not_acquired_code, "the exit code for 'not acquired' instead of 75")
      ->check(CLI::Range(0, 255));
  verb->add_option("CMD", arguments->command,
                   "after --: the command, with CONCLAVE_TOKEN, CONCLAVE_RESOURCE, CONCLAVE_SESSION and "
                   "CONCLAVE_DEADLINE_MS (CLOCK_BOOTTIME) in its environment; without one, the token is printed and "
                   "the lock held until a signal or the end of standard input, where that is a pipe or terminal");
  verb->callback([arguments, command = std::move(after_dashes), words = std::move(before_dashes), &exit_code] {
    // This is only a warning, because existing scripts may rely on the behaviour.
    if (!arguments->command.empty() && std::ranges::search(words, arguments->command).empty()) {
      print_progress("a flag within the command was taken for one of `conclave lock`: write -- before the command");
    }
    arguments->command.insert(arguments->command.end(), command.begin(), command.end());
    exit_code = run(*arguments);
  });
}

}  // namespace conclave::cli
