// Implements `conclave pool`, apart from the worker in pool_serve.cc.
#include <algorithm>
#include <cmath>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/calls/cluster_queries.h"
#include "cli/calls/with_client.h"
#include "cli/coordinate/background_work.h"
#include "cli/coordinate/list_commands.h"
#include "cli/coordinate/pool_serve.h"
#include "cli/coordinate/worker_troubles.h"
#include "cli/framework/argument_check.h"
#include "cli/framework/commands.h"
#include "cli/framework/common.h"
#include "cli/framework/durations.h"
#include "cli/framework/exit_code.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "client/core/limits.h"
#include "text/durations.h"
#include "text/plural.h"
#include "text/quantities.h"
#include "text/quoting.h"
#include "text/rates.h"

namespace conclave::cli {
namespace {

constexpr char kPoolHelp[] = "the pool; its items are the keys without a lease directly under this name";

constexpr Duration kDelayMax = std::chrono::minutes(1);
constexpr Duration kKeepMax = std::chrono::minutes(10);

struct Arguments {
  ConnectionFlags common;
  std::string pool;
  std::string item;
  std::string worker;
  client::PoolOptions options;
  Duration delay{-1};  // negative if the flag was not given
  Duration rejoin{-1};
  Duration prepare_timeout{-1};
  Duration start_wait{-1};
  int64_t moves_per_minute = -1;
  std::vector<std::string> weights;  // as ITEM=WEIGHT
  bool undo = false;
  bool all = false;
  bool json = false;
};

Outcome<client::Client> client_for_pool(const Arguments& arguments) {
  if (!is_utf8(arguments.pool) || !is_utf8(arguments.item) || !is_utf8(arguments.worker))
    return failed(kUsage, "names must be valid UTF-8");
  return open_client(arguments.common, arguments.common.timeout);
}

// ---- create, set, weigh, delete, move, retry, drain ----

Outcome<client::PoolChanges> settings_of(const Arguments& arguments) {
  if (arguments.delay > kDelayMax) return failed(kUsage, "--delay must be at most 1m");
  if (arguments.rejoin > kKeepMax) return failed(kUsage, "--rejoin must be at most 10m");
  if (arguments.prepare_timeout > client::limits::kPoolPrepareMax)
    return failed(kUsage, "--prepare-timeout must be at most 10m");
  if (arguments.start_wait > client::limits::kPoolStartWaitMax)
    return failed(kUsage, "--start-wait must be at most 1m");
  const auto if_given = [](Duration time) {
    return time < Duration::zero() ? std::nullopt : std::optional(milliseconds_of(time));
  };
  return client::PoolChanges{.delay = if_given(arguments.delay),
                             .rejoin = if_given(arguments.rejoin),
                             .prepare_timeout = if_given(arguments.prepare_timeout),
                             .start_wait = if_given(arguments.start_wait)};
}

Outcome<> run_create(const Arguments& arguments) {
  ASSIGN_OR_RETURN(const auto settings, settings_of(arguments));
  client::PoolOptions options = arguments.options;
  options.delay = settings.delay.value_or(options.delay);
  options.rejoin = settings.rejoin.value_or(options.rejoin);
  options.prepare_timeout = settings.prepare_timeout.value_or(options.prepare_timeout);
  options.start_wait = settings.start_wait.value_or(options.start_wait);
  ASSIGN_OR_RETURN(client::Client client, client_for_pool(arguments));
  ASSIGN_OR_RETURN(const auto created, outcome_of(client.create_pool(arguments.pool, options)));
  if (created) {
    fmt::print("created pool '{}'\n", escape_controls(arguments.pool));
  } else {
    fmt::print("pool '{}' already exists\n", escape_controls(arguments.pool));
  }
  return {};
}

int64_t parse_pace(const std::string& typed) {
  if (means_no_limit(typed)) return 0;
  if (const Status plain = check_no_leading_zero(typed); !plain)
    throw UsageError("--moves-per-minute", plain.error().message);
  const Result<double> rate = parse_rate(typed, RateOf::kEvents);
  if (!rate) throw UsageError("--moves-per-minute", rate.error().message);
  const double pace = *rate * (typed.contains('/') ? 60 : 1);
  if (pace > client::limits::kMovesPerMinuteMax || std::abs(pace - std::round(pace)) > pace * 1e-9) {
    throw UsageError("--moves-per-minute",
                     fmt::format("'{}' is not a whole number from 0 to 100000 per minute", typed));
  }
  return std::llround(pace);
}

Outcome<> run_set(const Arguments& arguments) {
  ASSIGN_OR_RETURN(const auto changes, settings_of(arguments));
  const bool has_pace = arguments.moves_per_minute >= 0;
  if (!changes.delay && !changes.rejoin && !changes.prepare_timeout && !changes.start_wait && !has_pace)
    return failed(kUsage, "give --delay, --rejoin, --prepare-timeout, --start-wait or --moves-per-minute");
  ASSIGN_OR_RETURN(client::Client client, client_for_pool(arguments));
  if (has_pace) {
    RETURN_IF_ERROR(
        outcome_of(client.set_pool_pace(arguments.pool, static_cast<uint32_t>(arguments.moves_per_minute))));
  }
  ASSIGN_OR_RETURN(const auto pool, outcome_of(client.update_pool(arguments.pool, changes)));
  fmt::print("updated pool '{}': --delay {} --rejoin {}{}{}{}\n", escape_controls(arguments.pool),
             format_duration_flag(pool.delay), format_duration_flag(pool.rejoin),
             changes.prepare_timeout ? " --prepare-timeout " + format_duration_flag(pool.prepare_timeout) : "",
             changes.start_wait ? " --start-wait " + format_duration_flag(pool.start_wait) : "",
             has_pace ? fmt::format(" --moves-per-minute {}", arguments.moves_per_minute) : "");
  return {};
}

// An item's name may have an equals sign too, so the last one counts.
Outcome<std::map<std::string, uint32_t>> parse_weights(const std::vector<std::string>& words) {
  std::map<std::string, uint32_t> weights;
  for (const std::string& word : words) {
    const size_t sign = word.rfind('=');
    if (sign == std::string::npos || sign == 0 || !is_utf8(word))
      return failed(kUsage, fmt::format("'{}' is not ITEM=WEIGHT, such as acme=20", escape_controls(word)));
    const std::string item = word.substr(0, sign);
    const uint64_t weight = parse_count(word.substr(sign + 1)).value_or(0);
    if (weight == 0 || weight > client::limits::kItemWeightMax) {
      return failed(kUsage,
                    fmt::format("the weight of '{}' must be a whole number from 1 to 1000000", escape_controls(item)));
    }
    if (!weights.emplace(item, static_cast<uint32_t>(weight)).second)
      return failed(kUsage, fmt::format("the item '{}' is named twice", escape_controls(item)));
  }
  return weights;
}

Outcome<> list_weights(const Arguments& arguments, client::Client& client) {
  ASSIGN_OR_RETURN(const auto weights, outcome_of(client.item_weights(arguments.pool)));
  if (arguments.json) {
    print_json(json_array(weights, [](const auto& each) {
      return Json::object({json_bytes("item", each.first), {"weight", json_number(each.second)}});
    }));
    return {};
  }
  Table table({"ITEM", ">WEIGHT"});
  for (const auto& [item, weight] : weights) table.add({item, fmt::format("{}", weight)});
  fmt::print("{}", weights.empty() ? "all items have the weight 1\n" : table.text());
  return {};
}

Outcome<> run_weigh(const Arguments& arguments) {
  ASSIGN_OR_RETURN(const auto weights, parse_weights(arguments.weights));
  ASSIGN_OR_RETURN(client::Client client, client_for_pool(arguments));
  if (weights.empty()) return list_weights(arguments, client);
  RETURN_IF_ERROR(outcome_of(client.set_item_weights(arguments.pool, weights)));
  if (arguments.json) return list_weights(arguments, client);
  fmt::print("weighed {}\n", format_count(weights.size(), "item"));
  return {};
}

Outcome<> run_delete(const Arguments& arguments) {
  ASSIGN_OR_RETURN(client::Client client, client_for_pool(arguments));
  ASSIGN_OR_RETURN(const auto before, outcome_of(client.describe_pool(arguments.pool)));
  RETURN_IF_ERROR(outcome_of(client.delete_pool(arguments.pool)));
  int64_t owned = 0;
  for (const client::PoolWorker& worker : before.workers) owned += worker.items;
  fmt::print("{} pool '{}'{}; the items' keys are kept\n", owned == 0 ? "deleted" : "deleting",
             escape_controls(arguments.pool),
             owned == 0 ? "" : " once its workers release " + format_count(owned, "item"));
  return {};
}

Outcome<> run_move(const Arguments& arguments) {
  ASSIGN_OR_RETURN(client::Client client, client_for_pool(arguments));
  ASSIGN_OR_RETURN(const auto from, outcome_of(client.move_item(arguments.pool, arguments.item, arguments.worker)));
  if (from.empty()) {
    fmt::print("moving held-back item '{}' to {}\n", escape_controls(arguments.item),
               escape_controls(arguments.worker));
  } else if (from == arguments.worker) {
    fmt::print("'{}' is already assigned to {}, and restarts there if it was being moved\n",
               escape_controls(arguments.item), escape_controls(from));
  } else {
    fmt::print("moving '{}' from {} to {}\n", escape_controls(arguments.item), escape_controls(from),
               escape_controls(arguments.worker));
  }
  return {};
}

Outcome<> run_retry(const Arguments& arguments) {
  if (arguments.item.empty() != arguments.all) return failed(kUsage, "name an item, or pass --all");
  ASSIGN_OR_RETURN(client::Client client, client_for_pool(arguments));
  ASSIGN_OR_RETURN(const auto items, outcome_of(client.retry_items(arguments.pool, arguments.item)));
  fmt::print("released {}\n", format_count(items, "held-back item"));
  return {};
}

bool takes_items(const client::PoolDescription& pool, const client::PoolWorker& worker) {
  return !worker.has_left && !worker.is_away && !worker.lacks_permission && !worker.is_drained &&
         std::ranges::count(pool.set_aside, worker.session, &client::WorkerTrouble::session) == 0;
}

void warn_if_room_is_short(const client::PoolDescription& pool, const std::string& drained) {
  int64_t room = 0;
  for (const client::PoolWorker& worker : pool.workers) {
    if (worker.name != drained && takes_items(pool, worker)) room += worker.capacity;
  }
  if (room < pool.items) {
    print_progress(fmt::format("warning: the healthy workers that remain have room for {} of {}; --undo ends the drain",
                               room, format_count(pool.items, "item")));
  }
}

Outcome<> run_drain(const Arguments& arguments) {
  ASSIGN_OR_RETURN(client::Client client, client_for_pool(arguments));
  // Once the last healthy worker is drained, the failing ones are no longer marked.
  const auto before = client.describe_pool(arguments.pool);
  ASSIGN_OR_RETURN(const auto items, outcome_of(client.drain_worker(arguments.pool, arguments.worker, arguments.undo)));
  if (arguments.undo) {
    fmt::print("stopped draining {}\n", escape_controls(arguments.worker));
  } else {
    fmt::print("draining {}: recalling {}\n", escape_controls(arguments.worker), format_count(items, "item"));
    if (before) warn_if_room_is_short(*before, arguments.worker);
  }
  return {};
}

// ---- status ----

Json worker_json(const client::PoolWorker& worker) {
  return Json::object({json_bytes("name", worker.name),
                       {"session", json_number(worker.session)},
                       {"items", json_number(worker.items)},
                       {"asked_back", json_number(worker.asked_back)},
                       {"capacity", json_number(worker.capacity)},
                       {"weight", json_number(worker.weight)},
                       {"is_drained", worker.is_drained},
                       {"has_left", worker.has_left},
                       {"lacks_permission", worker.lacks_permission},
                       {"load", json_number(worker.load)},
                       {"is_away", worker.is_away},
                       {"probation_ms", json_number(worker.probation.count())}});
}

Json pool_json(const client::PoolDescription& pool) {
  Json unserved = Json::object({});
  for (const auto& [reason, items] : pool.unserved) unserved.set({reason, json_number(items)});
  return Json::object({json_bytes("name", pool.name),
                       {"ends", pool.ends},
                       {"delay_ms", json_number(pool.delay.count())},
                       {"rejoin_ms", json_number(pool.rejoin.count())},
                       {"prepare_ms", json_number(pool.prepare_timeout.count())},
                       {"start_wait_ms", json_number(pool.start_wait.count())},
                       {"items", json_number(pool.items)},
                       {"offered", json_number(pool.offered)},
                       {"asked_back", json_number(pool.asked_back)},
                       {"unserved", unserved},
                       {"moves_per_minute", json_number(pool.moves_per_minute)},
                       {"weighted_items", json_number(pool.weighted_items)},
                       {"set_aside", troubles_json(pool.set_aside)},
                       {"late", troubles_json(pool.late)},
                       {"workers", json_array(pool.workers, worker_json)}});
}

Json item_json(const client::PoolItemStanding& item) {
  return Json::object({json_bytes("item", item.name),
                       json_bytes("worker", item.worker),
                       json_bytes("next", item.next),
                       json_bytes("offered_to", item.offered_to),
                       {"token", json_number(item.token)},
                       json_bytes("reason", item.reason),
                       {"left_ms", json_number(item.left.count())},
                       {"is_late", item.is_late},
                       {"weight", json_number(item.weight)}});
}

// This JSON has other names than that of `conclave pools`, and both are released.
Outcome<> print_status_as_json(const Arguments& arguments) {
  ASSIGN_OR_RETURN(client::Client client, client_for_pool(arguments));
  if (arguments.pool.empty()) {
    ASSIGN_OR_RETURN(const auto pools, outcome_of(client.list_pools()));
    tell_if_names_are_hidden(arguments.common);
    print_json(json_array(pools, pool_json));
    return {};
  }
  ASSIGN_OR_RETURN(const auto pool, outcome_of(client.describe_pool(arguments.pool)));
  ASSIGN_OR_RETURN(const auto items, outcome_of(client.pool_items(arguments.pool, true)));
  print_json(Json::object({{"pool", pool_json(pool)}, {"unsettled", json_array(items, item_json)}}));
  return exit_with(std::ranges::all_of(items, [](const auto& item) { return item.reason.empty(); }) ? kOk
                                                                                                    : kNegativeResult);
}

void print_pool_summary(const v1::PoolDescription& pool) {
  int64_t unassigned = 0;
  int64_t with_absent_owner = 0;
  for (const v1::UnservedCount& count : pool.unserved())
    (count.why() == v1::OWNER_AWAY ? with_absent_owner : unassigned) += count.items();
  fmt::print("{}, {} unassigned, {} recalled{}{}{}\n", format_count(pool.items(), "item"), unassigned,
             pool.asked_back(),
             with_absent_owner > 0 ? fmt::format(", {} unserved because their owner is away", with_absent_owner) : "",
             pool.offered() > 0 ? fmt::format(", {} being prepared", pool.offered()) : "",
             pool.settings().ends() ? "; the pool is being deleted" : "");
  const std::chrono::milliseconds delay(pool.settings().delay_ms());
  const std::chrono::milliseconds rejoin(pool.settings().rejoin_ms());
  if (delay.count() > 0 || rejoin.count() > 0)
    fmt::print("settings: delay {}, rejoin {}\n", format_duration_flag(delay), format_duration_flag(rejoin));
  if (const std::chrono::milliseconds time(pool.settings().prepare_ms()); time.count() > 0)
    fmt::print("prepare timeout: {}\n", format_duration_flag(time));
  if (const std::chrono::milliseconds time(pool.settings().start_wait_ms()); time.count() > 0)
    fmt::print("start wait: {}\n", format_duration_flag(time));
  if (pool.moves_per_minute() > 0) fmt::print("pace: {} per minute\n", format_count(pool.moves_per_minute(), "move"));
}

// Exits with 1 if some items are not served.
Outcome<> run_status(const Arguments& arguments) {
  if (arguments.json) return print_status_as_json(arguments);
  if (arguments.pool.empty()) return print_whole_list("pools", arguments.common);
  if (!is_utf8(arguments.pool)) return failed(kUsage, "names must be valid UTF-8");
  ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments.common));
  ASSIGN_OR_RETURN(const PoolListing found, query_pool(cluster, arguments.pool, {.limit = 0, .only_unsettled = true}));
  print_pool_summary(found.pool);
  for (const std::string& remark : found.listing.remarks) fmt::print("{}\n", escape_controls(remark));
  for (const Section& section : found.listing.sections) {
    if (!section.rows.empty()) fmt::print("\n{}", as_table(section));
  }
  return exit_with(found.is_served ? kOk : kNegativeResult);
}

