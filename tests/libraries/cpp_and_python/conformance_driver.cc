// The driver for clients/conformance/runner.py: client_conformance_driver ENDPOINTS TTL_MS TIMEOUT_MS
//
// The library leaves sessions and threads to the application. So this program replaces a session that has ended, stops
// its work a fifth of the TTL early, and joins a group again.
#include <array>
#include <atomic>
#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <list>
#include <map>
#include <mutex>
#include <semaphore>
#include <set>
#include <stdexcept>
#include <thread>
#include <utility>

#include <nlohmann/json.hpp>

#include "conclave/client.h"

namespace conclave::client {
namespace {

using nlohmann::json;
using std::chrono::milliseconds;
using Clock = std::chrono::steady_clock;
using SharedSession = std::shared_ptr<Session>;
using Check = std::function<std::string()>;  // returns why the work must stop, or nothing

constexpr milliseconds kStep{1};
constexpr milliseconds kSignalWait{2000};
constexpr size_t kReleasingThreads = 32;

// libstdc++ 12, which clang 19 uses, lacks expected::transform().
template <typename T, typename Function, typename Result = std::invoke_result_t<Function, T>>
std::expected<Result, Error> transform(std::expected<T, Error> given, const Function& function) {
  if (!given) return std::unexpected(given.error());
  if constexpr (std::is_void_v<Result>) {
    function(std::move(*given));
    return {};
  } else {
    return function(std::move(*given));
  }
}

double seconds_now() {
  return std::chrono::duration<double>(Clock::now().time_since_epoch()).count();
}

void tell(const char* event, const std::string& name, json fields = json::object()) {
  fields["event"] = event;
  fields["name"] = name;
  const std::string line = fields.dump() + "\n";
  if (std::fputs(line.c_str(), stdout) < 0 || std::fflush(stdout) != 0) std::abort();
}

void tell_failure(const std::string& name, const Error& error) {
  using enum ErrorKind;
  static const std::map<ErrorKind, std::string> kKinds = {{kRejected, "rejected"},
                                                          {kNotApplied, "not_applied"},
                                                          {kOutcomeUnknown, "unknown"},
                                                          {kLost, "lost"},
                                                          {kCancelled, "not_applied"}};
  tell("failed", name, {{"kind", kKinds.at(error.kind)}, {"reason", error.reason}, {"message", error.message}});
}

void tell_schedule(const ScheduleDescription& schedule) {
  const auto seconds_of = [](ScheduleDescription::Time time) { return time.time_since_epoch().count() / 1000; };
  json next = json::array();
  for (const ScheduleDescription::Time run : schedule.next) next.push_back(seconds_of(run));
  tell("schedule", schedule.name,
       {{"expression", schedule.expression},
        {"time_zone", schedule.time_zone},
        {"queue", schedule.queue},
        {"value", schedule.value},
        {"late_max_ms", schedule.late_max.count()},
        {"allow_overlap", schedule.allow_overlap},
        {"paused", schedule.paused},
        {"next", next},
        {"last", seconds_of(schedule.last.value_or(ScheduleDescription::Time()))},
        {"runs", schedule.runs},
        {"skipped", schedule.skipped}});
}

// Sleeps as work would, and returns whether the token has woken it.
bool sleep_until_stopped(const std::stop_token& stop, milliseconds at_most) {
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any().wait_for(lock, stop, at_most, [] { return false; });
  return stop.stop_requested();
}

// Returns why the work had to stop, or nothing if `is_over` ended it. `was_told` looks for the library's own signal.
std::string hold(const std::string& name, json grant, const Check& check, const std::function<bool()>& is_over,
                 const std::function<bool()>& was_told = nullptr) {
  grant["granted_at"] = grant["believed_until"] = seconds_now();
  tell("granted", name, grant);
  std::string reason;
  for (;; std::this_thread::sleep_for(kStep)) {
    const double asked_at = seconds_now();
    if (reason = check(); !reason.empty()) break;
    grant["believed_until"] = asked_at;
    if (is_over()) break;
  }
  grant["reason"] = reason;
  grant["told"] = !reason.empty() && was_told && was_told();
  tell("ended", name, grant);
  return reason;
}

// Counts the results of a burst of calls.
class Burst {
 public:
  void count(const Error* error) {
    const std::scoped_lock guard(mutex_);
    ++(error == nullptr ? granted_ : errors_[error->reason]);
    ++ended_;
  }
  [[nodiscard]] size_t ended() const { return ended_; }
  void report(const std::string& name) {
    const std::scoped_lock guard(mutex_);
    tell("many", name, {{"granted", granted_}, {"errors", errors_}});
  }

