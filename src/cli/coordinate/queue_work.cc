#include "cli/coordinate/queue_work.h"

#include <algorithm>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/calls/with_client.h"
#include "cli/coordinate/background_work.h"
#include "cli/coordinate/key_reader.h"
#include "cli/coordinate/queue_verbs.h"
#include "cli/process/output_tap.h"
#include "client/core/limits.h"
#include "conclave/reasons.h"
#include "text/plural.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;
using client::Task;

// A deletion may be the command's own completion of its task, so the command gets this long to end by itself.
constexpr Duration kDeletionGrace = 2s;

// The task's key, which is also its command's name.
std::string key_of(const Task& task) {
  return fmt::format("{}/{}", task.queue, task.name);
}

void pass_headers(const client::Headers& headers, Invocation& invocation) {
  invocation.environment.push_back("CONCLAVE_HEADERS=" + headers_json(headers).text());
  const auto parent = headers.find("traceparent");
  if (parent == headers.end()) return;
  invocation.environment.push_back("TRACEPARENT=" + parent->second);
  // The worker's own state belongs to another trace.
  const auto state = headers.find("tracestate");
  invocation.environment.push_back(state == headers.end() ? "TRACESTATE" : "TRACESTATE=" + state->second);
}

// A stack trace must be UTF-8. The end of a stream may begin within a character, or be in another encoding.
std::string with_invalid_bytes_replaced(std::string_view bytes) {
  constexpr size_t kCharacterBytesMax = 4;
  std::string text;
  while (!bytes.empty()) {
    size_t size = 1;
    while (size <= kCharacterBytesMax && !is_utf8(bytes.substr(0, size))) ++size;
    const bool is_valid = size <= kCharacterBytesMax;
    text += is_valid ? bytes.substr(0, size) : "?";
    bytes.remove_prefix(is_valid ? size : 1);
  }
  return text;
}

// A task waits until its command can start, runs, and is reported when all of the command's processes have ended.
class QueueWorker {
 public:
  QueueWorker(const WorkArguments& arguments, const WorkerContext& context)
      : arguments_(arguments),
        context_(context),
        reader_(context.client.kv(), context.mailbox),
        supervisor_(context.waiter, {.guardian = &context.guardian,
                                     .session_deadline = [this] { return deadline(); },
                                     .times = StopTimes::for_ttl(arguments.worker.ttl)}) {}

  Outcome<> run() {
    auto consumer =
        register_worker(context_, [this] { return context_.client.consume(arguments_.queues, consumer_options()); });
    if (!consumer) return std::unexpected(client_failure(consumer.error()));
    consumer_.emplace(std::move(*consumer));
    while (true) {
      context_.mailbox.run_posted();
      while (auto task = consumer_->take(0ms)) on_assigned(std::move(*task));
      start_waiting_tasks();
      const bool is_ending = is_draining_ && running_.empty();
      if (is_ending && (exits_without_waiting_ || is_all_confirmed())) return exit_with(exit_code_);
      const Instant poll_at = is_ending || !waiting_.empty() ? boot_clock_now() + kWorkerPollInterval : kNever;
      const SupervisorEvents events = supervisor_.wait(std::min(poll_at, evict_lost_tasks()));
      supervisor_.crash_if_guardian_died();
      if (is_termination_signal(events.signal)) on_termination_signal();
      for (const CommandEnd& end : events.ended) on_end(end);
    }
  }

 private:
  struct RunningTask {
    Task task;
    Instant evict_at = kNever;  // set once the task is known to be lost
    bool is_overwritten = false;
    std::unique_ptr<OutputTap> output{};
    std::unique_ptr<OutputTap> errors{};
  };

  [[nodiscard]] Instant deadline() const { return Instant(consumer_->deadline().time_since_epoch()); }

  [[nodiscard]] client::ConsumerOptions consumer_options() {
    Mailbox& mailbox = context_.mailbox;
    return {.name = arguments_.worker.name,
            .capacity = arguments_.worker.capacity,
            .ttl = milliseconds_of(arguments_.worker.ttl),
            .changed = [&waiter = context_.waiter] { waiter.notify(); },
            .told = [](const std::string& text) { print_progress(text); },
            .on_error = [this, &mailbox](const client::Error&) { mailbox.post([this] { on_access_denied(); }); },
            .on_session_lost = [this, &mailbox] { mailbox.post([this] { on_session_lost(); }); },
            .on_put_again = [this, &mailbox](const Task& task) { mailbox.post([this, task] { on_put_again(task); }); }};
  }

  // owns() is also false while the session is in jeopardy, from which it may recover.
  [[nodiscard]] bool is_lost(const Task& task) const {
    const Instant safe_until = deadline();
    return !consumer_->owns(task) && boot_clock_now() < safe_until;
  }

  // ---- Starting ----