void add_serve(const Command& pool, std::vector<std::string> after_dashes) {
  const Command serve = pool.add_subcommand("serve", "run a command for each item that this worker is given");
  const auto arguments = std::make_shared<ServeArguments>();
  WorkerFlags& worker = arguments->worker;
  add_connection_flags(serve, worker.common);
  serve.add_required("POOL", arguments->pool, kPoolHelp);
  serve.add_string("--name", "TEXT", worker.name, "the worker's name (default: host, pid and a random suffix)");
  serve.add_string("--address", "TEXT", arguments->address, "the address to publish to routers");
  serve.add_bounded("--capacity", worker.capacity, {0, 4000}, "the maximum number of items (default 100)");
  serve.add_bounded("--weight", arguments->weight, {1, 1000}, "this worker's relative share of the items (default 1)");
  add_duration_flag(serve, "--ttl", worker.ttl, "how long items stay with a worker that is gone (default 10s)");
  add_duration_flag(serve, "--keep", arguments->keep,
                    "on shutdown, reserve the items this long for the next worker of the same --name, "
                    "instead of handing them over (default 0s)");
  serve.add_choice("--on-change", arguments->on_change, {"ignore", "restart", "hup"},
                   "when an item's key is written again: do nothing, restart its command with the new value, or send "
                   "it SIGHUP (default ignore)");
  serve.add_string(
      "--prepare", "TEXT", arguments->prepare,
      "a shell command that must succeed before an item's command starts, with the same environment but no token; "
      "it runs while the item's old owner still serves it");
  add_duration_flag(
      serve, "--handover-wait", arguments->handover_wait,
      "with --prepare: on shutdown, the longest time to go on serving while the next owners prepare (default 12s)");
  add_value_flag(serve, worker.value);
  add_background_helpers_flag(serve, worker.leaves_only_helpers);
  serve.add_string_list(
      "CMD", worker.command,
      "after --: the command, with CONCLAVE_ITEM, CONCLAVE_TOKEN and CONCLAVE_VALUE in its environment; "
      "it gets SIGTERM when the item moves to another worker");
  serve.on_run([arguments, command = std::move(after_dashes)]() -> Outcome<> {
    if (arguments->keep > kKeepMax) return failed(kUsage, "--keep must be at most 10m");
    if (arguments->keep > Duration::zero() && arguments->worker.name.empty())
      return failed(kUsage, "--keep needs --name, by which the next worker is recognised");
    arguments->pool = strip_trailing_slashes(arguments->pool);
    RETURN_IF_ERROR(take_command(arguments->worker.command, command));
    return run_pool_serve(*arguments);
  });
}

}  // namespace

