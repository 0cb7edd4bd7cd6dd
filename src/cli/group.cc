// Implements `conclave group`, which keeps a command in a group while it is healthy, and shows or waits for members.
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/child.h"
#include "cli/commands.h"
#include "cli/common.h"
#include "cli/event_waiter.h"
#include "cli/json.h"
#include "cli/table.h"
#include "cli/verbs.h"
#include "cli/with_client.h"
#include "conclave/client.h"
#include "server/client_urls.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;
using client::ErrorKind;

struct Arguments {
  ConnectionFlags common;
  std::string group;
  std::string member;
  std::string value;
  Duration ttl = 15s;
  std::string check;
  Duration check_interval = 2s;
  size_t members = 0;
  Duration wait{-1};  // negative means no limit
  bool json = false;
  std::vector<std::string> command;
};

constexpr Duration kTtlMin = 2s;
constexpr Duration kTtlMax = 24h;
constexpr Duration kCheckIntervalMin = 100ms;
// Each attempt to open a session is this short, so that signals are handled promptly.
constexpr Duration kOpenAttemptTimeout = 1s;
constexpr Duration kRetryDelay = 500ms;

template <class Use>
int with_group(const Arguments& arguments, Duration request_timeout, Use use) {
  if (!is_utf8(arguments.group) || !is_utf8(arguments.member)) return report({kUsage, "names must be valid UTF-8", ""});
  return with_client(arguments.common, request_timeout, use);
}

// ---- join ----

// Runs `sh -c CHECK` periodically. A check times out when the next one is due.
class HealthCheck {
 public:
  HealthCheck(std::string command, Duration every) : command_(std::move(command)), interval_(every) {}
  HealthCheck(const HealthCheck&) = delete;
  HealthCheck& operator=(const HealthCheck&) = delete;
  ~HealthCheck() { kill_check(); }

  [[nodiscard]] bool is_healthy() const { return is_healthy_; }
  [[nodiscard]] Instant next_check_at() const { return command_.empty() ? kNever : next_check_at_; }
  // `ended` has the exit codes of reaped processes. Returns true if the health state has changed.
  [[nodiscard]] bool step(const std::map<pid_t, int>& ended) {
    if (command_.empty()) return false;
    const bool before = is_healthy_;
    if (const auto found = ended.find(pid_); pid_ != 0 && found != ended.end()) {
      is_healthy_ = found->second == 0;
      exit_code_ = found->second;
      pid_ = 0;
    } else if (pid_ != 0 && boot_clock_now() >= next_check_at_) {
      kill_check();
      is_healthy_ = false;
      exit_code_ = 128 + SIGKILL;
    }
    if (pid_ == 0 && boot_clock_now() >= next_check_at_) {
      start();
      next_check_at_ = boot_clock_now() + interval_;
    }
    return before != is_healthy_;
  }
  [[nodiscard]] int code() const { return exit_code_; }

 private:
  void start() {
    posix_spawn_file_actions_t files;
    posix_spawn_file_actions_init(&files);
    posix_spawn_file_actions_addopen(&files, 0, "/dev/null", O_RDONLY, 0);
    posix_spawn_file_actions_addopen(&files, 1, "/dev/null", O_WRONLY, 0);
    posix_spawn_file_actions_addopen(&files, 2, "/dev/null", O_WRONLY, 0);
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    sigset_t none;
    sigemptyset(&none);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK);
    std::string shell = "sh";
    std::string flag = "-c";
    char* const words[] = {shell.data(), flag.data(), command_.data(), nullptr};
    if (posix_spawn(&pid_, "/bin/sh", &files, &attributes, words, environ) != 0) pid_ = 0;
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
  }
  void kill_check() {
    if (pid_ != 0) kill(-pid_, SIGKILL);
    pid_ = 0;
  }

  std::string command_;
  const Duration interval_;
  Instant next_check_at_{};
  pid_t pid_ = 0;
  bool is_healthy_ = command_.empty();
  int exit_code_ = 0;
};

