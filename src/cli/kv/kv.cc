// `conclave kv`: keys and values, with etcd's semantics.
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <memory>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "cli/calls/endpoints.h"
#include "cli/calls/prefix.h"
#include "cli/calls/watch_feed.h"
#include "cli/framework/commands.h"
#include "cli/framework/confirmation.h"
#include "cli/framework/event_waiter.h"
#include "cli/framework/exit_code.h"
#include "cli/framework/files.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {
namespace {

struct Arguments {
  ConnectionFlags common;
  std::string key;
  std::string value;
  std::string lease;
  std::string output;
  int64_t revision = 0;
  int64_t limit = 0;
  uint64_t count = 0;
  bool prefix = false;
  bool all = false;
  bool serializable = false;
  bool keys_only = false;
  bool skips_confirmation = false;
  [[nodiscard]] bool json() const { return output == "json"; }
};

// CLI11's own validator prints a 309-digit upper bound in its error message.
std::string refuse_negative(const std::string& text) {
  return text.starts_with('-') ? "must not be negative" : "";
}

void print_raw(std::string_view text) {
  std::fwrite(text.data(), 1, text.size(), stdout);
}

Json json_of_key(const mvccpb::KeyValue& kv) {
  Json fields = Json::object({json_bytes("key", kv.key()),
                              json_bytes("value", kv.value()),
                              {"create_revision", json_number(kv.create_revision())},
                              {"mod_revision", json_number(kv.mod_revision())},
                              {"version", json_number(kv.version())}});
  if (kv.lease() != 0) fields.set({"lease", json_hex(kv.lease())});
  return fields;
}

// Selects the key, or all keys with that prefix. An empty prefix selects every key.
template <class Request>
void set_range(const Arguments& arguments, Request& request) {
  request.set_key(arguments.key);
  if (!arguments.prefix && !arguments.all) return;
  if (arguments.key.empty()) request.set_key(std::string(1, '\0'));
  request.set_range_end(end_of_prefix(arguments.key));
}

Outcome<> put(const Arguments& arguments) {
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  etcdserverpb::PutRequest request;
  request.set_key(arguments.key);
  request.set_value(arguments.value);
  if (arguments.value == "-") {
    ASSIGN_OR_RETURN(auto value, outcome_of(read_to_end(*stdin, "standard input"), local_failure));
    request.set_value(std::move(value));
  }
  if (!arguments.lease.empty()) {
    uint64_t lease = 0;
    const char* const end = arguments.lease.data() + arguments.lease.size();
    const auto [at, error] = std::from_chars(arguments.lease.data(), end, lease, 16);
    if (error != std::errc() || at != end) return failed(kUsage, "--lease must be a hexadecimal number");
    request.set_lease(static_cast<int64_t>(lease));
  }
  ASSIGN_OR_RETURN(const auto answer, endpoints.write(rpc::etcd::kv::kPut, request));
  const int64_t revision = answer.header().revision();
  if (arguments.json()) {
    print_json(Json::object({{"revision", json_number(revision)}}));
  } else {
    print_raw(arguments.output == "value" ? fmt::format("{}\n", revision) : fmt::format("revision {}\n", revision));
  }
  return {};
}

void print_range(const Arguments& arguments, const etcdserverpb::RangeResponse& answer) {
  if (arguments.json()) {
    print_json(Json::object({{"revision", json_number(answer.header().revision())},
                             {"count", json_number(answer.count())},
                             {"more", answer.more()},
                             {"kvs", json_array(answer.kvs(), json_of_key)}}));
  } else if (arguments.output == "value" || arguments.output == "raw") {
    for (const mvccpb::KeyValue& kv : answer.kvs()) {
      print_raw(arguments.keys_only ? kv.key() : kv.value());
      if (arguments.output == "value") print_raw("\n");
    }
  } else {
    Table table({"KEY", ">VERSION", ">CREATED", ">MODIFIED", "LEASE", arguments.keys_only ? "" : "VALUE"});
    for (const mvccpb::KeyValue& kv : answer.kvs()) {
      table.add({kv.key(), fmt::format("{}", kv.version()), fmt::format("{}", kv.create_revision()),
                 fmt::format("{}", kv.mod_revision()),
                 kv.lease() == 0 ? "" : fmt::format("{:x}", static_cast<uint64_t>(kv.lease())), kv.value()});
    }
    print_raw(table.text());
  }
}

Outcome<> get(const Arguments& arguments) {
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  etcdserverpb::RangeRequest request;
  set_range(arguments, request);
  request.set_revision(arguments.revision);
  request.set_limit(arguments.limit);
  request.set_serializable(arguments.serializable);
  request.set_keys_only(arguments.keys_only);
  ASSIGN_OR_RETURN(const auto answer, endpoints.read(rpc::etcd::kv::kRange, request));
  if (answer.kvs_size() == 0 && !arguments.json()) {
    print_progress(arguments.prefix ? fmt::format("no key begins with '{}'", arguments.key)
                                    : fmt::format("there is no key '{}'", arguments.key));
    return exit_with(kNegativeResult);
  }
  print_range(arguments, answer);
  return exit_with(answer.kvs_size() == 0 ? kNegativeResult : kOk);
}

Outcome<> del(const Arguments& arguments) {
  if (arguments.key.empty() && !arguments.all) {
    return failed(kUsage, "KEY is missing or empty, as an unset variable would be",
                  "Nothing was deleted. To delete every key: conclave kv del --all");
  }
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  if (arguments.all && !arguments.skips_confirmation && can_ask_for_confirmation())
    RETURN_IF_ERROR(ask_for_confirmation("Delete every key of the cluster, with all locks and tasks?"));
  // This is what "$UNSET/" gives, and in many clusters every key begins with a slash.
  if (arguments.prefix && arguments.key == "/" && !arguments.skips_confirmation)
    RETURN_IF_ERROR(ask_for_confirmation("Delete every key that begins with /?"));
  etcdserverpb::DeleteRangeRequest request;
  set_range(arguments, request);
  ASSIGN_OR_RETURN(const auto answer, endpoints.write(rpc::etcd::kv::kDeleteRange, request));
  if (arguments.json()) {
    print_json(Json::object(
        {{"revision", json_number(answer.header().revision())}, {"deleted", json_number(answer.deleted())}}));
  } else {
    print_raw(fmt::format("{}{}\n", arguments.output == "value" ? "" : "deleted ", answer.deleted()));
  }
  return exit_with(answer.deleted() == 0 ? kNegativeResult : kOk);
}

void print_events(const Arguments& arguments, const etcdserverpb::WatchResponse& response, uint64_t& seen) {
  for (const mvccpb::Event& event : response.events()) {
    if (arguments.count != 0 && seen >= arguments.count) return;
    ++seen;
    const bool deleted = event.type() == mvccpb::Event::DELETE;
    if (arguments.json()) {
      print_json(Json::object({{"event", deleted ? "delete" : "put"}, {"kv", json_of_key(event.kv())}}));
    } else if (arguments.output == "value") {
      if (!deleted) print_raw(event.kv().value() + '\n');
    } else {
      print_raw(fmt::format("{} {}  {}{}{}\n", event.kv().mod_revision(), deleted ? "delete" : "put   ",
                            event.kv().key(), deleted ? "" : "  ", event.kv().value()));
    }
  }
  std::fflush(stdout);
}

Outcome<> watch(const Arguments& arguments) {
  const EventWaiter waiter;
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  endpoints.follow_cluster();
  etcdserverpb::WatchCreateRequest request;
  set_range(arguments, request);
  request.set_start_revision(arguments.revision);
  std::atomic<bool> ended = false;
  Outcome<> outcome;  // written before `ended` is set
  uint64_t seen = 0;
  std::unique_ptr<WatchFeed> feed;
  const WatchFeedCallbacks events{.on_events =
                                      [&](const etcdserverpb::WatchResponse& response) {
                                        print_events(arguments, response, seen);
                                        const bool over = std::ferror(stdout) != 0;
                                        // A closed pipe is not an error.
                                        if (over && errno == EPIPE) std::clearerr(stdout);
                                        if (over || (arguments.count != 0 && seen >= arguments.count)) ended = true;
                                        waiter.notify();
                                      },
                                  .on_failed =
                                      [&](const Failure& failure) {
                                        outcome = std::unexpected(failure);
                                        ended = true;
                                        waiter.notify();
                                      }};
  endpoints.run_on_loop([&] { feed = std::make_unique<WatchFeed>(endpoints, std::move(request), events); });
  int signal = 0;
  while (!ended && !is_termination_signal(signal)) signal = waiter.wait(kNever).signal;
  endpoints.run_on_loop([&] { feed.reset(); });
  // A script that waits for a number of events must not mistake an interruption for success.
  if (!ended && arguments.count != 0) return exit_with(128 + signal);
  return outcome;
}

}  // namespace