 private:
  std::mutex mutex_;
  int granted_ = 0;
  std::map<std::string, int> errors_;
  std::atomic<size_t> ended_ = 0;
};

enum class Health : uint8_t { kWell, kBlocking, kThrowing };

class Driver {
 public:
  Driver(Client client, milliseconds ttl) : client_(std::move(client)), ttl_(ttl) {}

  void read_commands() {
    std::list<std::jthread> threads;
    for (std::string line; std::getline(std::cin, line);) {
      const json command = json::parse(line);
      if (command.at("do") == "unlock") {
        ++unlocks_;
      } else if (command.at("do") == "drain") {
        is_draining_ = true;
      } else if (command.at("do") == "heal") {
        health_ = Health::kWell;
        tell("healed", command.value("name", ""));
      } else {
        threads.emplace_back([this, command, is_unlocked = until_unlock()] { run(command, is_unlocked); });
      }
    }
    health_ = Health::kWell;
    closing_.request_stop();
  }

 private:
  using IsOver = std::function<bool()>;

  void wait_until_closing() {
    std::binary_semaphore closed(0);
    const std::stop_callback on_closing(closing_.get_token(), [&closed] { closed.release(); });
    closed.acquire();
  }

  IsOver until_unlock() {
    return [this, before = unlocks_.load()] { return unlocks_ > before || closing_.stop_requested(); };
  }

  void run(const json& command, const IsOver& is_unlocked) {
    const std::string what = command.at("do");
    const std::string name = command.at("name");
    std::expected<void, Error> done;
    if (what == "sicken") done = sicken(name, command.at("how"));
    if (what == "lock" && command.contains("many")) done = lock_many(name, command.at("many"), is_unlocked);
    if (what == "lock" && !command.contains("many")) done = lock(name, command, is_unlocked);
    if (what == "elect") done = elect(name, command, is_unlocked);
    if (what == "join") done = join(name, command, is_unlocked);
    if (what == "watch") watch(name);
    if (what == "observe") done = observe(name);
    if (what == "get_prefix") done = get_prefix(name);
    if (what == "watch_keys") done = watch_keys(name, command);
    if (what == "delete_prefix") {
      done =
          transform(client_.kv().erase_prefix(name), [&](int64_t count) { tell("deleted", name, {{"count", count}}); });
    }
    if (what == "serve" || what == "serve_prepared") done = serve(name, command);
    if (what == "route") route(name, command);
    if (what == "work") done = work(name, command);
    if (what == "leader") {
      done = transform(client_.leader(name), [&](const Leader& leader) {
        tell("leader", name, {{"token", leader.token}, {"value", leader.value}});
      });
    }
    if (what == "enqueue" && command.contains("many")) enqueue_many(name, command);
    if (what == "enqueue" && !command.contains("many")) done = enqueue(name, command);
    if (what == "outcome") outcome(name, command.at("task"), milliseconds(command.value("wait_ms", 0)));
    if (what.contains("_schedule")) done = call_about_schedule(what, name, command);
    if (what == "put")
      done = transform(client_.kv().put(name, command.value("value", "")), [&](int64_t) { tell("stored", name); });
    if (!done && done.error().kind != ErrorKind::kCancelled) tell_failure(name, done.error());
  }

  // ---- Sickness ----

  void block_while_sick() {
    while (health_ == Health::kBlocking) std::this_thread::sleep_for(kStep);
  }

  // The callbacks share a thread and come in no fixed order, so whichever blocks first is the only one to begin.
  void show_symptom() {
    has_shown_symptom_ = true;
    block_while_sick();
    if (health_ == Health::kThrowing) throw std::runtime_error("as told");
  }

