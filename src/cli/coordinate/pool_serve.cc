#include "cli/coordinate/pool_serve.h"

#include <signal.h>

#include <map>
#include <optional>
#include <set>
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

// No item has a slash in its name, so this cannot be mistaken for the command of another.
constexpr std::string_view kPrepareSuffix = "/prepare";

std::string prepare_name_of(const std::string& item) {
  return item + std::string(kPrepareSuffix);
}

// An item waits until its command can start, runs, and is given back when all of the command's processes have ended.
// With --prepare, that command has to succeed first. It runs when the item is offered, or else when it is assigned.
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
      if (boot_clock_now() >= stop_all_at_) stop_all();
      prepare_offered_items();
      start_waiting_items();
      const bool is_ending = is_draining_ && running_.empty();
      if (is_ending && (exits_without_waiting_ || is_all_returned() || boot_clock_now() >= deadline()))
        return exit_with(exit_code_);
      const bool polls = is_ending || !waiting_.empty() || !offered_.empty();
      const SupervisorEvents events = supervisor_.wait(polls ? boot_clock_now() + kWorkerPollInterval : stop_all_at_);
      supervisor_.crash_if_guardian_died();
      if (is_termination_signal(events.signal)) on_termination_signal();
      for (const CommandEnd& end : events.ended) end.name.ends_with(kPrepareSuffix) ? on_prepare_end(end) : on_end(end);
    }
  }

 private:
  // `is_large` is set while the value is being read.
  using Items = std::map<std::string, client::WorkItem>;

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
    client::WorkerOptions options{
        .name = arguments_.worker.name,
        .address = arguments_.address,
        .capacity = arguments_.worker.capacity,
        .weight = arguments_.weight,
        .ttl = milliseconds_of(arguments_.worker.ttl),
        .assigned = on_main_thread(&PoolServer::on_assigned),
        .wanted = on_main_thread(&PoolServer::on_recalled),
        .lost = on_main_thread(&PoolServer::on_lost),
        .told = [](const std::string& text) { print_progress(text); },
        .on_error =
            [this, &mailbox = context_.mailbox](const client::Error&) { mailbox.post([this] { on_access_denied(); }); },
        .changed = on_main_thread(&PoolServer::on_changed),
        .stop_in_jeopardy = false};  // The supervisor has deadlines of its own.
    if (arguments_.prepare.empty()) return options;
    const auto as_item = [](const auto& callback) {
      return [callback](const client::Offer& offer) {
        return callback({.name = offer.name, .token = offer.number, .value = offer.value, .is_large = offer.is_large});
      };
    };
    options.offered = as_item(on_main_thread(&PoolServer::on_offered));
    options.withdrawn = as_item(on_main_thread(&PoolServer::on_withdrawn));
    return options;
  }

  void on_offered(const client::WorkItem& item) { add_and_read(offered_, item); }

  void on_withdrawn(const client::WorkItem& item) {
    offered_.erase(item.name);
    cancel_prepare(item.name);
  }

  void cancel_prepare(const std::string& item) {
    prepared_.erase(item);
    supervisor_.evict(prepare_name_of(item), "is no longer needed");
  }

  void on_assigned(const client::WorkItem& item) {
    offered_.erase(item.name);
    add_and_read(waiting_, item);
  }

  void add_and_read(Items& items, const client::WorkItem& item) {
    client::WorkItem& added = items[item.name] = item;
    if (arguments_.worker.value == ValueChannel::kNone) added.is_large = false;
    if (!added.is_large) return;
    reader_.read({.reads = {arguments_.pool + "/" + item.name}},
                 [this, &items, item](KeyReader::Keys keys) { on_value(items, item, std::move(keys)); });
  }

  void on_value(Items& items, const client::WorkItem& item, KeyReader::Keys keys) {
    const auto found = items.find(item.name);
    if (found == items.end() || found->second.token != item.token || found->second.revision != item.revision) return;
    if (keys && keys->front()) {
      found->second.value = std::move(keys->front()->value);
      found->second.is_large = false;
      return;
    }
    if (!keys) print_progress(fmt::format("the value of '{}' cannot be read: {}", item.name, keys.error().message));
    &items == &offered_ ? on_prepared(item.name, "the value cannot be read") : on_recalled(item);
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
    cancel_prepare(item.name);
    if (waiting_.erase(item.name) > 0 && !is_running(item)) {
      worker_->give_back(item.name, item.token);
    } else {
      supervisor_.stop(item.name);
    }
  }

  void on_lost(const client::WorkItem& item) {
    cancel_prepare(item.name);
    waiting_.erase(item.name);
    supervisor_.evict(item.name, "is lost");
  }

  void on_access_denied() {
    exit_code_ = kPermission;
    is_draining_ = exits_without_waiting_ = true;
    for (const auto& [name, token] : running_) supervisor_.evict(name, "is lost");
  }

  void prepare_offered_items() {
    for (auto next = offered_.begin(); next != offered_.end() && !is_draining_ && supervisor_.may_start();) {
      const client::WorkItem& item = (next++)->second;
      if (!item.is_large && !running_.contains(item.name)) prepare(item);
    }
  }

  // The command of a lost item keeps its slot and its name until it has ended.
  void start_waiting_items() {
    for (auto next = waiting_.begin(); next != waiting_.end();) {
      if (is_draining_ || running_.size() >= arguments_.worker.capacity || !supervisor_.may_start()) return;
      const client::WorkItem& item = (next++)->second;
      if (item.is_large || running_.contains(item.name) || worker_->token_of(item.name) != item.token) continue;
      if (!arguments_.prepare.empty() && prepared_.erase(item.name) == 0) {
        prepare(item);
      } else {
        start(waiting_.extract(item.name).mapped());
      }
    }
  }

  [[nodiscard]] std::expected<Invocation, std::string> invocation_for(const client::WorkItem& item,
                                                                      std::vector<std::string> command,
                                                                      std::string token_variable) const {
    if (item.name.contains('\0')) return std::unexpected("its name has a NUL byte");
    Invocation invocation{
        .arguments = std::move(command),
        .environment = {"CONCLAVE_POOL=" + arguments_.pool, "CONCLAVE_ITEM=" + item.name, std::move(token_variable)},
        .leaves_only_helpers = arguments_.worker.leaves_only_helpers};
    if (const auto passed = pass_value(arguments_.worker.value, item.value, invocation); !passed)
      return std::unexpected(passed.error());
    return invocation;
  }

  void prepare(const client::WorkItem& item) {
    const std::string name = prepare_name_of(item.name);
    if (supervisor_.is_running(name)) return;
    // A token that was inherited from an enclosing `conclave lock` must not pass for this item's.
    const auto invocation = invocation_for(item, {"sh", "-c", arguments_.prepare}, "CONCLAVE_TOKEN");
    invocation ? supervisor_.start(name, *invocation) : on_prepared(std::string(item.name), invocation.error());
  }

  void on_prepare_end(const CommandEnd& end) {
    if (end.was_told_to_stop || end.was_evicted) return;  // It runs again if the item is still wanted.
    std::string error = end.start_error;
    if (error.empty() && end.code != 0) error = fmt::format("exit code {}", end.code);
    if (const Outcome<> background = check_background_work(end); error.empty() && !background)
      error = background.error().message;
    on_prepared(end.name.substr(0, end.name.size() - kPrepareSuffix.size()), error);
  }

  void on_prepared(const std::string& item, const std::string& cause) {
    const std::string error = cause.empty() ? "" : "--prepare: " + cause;
    if (!cause.empty()) print_progress(fmt::format("'{}' cannot be prepared: {}", item, cause));
    if (cause.empty() && (offered_.contains(item) || waiting_.contains(item))) prepared_.insert(item);
    if (const auto offer = offered_.extract(item))
      return worker_->prepared({.name = item, .number = offer.mapped().token}, error);
    if (cause.empty()) return;
    if (const auto waiting = waiting_.extract(item)) worker_->give_back(item, waiting.mapped().token, error);
  }

  void start(const client::WorkItem& item) {
    const auto invocation =
        invocation_for(item, arguments_.worker.command, fmt::format("CONCLAVE_TOKEN={}", item.token));
    if (!invocation) {
      print_progress(fmt::format("'{}' cannot be started: {}", item.name, invocation.error()));
      return worker_->give_back(item.name, item.token, invocation.error());
    }
    running_[item.name] = item.token;
    supervisor_.start(item.name, *invocation);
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
    if (!arguments_.prepare.empty()) stop_all_at_ = boot_clock_now() + arguments_.handover_wait;
    print_progress("handing over " + format_count(worker_->items(), "item"));
  }

  // The next owners are still preparing, and the commands need time to save their state.
  void stop_all() {
    stop_all_at_ = kNever;
    for (const auto& [name, item] : Items(waiting_)) on_recalled(item);
    for (const auto& [name, token] : running_) supervisor_.stop(name);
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
  Items offered_;  // until they are prepared; `token` is the offer's number
  std::set<std::string> prepared_;
  Items waiting_;
  std::map<std::string, int64_t> running_;  // the token under which each command was started
  Instant stop_all_at_ = kNever;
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
