#include "cli/coordinate/pool_serve.h"

#include <signal.h>

#include <map>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/calls/with_client.h"
#include "cli/coordinate/background_work.h"
#include "cli/coordinate/key_reader.h"
#include "conclave/reasons.h"
#include "text/plural.h"

namespace conclave::cli {
namespace {

// An item waits until its command can start, runs, and is given back when all of the command's processes have ended.
class PoolServer {
 public:
  PoolServer(const ServeArguments& arguments, const WorkerContext& context)
      : arguments_(arguments),
        context_(context),
        reader_(context.client.kv(), context.mailbox),
        supervisor_(context.waiter, {.guardian = &context.guardian,
                                     .session_deadline = [this] { return deadline(); },
                                     .times = StopTimes::for_ttl(arguments.worker.ttl)}) {}

  Outcome<> run() {
    auto worker =
        register_worker(context_, [this] { return context_.client.serve(arguments_.pool, worker_options()); });
    if (!worker) return std::unexpected(client_failure(worker.error()));
    worker_.emplace(std::move(*worker));
    while (true) {
      context_.mailbox.run_posted();
      start_waiting_items();
      const bool is_ending = is_draining_ && running_.empty();
      if (is_ending && (exits_without_waiting_ || is_all_returned() || boot_clock_now() >= deadline()))
        return exit_with(exit_code_);
      const bool polls = is_ending || !waiting_.empty();
      const SupervisorEvents events = supervisor_.wait(polls ? boot_clock_now() + kWorkerPollInterval : kNever);
      supervisor_.crash_if_guardian_died();
      if (is_termination_signal(events.signal)) on_termination_signal();
      for (const CommandEnd& end : events.ended) on_end(end);
    }
  }

 private:
  [[nodiscard]] Instant deadline() const { return Instant(worker_->deadline().time_since_epoch()); }

  // Closing the session also returns the items, but does not have them reserved.
  [[nodiscard]] bool is_all_returned() {
    return is_restarting_ ? worker_->leave_for_restart(milliseconds_of(arguments_.keep), {}) : worker_->items() == 0;
  }

  [[nodiscard]] client::WorkerOptions worker_options() {
    const auto on_main_thread = [this](void (PoolServer::*handle)(const client::WorkItem&)) {
      return [this, handle, &mailbox = context_.mailbox](const client::WorkItem& item) {
        mailbox.post([this, handle, item] { (this->*handle)(item); });
        return false;  // For a recall, this says that the item is given back later.
      };
    };
    return {.name = arguments_.worker.name,
            .address = arguments_.address,
            .capacity = arguments_.worker.capacity,
            .weight = arguments_.weight,
            .ttl = milliseconds_of(arguments_.worker.ttl),
            .assigned = on_main_thread(&PoolServer::on_assigned),
            .wanted = on_main_thread(&PoolServer::on_recalled),
            .lost = on_main_thread(&PoolServer::on_lost),
            .told = [](const std::string& text) { print_progress(text); },
            .on_error = [this, &mailbox = context_.mailbox](
                            const client::Error&) { mailbox.post([this] { on_access_denied(); }); },
            .changed = on_main_thread(&PoolServer::on_changed),
            .stop_in_jeopardy = false};  // The supervisor has deadlines of its own.
  }

  void on_assigned(const client::WorkItem& item) {
    client::WorkItem& waiting = waiting_[item.name] = item;
    if (arguments_.worker.value == ValueChannel::kNone) waiting.is_large = false;
    if (!waiting.is_large) return;
    reader_.read({.reads = {arguments_.pool + "/" + item.name}},
                 [this, item](KeyReader::Keys keys) { on_value(item, std::move(keys)); });
  }

  void on_value(const client::WorkItem& item, KeyReader::Keys keys) {
    const auto found = waiting_.find(item.name);
    if (found == waiting_.end() || found->second.token != item.token || found->second.revision != item.revision) return;
    if (keys && keys->front()) {
      found->second.value = std::move(keys->front()->value);
      found->second.is_large = false;
      return;
    }
    if (!keys) print_progress(fmt::format("the value of '{}' cannot be read: {}", item.name, keys.error().message));
    on_recalled(item);
  }

  [[nodiscard]] bool is_running(const client::WorkItem& item) const {
    const auto found = running_.find(item.name);
    return found != running_.end() && found->second == item.token;
  }

  // During a restart, the item waits while its old command still runs.
  void on_changed(const client::WorkItem& item) {
    if (waiting_.contains(item.name)) return on_assigned(item);
    if (!is_running(item)) return;
    if (arguments_.on_change == "hup") supervisor_.signal(item.name, SIGHUP);
    if (arguments_.on_change != "restart") return;
    print_progress(fmt::format("'{}' changed; restarting its command", item.name));
    supervisor_.stop(item.name);
    on_assigned(item);
  }