  std::expected<void, Error> sicken(const std::string& name, const std::string& how) {
    if (how != "callback" && how != "throwing") {
      tell("not_applicable", name);
      return {};
    }
    const auto session = common_session();
    if (!session) return std::unexpected(session.error());
    auto doomed = new_session();
    if (!doomed) return std::unexpected(doomed.error());
    const auto held = (*doomed)->lock(name + ".stopped");
    if (!held) return std::unexpected(held.error());
    health_ = how == "callback" ? Health::kBlocking : Health::kThrowing;
    std::atomic<bool> is_stopping = false;
    // An exception in a stop callback ends the program, as the standard demands.
    const std::stop_callback on_stop(held->stop_token(), [&] {
      is_stopping = true;
      block_while_sick();
    });
    if (auto killed = client_.kill_session((*doomed)->id(), {.now = true}); !killed) return killed;
    const GroupWatch watching = client_.watch_group(name + ".group", [this](const GroupChange&) { show_symptom(); });
    const Observation observing = (*session)->observe(name + ".election", [this](const Leader&) { show_symptom(); });
    (*session)->lock(name + ".lock", {}, [this](const std::expected<Hold, Error>&) { show_symptom(); });
    while (!(is_stopping && has_shown_symptom_) && health_ != Health::kWell) std::this_thread::sleep_for(kStep);
    tell("sick", name);
    while (health_ != Health::kWell) std::this_thread::sleep_for(kStep);
    return {};
  }

  // A stop token fires at the deadline, which is later than the driver's own check. Waiting would slow other scenarios.
  std::function<bool()> signal_of(const Held& held) {
    return [this, &held] {
      return sleep_until_stopped(held.stop_token(), health_ == Health::kWell ? milliseconds(0) : kSignalWait);
    };
  }

  // ---- Sessions ----

  SessionOptions session_options() {
    return {.ttl = ttl_, .on_release_wanted = [this](const std::string&, int64_t token, const std::string&) {
              const std::scoped_lock guard(wanted_mutex_);
              wanted_.insert(token);
            }};
  }

  std::expected<SharedSession, Error> new_session() {
    return transform(client_.open_session(session_options()),
                     [](Session opened) { return std::make_shared<Session>(std::move(opened)); });
  }

  std::expected<SharedSession, Error> common_session() {
    const std::scoped_lock guard(session_mutex_);
    if (session_ && session_->state() != State::kExpired) return session_;
    return transform(new_session(), [&](const SharedSession& opened) { return session_ = opened; });
  }

  [[nodiscard]] bool is_in_jeopardy(BootClock::time_point deadline) const {
    return BootClock::now() >= deadline - ttl_ / 5;
  }

  Check check_of(const Held& held) {
    return [this, &held]() -> std::string {
      if (const auto still = held.wait_held(milliseconds(0)); !still) return still.error().reason;
      if (is_in_jeopardy(held.deadline())) return "IN_JEOPARDY";
      const std::scoped_lock guard(wanted_mutex_);
      return wanted_.contains(held.token()) ? "WANTED" : "";
    };
  }

  // ---- Locks, elections and groups ----

  std::expected<Hold, Error> acquire(const std::string& name, const json& command, SharedSession& session) {
    const LockOptions options{.timeout = milliseconds(command.value("wait_ms", 0)),
                              .cancel = closing_.get_token(),
                              .at_once = command.value("shared", false) ? kShared : command.value("at_once", 1U)};
    for (;;) {
      // A session takes one slot at most.
      const auto opened = options.at_once == 1 ? common_session() : new_session();
      if (!opened) return std::unexpected(opened.error());
      session = *opened;
      auto held = command.value("wait_ms", -1) == 0 ? session->try_lock(name, options) : session->lock(name, options);
      // The grant may have been on its way while this process was paused.
      if (const auto still = held ? held->wait_held(ttl_) : std::expected<void, Error>(); !still)
        return std::unexpected(still.error());
      if (held || command.contains("wait_ms") || session->state() != State::kExpired ||
          held.error().kind == ErrorKind::kRejected)
        return held;
    }
  }

  std::expected<void, Error> lock(const std::string& name, const json& command, const IsOver& is_unlocked) {
    for (int round = 0; round < command.value("times", 1); ++round) {
      SharedSession session;
      const auto held = acquire(name, command, session);
      if (!held && held.error().kind == ErrorKind::kRejected) return std::unexpected(held.error());
      if (!held) {
        tell("not_acquired", name, {{"reason", held.error().reason}});
        continue;
      }
      hold(
          name, {{"token", held->token()}}, check_of(*held), [&] { return command.contains("times") || is_unlocked(); },
          signal_of(*held));
      if (command.contains("then_delete_prefix")) {
        const std::string prefix = command.at("then_delete_prefix");
        const auto count = client_.kv().erase_prefix(*held, prefix);
        count ? tell("deleted", prefix, {{"count", *count}}) : tell_failure(prefix, count.error());
      }
      if (!command.contains("then_put")) continue;
      const std::string key = command.at("then_put");
      const auto stored = client_.kv().commit(*held, {.puts = {{.key = key}}});
      stored ? tell("stored", key) : tell_failure(key, stored.error());
    }
    return {};
  }