  void on_assigned(Task task) {
    if (arguments_.worker.value == ValueChannel::kNone) task.is_large = false;
    if (task.is_large) {
      reader_.read({.reads = {key_of(task)}}, [this, task](KeyReader::Keys keys) { on_value(task, std::move(keys)); });
    }
    waiting_.push_back(std::move(task));
  }

  void on_value(const Task& task, KeyReader::Keys keys) {
    const auto found = std::ranges::find_if(
        waiting_, [&](const Task& each) { return each.token == task.token && key_of(each) == key_of(task); });
    if (found == waiting_.end()) return;
    if (keys && keys->front()) {
      found->value = std::move(keys->front()->value);
      found->is_large = false;
      return;
    }
    waiting_.erase(found);
    if (keys) return give_back(task);
    fail(task, fmt::format("its value cannot be read: {}", keys.error().reason));
  }

  // The command of a lost task keeps its slot and its name until it has ended. A task that arrives meanwhile waits
  // here, because the cluster would only assign it again if it were given back.
  void start_waiting_tasks() {
    for (auto next = waiting_.begin(); next != waiting_.end();) {
      if (is_draining_ || is_lost(*next)) {
        give_back(*next);
      } else if (running_.size() < arguments_.worker.capacity && !next->is_large && !running_.contains(key_of(*next)) &&
                 supervisor_.may_start()) {
        start(std::move(*next));
      } else {
        ++next;
        continue;
      }
      next = waiting_.erase(next);
    }
  }

  void start(Task task) {
    if (task.name.contains('\0')) return fail(task, "its name has a NUL byte and does not fit into CONCLAVE_TASK");
    Invocation invocation{.arguments = arguments_.worker.command,
                          .environment = {"CONCLAVE_QUEUE=" + task.queue, "CONCLAVE_TASK=" + task.name,
                                          fmt::format("CONCLAVE_TOKEN={}", task.token),
                                          fmt::format("CONCLAVE_ATTEMPT={}", task.attempts + 1)},
                          .run_max = arguments_.run_max,
                          .leaves_only_helpers = arguments_.worker.leaves_only_helpers};
    const auto passed = pass_value(arguments_.worker.value, std::exchange(task.value, {}), invocation);
    if (!passed) return fail(task, passed.error());
    pass_headers(task.headers, invocation);
    const std::string key = key_of(task);
    RunningTask running{.task = std::move(task)};
    if (const Status opened = open_taps(running, invocation); !opened)
      return on_start_error(running.task, opened.error().message, kLocalIo);
    running_.emplace(key, std::move(running));
    supervisor_.start(key, invocation);
  }

  [[nodiscard]] Status open_taps(RunningTask& running, Invocation& invocation) const {
    using enum OutputTap::Mode;
    if (arguments_.keeps_stdout) {
      // The byte beyond the limit tells that the result is too large.
      ASSIGN_OR_RETURN(running.output, OutputTap::open(kKeepBeginning, client::limits::kTaskResultBytesMax + 1));
      invocation.output = running.output->descriptor();
    }
    if (arguments_.keeps_stderr) {
      ASSIGN_OR_RETURN(running.errors, OutputTap::open(kKeepEndAndLog, client::limits::kStackTraceBytesMax));
      invocation.errors = running.errors->descriptor();
    }
    return {};
  }

  // This is no fault of the task, and every other task would fare the same.
  void on_start_error(const Task& task, const std::string& error, int code) {
    print_progress(fmt::format("'{}' cannot be started: {}", key_of(task), error));
    if (exit_code_ == kOk) exit_code_ = code;
    drain();
    give_back(task);
  }

  // ---- Stopping ----

  // Returns when the next command is due.
  [[nodiscard]] Instant evict_lost_tasks() {
    const Instant now = boot_clock_now();
    Instant next = kNever;
    for (auto& [key, running] : running_) {
      if (running.evict_at == kNever && is_lost(running.task)) running.evict_at = now + kDeletionGrace;
      if (now >= running.evict_at) {
        supervisor_.evict(key, "was deleted");
      } else {
        next = std::min(next, running.evict_at);
      }
    }
    return next;
  }

  // Other workers may have these tasks already. Tasks of the next session may have started by now, and are spared.
  void on_session_lost() {
    for (const auto& [key, running] : running_) {
      if (!consumer_->owns(running.task)) supervisor_.evict(key, "is lost");
    }
  }

  void on_access_denied() {
    exit_code_ = kPermission;
    is_draining_ = exits_without_waiting_ = true;
    for (const auto& [key, running] : running_) supervisor_.evict(key, "is lost");
  }

  void on_put_again(const Task& task) {
    const auto found = running_.find(key_of(task));
    if (found == running_.end() || found->second.task.token != task.token) return;
    found->second.is_overwritten = true;
    supervisor_.evict(found->first, "was cancelled or put again");
  }