class JoinCommand {
 public:
  JoinCommand(const Arguments& arguments, client::Client& client, const EventWaiter& waiter)
      : arguments_(arguments),
        client_(client),
        waiter_(waiter),
        health_check_(arguments.check, arguments.check_interval) {}
  JoinCommand(const JoinCommand&) = delete;
  JoinCommand& operator=(const JoinCommand&) = delete;

  int run() {
    if (!arguments_.command.empty()) {
      const auto started = Child::start({.command = arguments_.command,
                                         .environment = {fmt::format("CONCLAVE_GROUP={}", arguments_.group),
                                                         fmt::format("CONCLAVE_MEMBER={}", arguments_.member)}});
      if (!started) return report({kLocalIo, started.error().message, ""});
      child_ = *started;
    }
    std::optional<int> code;
    while (!code) {
      code = step();
      if (code) break;
      const Instant again =
          membership_ || !health_check_.is_healthy() || has_left_permanently_ ? kNever : boot_clock_now() + kRetryDelay;
      const Wakeup wakeup = waiter_.wait(std::min(health_check_.next_check_at(), again), !child_);
      if (is_termination_signal(wakeup.signal) || wakeup.stdin_ended) {
        // Leave the group before stopping the command, so that no new clients are sent to it.
        has_left_permanently_ = true;
        leave();
        if (!child_) return kOk;
      }
      if (child_ && wakeup.signal == SIGCONT) child_->offer_terminal();
      if (child_ && wakeup.signal != 0 && wakeup.signal != SIGCHLD) child_->signal(wakeup.signal);
    }
    leave();
    if (child_) child_->reclaim_terminal();
    return *code;
  }

 private:
  // Passes the result of a join from the client's thread to the main thread.
  struct PendingResult {
    std::mutex mutex;
    std::optional<std::expected<client::Membership, client::Error>> answer;  // guarded by the mutex
  };

  std::optional<int> step() {
    std::map<pid_t, int> ended;
    if (child_) {
      if (const std::optional<int> code = child_->ended(&ended)) return code;
    } else {
      int status = 0;
      for (pid_t pid = 0; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
        ended[pid] = WIFEXITED(status) ? WEXITSTATUS(status) : 1;
    }
    if (health_check_.step(ended)) {
      print_progress(health_check_.is_healthy() ? fmt::format("the check succeeds: '{}' joins", arguments_.member)
                                                : fmt::format("the check fails with {}: '{}' leaves",
                                                              health_check_.code(), arguments_.member));
    }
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
      if (child_ || is_blocked_by_cluster_alarm_ || boot_clock_now() < connect_deadline_) return {};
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
      if (!child_)
        fmt::print("{} is a member of {}\n", escape_controls(arguments_.member), escape_controls(arguments_.group));
      std::fflush(stdout);
      return {};
    }
    if (should_wait_for_alarm(answer.error())) return {};
    if (answer.error().kind == ErrorKind::kRejected) return give_up(answer.error());
    if (answer.error().kind == ErrorKind::kLost) session_.reset();
    return {};
  }

  // Stops trying to join after `error`. A child command that is already running keeps running, without being a member
  // of the group.
  std::optional<int> give_up(const client::Error& error) {
    if (!child_) return report_error(error);
    print_progress(fmt::format("'{}' cannot join: {}", arguments_.member, error.message));
    has_left_permanently_ = true;
    return {};
  }

  // A member that is already running keeps retrying during a CORRUPT alarm. Returns whether that applies to `error`.
  bool should_wait_for_alarm(const client::Error& error) {
    if (error.reason != client::reason::kCorrupt || (!child_ && !was_member_)) return false;
    if (!std::exchange(is_blocked_by_cluster_alarm_, true))
      print_progress(fmt::format("waiting for the cluster: {}", error.message));
    return true;
  }