  std::expected<void, Error> lock_many(const std::string& name, size_t count, const IsOver& is_unlocked) {
    const auto session = common_session();
    if (!session) return std::unexpected(session.error());
    Burst burst;
    std::vector<std::optional<Hold>> holds(count);
    std::stop_source cancel;
    for (size_t number = 0; number < count; ++number) {
      (*session)->lock(name + "/" + std::to_string(number), {.cancel = cancel.get_token()},
                       [&, number](std::expected<Hold, Error> held) {
                         if (held) holds[number].emplace(std::move(*held));
                         burst.count(held ? nullptr : &held.error());
                       });
    }
    for (; burst.ended() < count; std::this_thread::sleep_for(kStep)) {
      if (is_unlocked()) cancel.request_stop();
    }
    burst.report(name);
    while (!is_unlocked()) std::this_thread::sleep_for(kStep);
    std::list<std::jthread> releasing;
    for (size_t first = 0; first < kReleasingThreads; ++first) {
      releasing.emplace_back([&, first] {
        for (size_t number = first; number < count; number += kReleasingThreads) holds[number].reset();
      });
    }
    releasing.clear();
    tell("released", name);
    return {};
  }

  std::expected<void, Error> elect(const std::string& name, const json& command, const IsOver& is_unlocked) {
    const ElectOptions options{
        .session = session_options(), .priority = command.value("priority", 0), .stop = closing_.get_token()};
    return client_.elect(name, command.value("value", ""), options, [&](Term& term) {
      return hold(name, {{"token", term.token()}}, check_of(term), is_unlocked).empty() ? Next::kEnd
                                                                                        : Next::kCampaignAgain;
    });
  }

  std::expected<void, Error> join(const std::string& name, const json& command, const IsOver& is_unlocked) {
    for (bool has_joined = false; !is_unlocked();) {
      const auto session = common_session();
      if (!session) return std::unexpected(session.error());
      // The wait for the name is limited, so that `unlock` can end it.
      const JoinOptions options{.if_free = has_joined, .timeout = milliseconds(has_joined ? 1000 : 0)};
      const auto membership = (*session)->join(name, command.at("member"), command.value("value", ""), options);
      if (!membership && !has_joined) return std::unexpected(membership.error());
      if (!std::exchange(has_joined, true)) tell("joined", name);
      while (membership && !membership->stop_token().stop_requested() && !is_unlocked())
        std::this_thread::sleep_for(kStep);
    }
    tell("left", name);
    return {};
  }

  void watch(const std::string& name) {
    json members = json::object();
    const auto on_change = [&](const GroupChange& change) {
      if (change.whole) members.clear();
      for (const Member& member : change.left) members.erase(member.name);
      for (const Member& member : change.joined) members[member.name] = member.value;
      for (const Member& member : change.changed) members[member.name] = member.value;
      tell("view", name, {{"members", members}});
    };
    const GroupWatch watching =
        client_.watch_group(name, on_change, {.on_error = [&](const Error& error) { tell_failure(name, error); }});
    wait_until_closing();
  }

  // An observation ends with its session, so the next session goes on with it.
  std::expected<void, Error> observe(const std::string& name) {
    json last;
    const auto on_leader = [&](const Leader& leader) {
      const json seen = {{"token", leader.token}, {"value", leader.value}};
      if (std::exchange(last, seen) != seen) tell("leader", name, seen);
    };
    for (bool has_begun = false; !closing_.stop_requested();) {
      const auto session = common_session();
      if (!session && (!has_begun || session.error().kind == ErrorKind::kRejected))
        return std::unexpected(session.error());
      if (!session) continue;
      has_begun = true;
      const Observation observing =
          (*session)->observe(name, on_leader, {.on_error = [&](const Error& error) { tell_failure(name, error); }});
      while (!closing_.stop_requested() && (*session)->state() != State::kExpired) std::this_thread::sleep_for(kStep);
    }
    return {};
  }

  // ---- Keys ----

