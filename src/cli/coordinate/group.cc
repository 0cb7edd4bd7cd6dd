// Implements `conclave group`, apart from the member in group_join.cc.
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
#include "base/claim_name.h"
#include "cli/calls/with_client.h"
#include "cli/coordinate/background_work.h"
#include "cli/coordinate/group_join.h"
#include "cli/framework/argument_check.h"
#include "cli/framework/commands.h"
#include "cli/framework/common.h"
#include "cli/framework/event_waiter.h"
#include "cli/framework/exit_code.h"
#include "cli/output/json.h"
#include "cli/output/listing_format.h"
#include "cli/output/table.h"
#include "conclave/client.h"
#include "text/plural.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

constexpr char kGroupHelp[] = "the group; its members are the leased keys directly under this name";

struct Arguments {
  ConnectionFlags common;
  std::string group;
  std::string member;
  size_t members = 0;
  Duration wait{-1};  // negative means no limit
  bool json = false;
};

Outcome<client::Client> client_for_group(const Arguments& arguments) {
  if (!is_utf8(arguments.group) || !is_utf8(arguments.member)) return failed(kUsage, "names must be valid UTF-8");
  return open_client(arguments.common, arguments.common.timeout);
}

// ---- leave, view, watch, wait ----

// Removes a member by deleting its key, whichever session owns it.
Outcome<> run_leave(const Arguments& arguments) {
  ASSIGN_OR_RETURN(client::Client client, client_for_group(arguments));
  ASSIGN_OR_RETURN(const auto view, outcome_of(client.view_group(arguments.group)));
  const auto member = std::ranges::find(view.members, arguments.member, &client::Member::name);
  if (member == view.members.end()) {
    return failed(kNegativeResult, fmt::format("'{}' is not a member of '{}'", arguments.member, arguments.group));
  }
  const std::string key = arguments.group + "/" + arguments.member;
  // The servers protect the claims of sessions, but must let etcd's clients delete their own.
  if (is_named_after_lease(key, LeaseId(member->session))) {
    return failed(
        kNegativeResult,
        fmt::format("'{}' is a claim on the lock or election '{}', so deleting it could make two holders",
                    escape_controls(key), escape_controls(arguments.group)),
        "use `conclave locks break`; if an etcd client has named a member after its lease, `conclave kv del`");
  }
  RETURN_IF_ERROR(
      outcome_of(client.kv().commit({.when = {{.key = key, .create_revision = member->since}}, .erasures = {key}})));
  return {};
}

Json json_of_member(const client::Member& member) {
  return Json::object({json_bytes("name", member.name),
                       json_bytes("value", member.value),
                       {"session", json_number(member.session)},
                       {"since", json_number(member.since)},
                       {"changed", json_number(member.changed)}});
}

void print_view(const client::GroupView& view, bool json) {
  if (json) {
    const Json members = json_array(view.members, [&](const client::Member& member) {
      Json fields = json_of_member(member);
      if (view.values_hidden) fields.set({"value", Json()});
      return fields;
    });
    print_json(Json::object({{"number", json_number(view.number)}, {"members", members}}));
    return;
  }
  Table table({"MEMBER", "VALUE", "SESSION"});
  for (const client::Member& member : view.members) {
    table.add({member.name, view.values_hidden ? kHiddenValue : member.value,
               fmt::format("{:x}", static_cast<uint64_t>(member.session))});
  }
  fmt::print("{}", table.text());
}

Outcome<> run_view(const Arguments& arguments) {
  ASSIGN_OR_RETURN(client::Client client, client_for_group(arguments));
  ASSIGN_OR_RETURN(const auto view, outcome_of(client.view_group(arguments.group)));
  print_view(view, arguments.json);
  return {};
}

// `shown` has the members that the lines so far have left in the group.
void print_change(const client::GroupChange& change, bool json, std::map<std::string, client::Member>& shown) {
  if (json) {
    print_json(Json::object({{"number", json_number(change.number)},
                             {"whole", change.whole},
                             {"joined", json_array(change.joined, json_of_member)},
                             {"changed", json_array(change.changed, json_of_member)},
                             {"left", json_array(change.left, json_of_member)}}));
  } else {
    const auto line = [](char what, const client::Member& member) {
      fmt::print("{} {}{}{}\n", what, escape_controls(member.name), member.value.empty() ? "" : " ",
                 escape_controls(member.value));
    };
    // A watch that starts over brings all members, and does not say who has left meanwhile.
    std::map<std::string, client::Member> missing;
    if (change.whole) missing.swap(shown);
    for (const client::Member& member : change.joined) missing.erase(member.name);
    for (const auto& [name, member] : missing) line('-', member);
    for (const client::Member& member : change.left) {
      shown.erase(member.name);
      line('-', member);
    }
    for (const client::Member& member : change.joined) line('+', shown[member.name] = member);
    for (const client::Member& member : change.changed) line('=', shown[member.name] = member);
  }
  std::fflush(stdout);
}