  bool open_session() {
    // The description helps operators to identify the session. It is shortened if it is too long.
    const std::string machine = fmt::format("{} pid {}", server::machine_name(), ::getpid());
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

  const Arguments& arguments_;
  client::Client& client_;
  const EventWaiter& waiter_;
  const Instant connect_deadline_ = boot_clock_now() + arguments_.common.timeout;
  HealthCheck health_check_;
  std::optional<Child> child_;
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
};

int run_join(const Arguments& arguments) {
  if (arguments.ttl < kTtlMin || arguments.ttl > kTtlMax)
    return report({kUsage, "--ttl must be between 2s and 24h", ""});
  if (arguments.check_interval < kCheckIntervalMin) return report({kUsage, "--check-every must be at least 100ms", ""});
  const EventWaiter waiter;
  return with_group(arguments, std::min(arguments.common.timeout, kOpenAttemptTimeout),
                    [&](client::Client& client) { return JoinCommand(arguments, client, waiter).run(); });
}

// ---- leave, view, watch, wait ----

// Removes a member by deleting its key, whichever session owns it.
int run_leave(const Arguments& arguments) {
  return with_group(arguments, arguments.common.timeout, [&](client::Client& client) {
    const auto view = client.view_group(arguments.group);
    if (!view) return report_error(view.error());
    const auto member = std::ranges::find(view->members, arguments.member, &client::Member::name);
    if (member == view->members.end()) {
      return report(
          {kNegativeResult, fmt::format("'{}' is not a member of '{}'", arguments.member, arguments.group), ""});
    }
    const std::string key = arguments.group + "/" + arguments.member;
    const auto left = client.kv().commit({.when = {{.key = key, .create_revision = member->since}}, .erasures = {key}});
    return left ? static_cast<int>(kOk) : report_error(left.error());
  });
}

std::string json_of(const client::Member& member) {
  JsonBuilder fields;
  fields.bytes_field("name", member.name);
  fields.bytes_field("value", member.value);
  fields.field("session", json_number(member.session));
  fields.field("since", json_number(member.since));
  fields.field("changed", json_number(member.changed));
  return fields.object();
}

std::string json_of(const std::vector<client::Member>& members) {
  JsonBuilder list;
  for (const client::Member& member : members) list.add(json_of(member));
  return list.array();
}

void print_view(const client::GroupView& view, bool json) {
  if (json) {
    JsonBuilder fields;
    fields.field("number", json_number(view.number));
    fields.field("members", json_of(view.members));
    fmt::print("{}\n", fields.object());
    return;
  }
  Table table({"MEMBER", "VALUE", "SESSION"});
  for (const client::Member& member : view.members) {
    table.add({member.name, member.value, fmt::format("{:x}", static_cast<uint64_t>(member.session))});
  }
  fmt::print("{}", table.text());
}

int run_view(const Arguments& arguments) {
  return with_group(arguments, arguments.common.timeout, [&](client::Client& client) {
    const auto view = client.view_group(arguments.group);
    if (!view) return report_error(view.error());
    print_view(*view, arguments.json);
    return static_cast<int>(kOk);
  });
}

void print_change(const client::GroupChange& change, bool json) {
  if (json) {
    JsonBuilder fields;
    fields.field("number", json_number(change.number));
    fields.field("whole", change.whole ? "true" : "false");
    fields.field("joined", json_of(change.joined));
    fields.field("changed", json_of(change.changed));
    fields.field("left", json_of(change.left));
    fmt::print("{}\n", fields.object());
  } else {
    const auto line = [](char what, const client::Member& member) {
      fmt::print("{} {}{}{}\n", what, escape_controls(member.name), member.value.empty() ? "" : " ",
                 escape_controls(member.value));
    };
    for (const client::Member& member : change.left) line('-', member);
    for (const client::Member& member : change.joined) line('+', member);
    for (const client::Member& member : change.changed) line('=', member);
  }
  std::fflush(stdout);
}

int run_watch(const Arguments& arguments) {
  const EventWaiter waiter;
  return with_group(arguments, arguments.common.timeout, [&](client::Client& client) {
    std::mutex mutex;
    std::optional<client::Error> error;
    // Fail immediately if the cluster is unreachable. The watch alone would retry forever.
    if (const auto first = client.view_group(arguments.group); !first) return report_error(first.error());
    const client::GroupWatch watch = client.watch_group(arguments.group,
                                                        [&](const client::GroupChange& change) {
                                                          print_change(change, arguments.json);
                                                          // The reader of the output is gone.
                                                          if (std::ferror(stdout) != 0) waiter.notify();
                                                        },
                                                        {.on_error = [&](const client::Error& why) {
                                                          const std::lock_guard lock(mutex);
                                                          error = why;
                                                          waiter.notify();
                                                        }});
    while (true) {
      const Wakeup wakeup = waiter.wait(kNever);
      if (is_termination_signal(wakeup.signal) || std::ferror(stdout) != 0) return static_cast<int>(kOk);
      const std::lock_guard lock(mutex);
      if (error) return report_error(*error);
    }
  });
}

int run_wait(const Arguments& arguments) {
  return with_group(arguments, arguments.common.timeout, [&](client::Client& client) {
    if (const auto first = client.view_group(arguments.group); !first) return report_error(first.error());
    client::WaitOptions options;
    if (arguments.wait >= Duration::zero()) options.timeout = std::max(milliseconds_of(arguments.wait), 1ms);
    const auto view = client.wait_members(arguments.group, arguments.members, options);
    if (view) {
      print_view(*view, arguments.json);
      return static_cast<int>(kOk);
    }
    if (view.error().reason != client::reason::kTimedOut) return report_error(view.error());
    const auto there = client.view_group(arguments.group);
    return report({kNotAcquired,
                   fmt::format("'{}' has {} members, not {}", arguments.group,
                               there ? fmt::format("{}", there->members.size()) : "other", arguments.members),
                   ""});
  });
}

}  // namespace