  std::expected<void, Error> get_prefix(const std::string& name) {
    return transform(client_.kv().get_prefix(name), [&](const KeyListing& listing) {
      json keys = json::object();
      for (const KeyValue& each : listing.keys) keys[each.key] = each.value;
      tell("keys", name, {{"keys", keys}, {"revision", listing.revision}});
    });
  }

  std::expected<void, Error> watch_keys(const std::string& name, const json& command) {
    // A callback may come before the call has returned.
    std::once_flag is_told;
    const auto tell_watching = [&] { std::call_once(is_told, [&] { tell("watching", name); }); };
    const auto on_change = [&](const KeyChange& change) {
      tell_watching();
      tell("change", name,
           {{"key", change.key}, {"value", change.value}, {"deleted", change.deleted}, {"revision", change.revision}});
    };
    const WatchKeysOptions options{.after = command.value("after", int64_t{0}), .on_error = [&](const Error& error) {
                                     tell_watching();
                                     tell_failure(name, error);
                                   }};
    const auto watching = command.value("prefix", false) ? client_.kv().watch_prefix(name, on_change, options)
                                                         : client_.kv().watch(name, on_change, options);
    if (!watching) return std::unexpected(watching.error());
    tell_watching();
    wait_until_closing();
    return {};
  }

  // ---- Pools and queues ----

  // The items that the worker's callbacks have announced, and what they have said about them since.
  struct Items {
    std::mutex mutex;
    std::vector<WorkItem> assigned;
    std::map<std::pair<std::string, int64_t>, std::string> reasons;
    std::map<std::string, Offer> preparing;
    std::set<std::string> prepared;

    void stop(const WorkItem& item, const char* reason) {
      const std::scoped_lock guard(mutex);
      reasons.try_emplace({item.name, item.token}, reason);
    }
  };

  void keep(const std::string& pool, const WorkItem& item, Worker& worker, Items& items, const json& grant,
            const std::string& stop_gate) {
    const Check check = [&]() -> std::string {
      if (closing_.stop_requested()) return "CLIENT_CLOSED";
      const bool is_safe = worker.token_of(item.name) == item.token && !is_in_jeopardy(worker.deadline());
      const std::scoped_lock guard(items.mutex);
      const auto found = items.reasons.find({item.name, item.token});
      if (found != items.reasons.end()) return found->second;
      return is_safe ? "" : "IN_JEOPARDY";
    };
    hold(pool + "/" + item.name, grant, check, [] { return false; });
    while (!is_open(stop_gate) && !closing_.stop_requested()) std::this_thread::sleep_for(kStep);
    worker.give_back(item.name, item.token);
  }

  bool is_open(const std::string& gate) {
    if (gate.empty()) return true;
    const auto found = client_.kv().get(gate);
    return found && found->has_value();
  }

  static void prepare_with(WorkerOptions& options, const std::string& pool, Items& items) {
    options.offered = [&](const Offer& offer) {
      const std::scoped_lock guard(items.mutex);
      tell("preparing", pool + "/" + offer.name);
      items.preparing[offer.name] = offer;
      return false;
    };
    options.withdrawn = [&](const Offer& offer) {
      const std::scoped_lock guard(items.mutex);
      if (items.preparing.erase(offer.name) > 0) tell("cancelled", pool + "/" + offer.name);
      if (items.prepared.erase(offer.name) > 0) tell("freed", pool + "/" + offer.name);
    };
  }

  // The caller holds the mutex.
  void answer_offers(const std::string& pool, const json& command, Worker& worker, Items& items) {
    if (items.preparing.empty() || !is_open(command.value("gate", ""))) return;
    const bool fails = command.value("fails", false);
    for (const auto& [name, offer] : std::exchange(items.preparing, {})) {
      if (!fails) {
        items.prepared.insert(name);
        tell("prepared", std::string(pool).append("/").append(name));
      }
      worker.prepared(offer, fails ? "as told" : "");
    }
  }

  void route(const std::string& pool, const json& command) {
    std::unique_lock lock(routers_mutex_);
    if (!routers_.contains(pool)) routers_.emplace(pool, client_.route(pool));
    const Router& router = routers_.at(pool);
    lock.unlock();
    const milliseconds wait(command.value("wait_ms", 0));
    const int64_t after = command.value("after", int64_t{0});
    const Router::Owner owner =
        (command.contains("shard") ? router.wait_owner_of_shard(command.at("shard"), wait, after)
                                   : router.wait_owner(command.at("item"), wait, after))
            .value_or(Router::Owner());
    tell("owner", pool, {{"worker", owner.worker}, {"address", owner.address}, {"token", owner.token}});
  }