  // The first signal lets the running tasks finish, and a second one kills their commands.
  void on_termination_signal() {
    if (!std::exchange(was_signalled_, true)) return drain();
    exits_without_waiting_ = running_.empty();
    supervisor_.kill_all();
  }

  void drain() {
    if (std::exchange(is_draining_, true)) return;
    (void)consumer_->stop(0ms);
    if (!running_.empty())
      print_progress(fmt::format("waiting for {} before exiting", format_count(running_.size(), "running task")));
  }

  // ---- Reporting ----

  void on_end(const CommandEnd& end) {
    const RunningTask running = std::move(running_.extract(end.name).mapped());
    const Task& task = running.task;
    std::string result = running.output ? running.output->finish() : "";
    const std::string stack_trace = running.errors ? with_invalid_bytes_replaced(running.errors->finish()) : "";
    const Outcome<> background = check_background_work(end);
    if (!end.start_error.empty()) {
      on_start_error(task, end.start_error, end.code);
    } else if (running.is_overwritten) {
      // The cluster counts no attempt for an overwritten task. Unlike giving it back, this also clears the old count.
      consumer_->failed(task, "it was put again", std::nullopt, await_confirmation(task));
    } else if (end.ran_too_long) {
      fail(task, "it ran longer than --run-max", {.stack_trace = stack_trace});
    } else if (end.was_told_to_stop) {
      // The exit code says nothing here, because many programs exit with 0 on SIGTERM without having finished.
      give_back(task);
    } else if (end.code != 0) {
      if (!background) print_progress(fmt::format("'{}': {}", end.name, background.error().message));
      const auto found = arguments_.exit_rules.find(end.code);
      ExitRule rule = found == arguments_.exit_rules.end() ? ExitRule() : found->second;
      if (rule.postpone_by) return consumer_->postpone(task, *rule.postpone_by, await_confirmation(task));
      rule.failure.stack_trace = stack_trace;
      fail(task, fmt::format("exit code {}", end.code), rule.failure);
    } else if (!background) {
      // A retry would repeat the part of the work that has finished, and then end in the same way.
      fail(task, background.error().message, {.do_not_retry = true, .stack_trace = stack_trace});
    } else {
      consumer_->done_with_result(task, std::move(result), await_confirmation(task));
    }
  }

  void fail(const Task& task, const std::string& error, client::TaskFailure failure = {}) {
    print_progress(fmt::format("'{}' failed: {}", key_of(task), error));
    failure.error = error;
    consumer_->fail(task, failure, await_confirmation(task));
  }

  // If this fails, the session has ended, which returns the task as well.
  void give_back(const Task& task) {
    consumer_->give_back(task, [](const std::expected<void, client::Error>&) {});
  }

  [[nodiscard]] client::Consumer::EndCallback await_confirmation(const Task& task) {
    ++unconfirmed_results_;
    return [this, &mailbox = context_.mailbox, key = key_of(task)](std::expected<void, client::Error> answer) {
      mailbox.post([this, key, answer = std::move(answer)] {
        --unconfirmed_results_;
        // NOT_OWNER is expected if the command completed the task in a transaction of its own.
        if (answer || answer.error().reason == client::reason::kNotOwner) return;
        print_progress(fmt::format("'{}': {}", key, answer.error().message));
      });
    };
  }

  // A result is worth waiting for as long as the session may live, because the task would otherwise run again.
  [[nodiscard]] bool is_all_confirmed() const {
    return unconfirmed_results_ == 0 && (consumer_->tasks() == 0 || boot_clock_now() >= deadline());
  }

  const WorkArguments& arguments_;
  const WorkerContext& context_;
  std::list<Task> waiting_;                     // `is_large` is set while the value is being read
  std::map<std::string, RunningTask> running_;  // by key
  size_t unconfirmed_results_ = 0;
  bool was_signalled_ = false;
  bool is_draining_ = false;
  bool exits_without_waiting_ = false;  // Exit as soon as the commands have ended, without waiting for the cluster.
  int exit_code_ = kOk;
  KeyReader reader_;
  std::optional<client::Consumer> consumer_;
  Supervisor supervisor_;
};

}  // namespace

Outcome<> run_queue_work(const WorkArguments& arguments) {
  if (arguments.worker.command.empty()) return failed(kUsage, "give the command to run for each task after --");
  const auto is_text = [](const std::string& name) { return is_utf8(name); };
  if (!std::ranges::all_of(arguments.queues, is_text) || !is_text(arguments.worker.name)) {
    return failed(kUsage, "names must be valid UTF-8");
  }
  return run_worker(arguments.worker,
                    [&](const WorkerContext& context) { return QueueWorker(arguments, context).run(); });
}

}  // namespace conclave::cli