Outcome<> run_watch(const Arguments& arguments) {
  const EventWaiter waiter;
  ASSIGN_OR_RETURN(client::Client client, client_for_group(arguments));
  std::map<std::string, client::Member> shown;
  std::mutex mutex;
  std::optional<client::Error> error;
  // Fail immediately if the cluster is unreachable. The watch alone would retry forever.
  RETURN_IF_ERROR(outcome_of(client.view_group(arguments.group)));
  const client::GroupWatch watch = client.watch_group(arguments.group,
                                                      [&](const client::GroupChange& change) {
                                                        print_change(change, arguments.json, shown);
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
    if (is_termination_signal(wakeup.signal) || std::ferror(stdout) != 0) return {};
    const std::lock_guard lock(mutex);
    if (error) return std::unexpected(client_failure(*error));
  }
}

Outcome<> run_wait(const Arguments& arguments) {
  ASSIGN_OR_RETURN(client::Client client, client_for_group(arguments));
  RETURN_IF_ERROR(outcome_of(client.view_group(arguments.group)));
  client::WaitOptions options;
  if (arguments.wait >= Duration::zero()) options.timeout = std::max(milliseconds_of(arguments.wait), 1ms);
  const auto view = client.wait_members(arguments.group, arguments.members, options);
  if (view) {
    print_view(*view, arguments.json);
    return {};
  }
  if (view.error().reason != client::reason::kTimedOut) return std::unexpected(client_failure(view.error()));
  const auto there = client.view_group(arguments.group);
  return failed(kNotAcquired,
                fmt::format("timed out waiting for {} in '{}'{}", format_count(arguments.members, "member"),
                            arguments.group, there ? fmt::format("; it has {}", there->members.size()) : ""));
}

void add_join(const Command& group, std::vector<std::string> after_dashes) {
  const Command join = group.add_subcommand("join", "stay a member of a group while this command runs");
  const auto arguments = std::make_shared<JoinArguments>();
  add_connection_flags(join, arguments->common);
  join.add_required("GROUP", arguments->group, kGroupHelp);
  join.add_required("MEMBER", arguments->member, "the member's name; an existing member of that name is replaced");
  join.add_string("--value", "TEXT", arguments->value, "the value to publish, such as an address");
  add_duration_flag(join, "--ttl", arguments->ttl, "how long the membership outlives a crash (default 15s)");
  join.add_string("--check", "TEXT", arguments->check,
                  "a health check for the shell; the member leaves while it fails");
  add_duration_flag(join, "--check-every", arguments->check_interval,
                    "the interval and the timeout of the check (default 2s)");
  add_background_helpers_flag(join, arguments->leaves_only_helpers);
  join.add_string_list("CMD", arguments->command,
                       "after --: the command; without one, until a signal or the end of standard input");
  join.on_run([arguments, command = std::move(after_dashes)]() -> Outcome<> {
    arguments->group = strip_trailing_slashes(arguments->group);
    RETURN_IF_ERROR(take_command(arguments->command, command));
    return run_group_join(*arguments);
  });
}

}  // namespace

void add_group(const Command& top, std::vector<std::string> after_dashes) {
  const Command group = top.add_subcommand("group", "join groups and discover their members");
  group.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  const auto add = [&](const char* name, const char* text, Outcome<> (*run)(const Arguments&)) {
    const Command verb = group.add_subcommand(name, text);
    add_connection_flags(verb, arguments->common);
    verb.add_required("GROUP", arguments->group, kGroupHelp);
    verb.on_run([arguments, run] {
      arguments->group = strip_trailing_slashes(arguments->group);
      return run(*arguments);
    });
    return verb;
  };
  add_join(group, std::move(after_dashes));
  const Command leave = add("leave", "remove a member; its command keeps running", &run_leave);
  leave.add_required("MEMBER", arguments->member, "the member's name");
  add_output_flag(add("view", "list the current members", &run_view), arguments->json);
  add_output_flag(add("watch", "list the members and then each change: + joined, - left, = changed", &run_watch),
                  arguments->json);
  const Command wait = add("wait", "wait until the group has enough members", &run_wait);
  add_output_flag(wait, arguments->json);
  wait.add_integer("--members", arguments->members, "the minimum number of members; 0 waits until the group is empty");
  wait.require("--members");
  add_time_limit_flag(wait, "--wait", arguments->wait, Duration(-1),
                      "give up after this time, with exit code 75 (default: never)");
}

}  // namespace conclave::cli