  std::expected<void, Error> serve(const std::string& pool, const json& command) {
    Items items;
    WorkerOptions options{.name = command.value("worker", ""),
                          .address = command.value("address", ""),
                          .ttl = ttl_,
                          .assigned =
                              [&](const WorkItem& item) {
                                const std::scoped_lock guard(items.mutex);
                                items.assigned.push_back(item);
                              },
                          .wanted =
                              [&](const WorkItem& item) {
                                items.stop(item, "WANTED");
                                return false;
                              },
                          .lost = [&](const WorkItem& item) { items.stop(item, "SESSION_EXPIRED"); },
                          .stop_in_jeopardy = false};  // keep() stops sooner, and gives the item back.
    if (command.at("do") == "serve_prepared") prepare_with(options, pool, items);
    auto worker = client_.serve(pool, std::move(options));
    if (!worker) return std::unexpected(worker.error());
    std::list<std::jthread> keepers;
    for (; !closing_.stop_requested() && !(is_draining_ && worker->drain(milliseconds(100)));
         std::this_thread::sleep_for(kStep)) {
      const std::scoped_lock guard(items.mutex);
      for (const WorkItem& item : std::exchange(items.assigned, {})) {
        json grant = {{"token", item.token}};
        if (items.prepared.erase(item.name) > 0) grant["prepared"] = item.name;
        keepers.emplace_back(
            [&, item, grant] { keep(pool, item, *worker, items, grant, command.value("stop_gate", "")); });
      }
      answer_offers(pool, command, *worker, items);
    }
    keepers.clear();
    tell("returned", pool);
    return {};
  }

  std::expected<void, Error> run_task(const Task& task, Consumer& consumer) {
    const std::string key = task.queue + "/" + task.name;
    const Check check = [&]() -> std::string {
      if (!consumer.owns(task)) return "SESSION_EXPIRED";
      return is_in_jeopardy(consumer.deadline()) ? "IN_JEOPARDY" : "";
    };
    const IsOver is_over =
        task.value == "hold" ? until_unlock() : [&] { return task.value != "swallow" || closing_.stop_requested(); };
    // The library leaves it to the application to say that a task is finished, so no signal can be swallowed.
    if (!hold(key, {{"token", task.token}, {"attempt", task.attempts + 1}, {"headers", task.headers}}, check, is_over)
             .empty() ||
        task.value == "swallow")
      return consumer.give_back(task);
    if (task.value == "exit") std::exit(0);  // NOLINT(concurrency-mt-unsafe): that is what the scenario asks for
    if (task.value == "fail") return consumer.failed(task, "as told");
    if (task.value == "later") return consumer.failed(task, "later", std::chrono::hours(1));
    if (task.value == "never")
      return consumer.fail(task, {.error = "never", .do_not_retry = true, .stack_trace = "run_task"});
    if (constexpr std::string_view kResult = "result:"; task.value.starts_with(kResult))
      return consumer.done_with_result(task, task.value.substr(kResult.size()));
    if (task.value == "commit") {
      std::ignore =
          client_.kv().commit({.when = {{.key = owner_key(task.queue, task.name), .create_revision = task.token}},
                               .puts = {{.key = task.queue + ".results/" + task.name}},
                               .erasures = {key}});
    }
    return consumer.done(task);
  }

  std::expected<void, Error> work(const std::string& queue, const json& command) {
    auto consumer = client_.consume({queue}, {.capacity = command.value("at_once", 1U),
                                              .ttl = ttl_,
                                              .changed = [this] { show_symptom(); },
                                              .told = [this](const std::string&) { show_symptom(); }});
    if (!consumer) return std::unexpected(consumer.error());
    std::list<std::jthread> runs;
    while (!closing_.stop_requested() && !is_draining_) {
      if (const auto task = consumer->take(milliseconds(10)))
        runs.emplace_back([&, task] { std::ignore = run_task(*task, *consumer); });
    }
    std::ignore = consumer->stop(kStep);
    runs.clear();
    tell("returned", queue);
    return {};
  }