  void on_recalled(const client::WorkItem& item) {
    if (waiting_.erase(item.name) > 0 && !is_running(item)) {
      worker_->give_back(item.name, item.token);
    } else {
      supervisor_.stop(item.name);
    }
  }

  void on_lost(const client::WorkItem& item) {
    waiting_.erase(item.name);
    supervisor_.evict(item.name, "is lost");
  }

  void on_access_denied() {
    exit_code_ = kPermission;
    is_draining_ = exits_without_waiting_ = true;
    for (const auto& [name, token] : running_) supervisor_.evict(name, "is lost");
  }

  // The command of a lost item keeps its slot and its name until it has ended.
  void start_waiting_items() {
    for (auto next = waiting_.begin(); next != waiting_.end();) {
      if (is_draining_ || running_.size() >= arguments_.worker.capacity || !supervisor_.may_start()) return;
      const client::WorkItem& item = next->second;
      if (item.is_large || running_.contains(item.name) || worker_->token_of(item.name) != item.token) {
        ++next;
        continue;
      }
      start(item);
      next = waiting_.erase(next);
    }
  }

  void start(const client::WorkItem& item) {
    if (item.name.contains('\0')) {
      print_progress(fmt::format("'{}' cannot be started: its name has a NUL byte", item.name));
      return worker_->give_back(item.name, item.token);
    }
    Invocation invocation{.arguments = arguments_.worker.command,
                          .environment = {"CONCLAVE_POOL=" + arguments_.pool, "CONCLAVE_ITEM=" + item.name,
                                          fmt::format("CONCLAVE_TOKEN={}", item.token)},
                          .leaves_only_helpers = arguments_.worker.leaves_only_helpers};
    if (const auto passed = pass_value(arguments_.worker.value, item.value, invocation); !passed) {
      print_progress(fmt::format("'{}' cannot be started: {}", item.name, passed.error()));
      return worker_->give_back(item.name, item.token, passed.error());
    }
    running_[item.name] = item.token;
    supervisor_.start(item.name, invocation);
  }

  void on_end(const CommandEnd& end) {
    const Outcome<> background = check_background_work(end);
    if (end.start_error.empty()) {
      if (!background) print_progress(fmt::format("'{}': {}", end.name, background.error().message));
      if (!end.was_told_to_stop) print_progress(fmt::format("'{}' exited with code {}", end.name, end.code));
    } else if (exit_code_ == kOk) {
      print_progress(fmt::format("'{}' cannot be started: {}", end.name, end.start_error));
      // A lack of processes may pass, and is no reason to stop the other items. A wrong command fails for all items.
      if (end.code != kLocalIo) {
        exit_code_ = end.code;
        drain();
      }
    }
    const int64_t token = running_.extract(end.name).mapped();
    const auto next = waiting_.find(end.name);
    std::string error = end.start_error;
    if (error.empty() && !end.was_told_to_stop) error = fmt::format("exit code {}", end.code);
    if (!background) error += "; " + background.error().message;
    if (next == waiting_.end() || next->second.token != token) worker_->give_back(end.name, token, error);
  }

  // The first signal drains the worker gracefully, and a second one kills the commands.
  void on_termination_signal() {
    if (!std::exchange(was_signalled_, true)) return arguments_.keep > Duration::zero() ? leave_for_restart() : drain();
    exits_without_waiting_ = true;
    supervisor_.kill_all();
  }

  void drain() {
    if (std::exchange(is_draining_, true)) return;
    worker_->set_capacity(0);
    print_progress("handing over " + format_count(worker_->items(), "item"));
  }

  void leave_for_restart() {
    if (std::exchange(is_draining_, true)) return;
    is_restarting_ = true;
    print_progress(fmt::format("reserving {} for the next worker named {}", format_count(worker_->items(), "item"),
                               worker_->name()));
    (void)worker_->leave_for_restart(milliseconds_of(arguments_.keep), {});
  }

  const ServeArguments& arguments_;
  const WorkerContext& context_;
  std::map<std::string, client::WorkItem> waiting_;  // `is_large` is set while the value is being read
  std::map<std::string, int64_t> running_;           // the token under which each command was started
  bool was_signalled_ = false;
  bool is_draining_ = false;
  bool is_restarting_ = false;
  bool exits_without_waiting_ = false;  // Exit as soon as the commands have ended, without waiting for the cluster.
  int exit_code_ = kOk;
  KeyReader reader_;
  std::optional<client::Worker> worker_;
  Supervisor supervisor_;
};

}  // namespace

Outcome<> run_pool_serve(const ServeArguments& arguments) {
  if (arguments.worker.command.empty()) return failed(kUsage, "give the command to run for each item after --");
  if (!is_utf8(arguments.pool) || !is_utf8(arguments.worker.name)) {
    return failed(kUsage, "names must be valid UTF-8");
  }
  return run_worker(arguments.worker,
                    [&](const WorkerContext& context) { return PoolServer(arguments, context).run(); });
}

}  // namespace conclave::cli