void add_group(const Command& top, std::vector<std::string> after_dashes) {
  const Command group = top.add_subcommand("group", "join groups and discover their members");
  group.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  const auto add = [&](const char* name, const char* text, int (*run)(const Arguments&)) {
    const Command verb = group.add_subcommand(name, text);
    add_connection_flags(verb, arguments->common);
    verb.add_required("GROUP", arguments->group, "the group; its members are the leased keys directly under this name");
    verb.on_run([arguments, run] {
      arguments->group = strip_trailing_slashes(arguments->group);
      return run(*arguments);
    });
    return verb;
  };
  const Command join = add("join", "stay a member of a group while this command runs", &run_join);
  join.add_required("MEMBER", arguments->member, "the member's name; an existing member of that name is replaced");
  join.add_string("--value", "TEXT", arguments->value, "the value to publish, such as an address");
  add_duration_flag(join, "--ttl", arguments->ttl, "how long the membership outlives a crash (default 15s)");
  join.add_string("--check", "TEXT", arguments->check,
                  "a health check for the shell; the member leaves while it fails");
  add_duration_flag(join, "--check-every", arguments->check_interval,
                    "the interval and the timeout of the check (default 2s)");
  join.add_string_list("CMD", arguments->command,
                       "after --: the command; without one, until a signal or the end of standard input");
  join.on_run([arguments, command = std::move(after_dashes)] {
    arguments->group = strip_trailing_slashes(arguments->group);
    arguments->command.insert(arguments->command.end(), command.begin(), command.end());
    return run_join(*arguments);
  });
  const Command leave = add("leave", "remove a member; its command keeps running", &run_leave);
  leave.add_required("MEMBER", arguments->member, "its name");
  add_output_flag(add("view", "list the current members", &run_view), arguments->json);
  add_output_flag(add("watch", "list the members and then each change: + joined, - left, = changed", &run_watch),
                  arguments->json);
  const Command wait = add("wait", "wait until the group has enough members", &run_wait);
  add_output_flag(wait, arguments->json);
  wait.add_integer("--members", arguments->members, "the minimum number of members; 0 waits until the group is empty");
  wait.require("--members");
  add_duration_flag(wait, "--wait", arguments->wait, "give up after this time, with exit code 75 (default: never)");
}

}  // namespace conclave::cli