  std::expected<void, Error> enqueue(const std::string& queue, const json& command) {
    static constexpr std::array kResults = {"ENQUEUED", "ALREADY_THERE", "RECENTLY_DONE"};
    std::vector<NewTask> batch(command.value("together", size_t{1}), {.name = command.at("task"),
                                                                      .value = command.value("value", ""),
                                                                      .headers = command.value("headers", Headers())});
    for (size_t i = 1; i < batch.size(); ++i) batch[i].name += std::to_string(i);
    return transform(client_.enqueue(queue, std::move(batch), {.if_absent = command.value("if_absent", false)}),
                     [&](const std::vector<Enqueued>& tasks) {
                       tell("enqueued", queue, {{"result", kResults.at(std::to_underlying(tasks.front().result))}});
                     });
  }

  void outcome(const std::string& queue, const std::string& task, milliseconds wait) {
    const auto result = client_.task_result(queue, task, wait);
    json fields = {{"task", task}, {"reason", result ? "" : result.error().reason}, {"result", result.value_or("")}};
    if (!result && result.error().reason == "TASK_DEAD") {
      const TaskDescription dead = client_.describe_task(queue, task).value_or(TaskDescription());
      fields.update({{"error", dead.error}, {"stack_trace", dead.stack_trace}});
    }
    tell("outcome", queue, std::move(fields));
  }

  std::expected<void, Error> call_about_schedule(const std::string& what, const std::string& name,
                                                 const json& command) {
    if (what == "create_schedule") return create_schedule(name, command);
    if (what == "describe_schedule") return transform(client_.describe_schedule(name), tell_schedule);
    if (what == "run_schedule")
      return transform(client_.run_schedule(name),
                       [&](const std::string& task) { tell("schedule", name, {{"task", task}}); });
    if (what == "list_schedules") {
      return transform(client_.list_schedules(name), [&](const std::vector<ScheduleDescription>& all) {
        json found = json::array();
        for (const ScheduleDescription& each : all)
          found.push_back(each.name + ' ' + std::to_string(each.start_within.count()) + ' ' + each.last_state);
        tell("schedule", name, {{"found", found}});
      });
    }
    auto done = what == "pause_schedule"    ? client_.pause_schedule(name)
                : what == "resume_schedule" ? client_.resume_schedule(name)
                                            : client_.delete_schedule(name);
    if (done) tell("schedule", name);
    return done;
  }

  std::expected<void, Error> create_schedule(const std::string& name, const json& command) {
    const ScheduleOptions options{.time_zone = command.value("time_zone", "UTC"),
                                  .value = command.value("value", ""),
                                  .late_max = milliseconds(command.value("late_max_ms", 0)),
                                  .allow_overlap = command.value("allow_overlap", false),
                                  .replace = command.value("replace", false),
                                  .start_within = milliseconds(command.value("start_within_ms", 0))};
    return transform(client_.create_schedule(name, command.at("expression"), command.at("queue"), options),
                     [&](bool is_new) { tell("schedule", name, {{"is_new", is_new}}); });
  }

  void enqueue_many(const std::string& queue, const json& command) {
    Burst burst;
    std::list<std::jthread> calls;
    for (int number = 0; number < command.at("many"); ++number) {
      calls.emplace_back([&, number] {
        const std::string task = command.at("task").get<std::string>() + std::to_string(number);
        const auto enqueued = client_.enqueue(queue, {{.name = task, .value = command.value("value", "")}});
        burst.count(enqueued ? nullptr : &enqueued.error());
      });
    }
    calls.clear();
    burst.report(queue);
  }

  std::atomic<Health> health_ = Health::kWell;
  std::atomic<bool> has_shown_symptom_ = false;
  Client client_;
  milliseconds ttl_;
  std::atomic<int> unlocks_ = 0;
  std::atomic<bool> is_draining_ = false;
  std::stop_source closing_;
  std::mutex wanted_mutex_;
  std::set<int64_t> wanted_;  // tokens
  std::mutex session_mutex_;
  SharedSession session_;
  std::mutex routers_mutex_;
  std::map<std::string, Router> routers_;
};

int drive(const std::vector<std::string>& arguments) {
  ClientOptions options = ClientOptions::from_environment();
  options.endpoints = arguments.at(1);
  options.request_timeout = milliseconds(std::stoi(arguments.at(3)));
  auto client = Client::open(options);
  if (!client) {
    std::cout << client.error().message << '\n';
    return 1;
  }
  Driver(std::move(*client), milliseconds(std::stoll(arguments.at(2)))).read_commands();
  return 0;
}

}  // namespace
}  // namespace conclave::client

int main(int argc, char** argv) {
  return conclave::client::drive({argv, argv + argc});
}