void add_kv(const Command& top) {
  const Command kv = top.add_subcommand("kv", "read and write keys");
  kv.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  const auto verb = [&](const char* name, const char* text, const std::vector<std::string>& outputs,
                        const char* output_text = "the output format") {
    const Command added = kv.add_subcommand(name, text);
    add_connection_flags(added, arguments->common);
    added.add_choice("-o,--output", arguments->output, outputs, output_text);
    return added;
  };
  const Command putting =
      verb("put", "write a value; exit code 79 if the outcome is unknown", {"table", "json", "value"});
  putting.add_required("KEY", arguments->key, "");
  putting.add_required("VALUE", arguments->value, "-: read from standard input");
  putting.add_string("--lease", "TEXT", arguments->lease, "attach the key to this lease (hexadecimal)");
  putting.on_run([arguments] { return put(*arguments); });

  const Command getting = verb("get", "print values; exit code 1 if there are none", {"table", "json", "value", "raw"},
                               "the output format; raw prints the values without line endings");
  getting.add_required("KEY", arguments->key, "");
  getting.add_switch("--prefix", arguments->prefix, "all keys that begin with KEY");
  getting.add_integer("--revision", arguments->revision, "as of this revision");
  getting.add_check("--revision", refuse_negative);
  getting.add_integer("--limit", arguments->limit, "the maximum number of keys");
  getting.add_check("--limit", refuse_negative);
  getting.allow_none("--limit");
  getting.add_switch("--serializable", arguments->serializable, "read the server's local state, which may be stale");
  getting.on_run([arguments] {
    if (arguments->output.empty()) arguments->output = "value";
    return get(*arguments);
  });

  const Command listing = verb("ls", "list keys; exit code 1 if there are none", {"table", "json", "value"});
  listing.add_string("PREFIX", "TEXT", arguments->key, "list only keys with this prefix");
  listing.add_integer("--revision", arguments->revision, "as of this revision");
  listing.add_check("--revision", refuse_negative);
  listing.add_integer("--limit", arguments->limit, "the maximum number of keys");
  listing.add_check("--limit", refuse_negative);
  listing.allow_none("--limit");
  listing.on_run([arguments] {
    arguments->prefix = arguments->keys_only = true;
    return get(*arguments);
  });

  const Command deleting = verb("del", "delete keys; exit code 1 if there were none", {"table", "json", "value"});
  deleting.add_string("KEY", "TEXT", arguments->key, "required without --all");
  deleting.add_switch("--prefix", arguments->prefix, "all keys that begin with KEY");
  deleting.add_switch("--all", arguments->all, "every key of the cluster, with all locks and tasks");
  deleting.forbid_together("--all", "KEY");
  deleting.add_switch("--yes", arguments->skips_confirmation,
                      "do not ask before --all in a terminal, or before the prefix /");
  deleting.on_run([arguments] { return del(*arguments); });
  add_kv_restore(kv);

  const Command watching =
      verb("watch", "print changes as they happen; JSON has one line for each", {"table", "json", "value"});
  watching.add_required("KEY", arguments->key, "");
  watching.add_switch("--prefix", arguments->prefix, "all keys that begin with KEY");
  watching.add_integer("--revision", arguments->revision, "start at this revision, inclusive");
  watching.add_check("--revision", refuse_negative);
  watching.add_integer("--count", arguments->count, "exit after this many events");
  watching.add_check("--count", refuse_negative);
  watching.allow_none("--count");
  watching.on_run([arguments] { return watch(*arguments); });
}

}  // namespace conclave::cli