void add_pool(const Command& top, std::vector<std::string> after_dashes) {
  const Command pool = top.add_subcommand("pool", "distribute items over workers, with one owner per item");
  pool.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  const auto add = [&](const char* name, const char* text, Outcome<> (*run)(const Arguments&), bool needs_pool = true) {
    const Command verb = pool.add_subcommand(name, text);
    add_connection_flags(verb, arguments->common);
    verb.add_string("POOL", "TEXT", arguments->pool, kPoolHelp);
    if (needs_pool) verb.require("POOL");
    verb.on_run([arguments, run] {
      arguments->pool = strip_trailing_slashes(arguments->pool);
      return run(*arguments);
    });
    return verb;
  };
  const Command create = add("create", "create a pool", &run_create);
  create.add_bounded("--shards", arguments->options.shards, {0, 100'000},
                     "create this many items, numbered from zero with equal width: 16 gives POOL/00 to POOL/15");
  const auto add_settings = [&](const Command& verb, const std::string& fallback) {
    add_duration_flag(
        verb, "--delay", arguments->delay,
        "how long a lost worker's items stay unassigned, for resources that cannot check tokens" + fallback);
    add_duration_flag(verb, "--rejoin", arguments->rejoin,
                      "how long a lost worker's items are reserved for a worker of the same name" + fallback);
    add_duration_flag(
        verb, "--prepare-timeout", arguments->prepare_timeout,
        "how long a worker may prepare an item that another still serves; 0s stands for the default of 30s");
    add_duration_flag(verb, "--start-wait", arguments->start_wait,
                      "how long a pool without workers waits for more after the first has come" + fallback);
  };
  add_settings(create, " (default 0s)");
  const Command set = add("set", "change a pool's settings, even while workers are running", &run_set);
  add_settings(set, "");
  set.add_parsed("--moves-per-minute", "RATE",
                 "the most items that are moved to even out the loads, such as 30 or 2/s; 0 or none for no limit",
                 [arguments](const std::string& typed) { arguments->moves_per_minute = parse_pace(typed); });
  const Command weigh = add("weigh", "give items a weight other than 1; without items, list the weights", &run_weigh);
  weigh.add_string_list("ITEM=WEIGHT", arguments->weights, "an item's name and its weight, from 1 to 1000000");
  add_output_flag(weigh, arguments->json);
  add_serve(pool, std::move(after_dashes));
  add_output_flag(
      add("status", "show the workers and explain unassigned items; without POOL, list all pools", &run_status, false),
      arguments->json);
  const Command move = add("move", "move an item to a specific worker", &run_move);
  move.add_required("ITEM", arguments->item, "the item's name, without the pool prefix");
  move.add_required("WORKER", arguments->worker, "the worker that gets the item");
  const Command retry = add("retry", "release items that are held back", &run_retry);
  retry.add_string("ITEM", "TEXT", arguments->item, "the item's name, without the pool prefix");
  retry.add_switch("--all", arguments->all,
                   "release all items that are held back, and clear the workers that are set aside");
  const Command drain = add("drain", "recall all items of a worker, and assign it no more", &run_drain);
  drain.add_required("WORKER", arguments->worker, "the worker's name");
  drain.add_switch("--undo", arguments->undo, "assign items to the worker again");
  add("delete", "recall all items and delete the pool; the items' keys are kept", &run_delete);
}

}  // namespace conclave::cli
