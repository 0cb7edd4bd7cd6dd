// Implements the read-only list commands: `conclave locks`, `elections`, `groups`, `pools`, `queues`, `schedules`,
// `sessions`, `namespaces` and `members`, which is also `member status`.
#include <algorithm>
#include <cstdio>
#include <limits>
#include <memory>
#include <string>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/coordinate/list_commands.h"
#include "cli/coordinate/schedule_report.h"
#include "cli/framework/commands.h"
#include "cli/namespace/report.h"
#include "cli/output/screen.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

struct ListCommand {
  const char* name;
  Outcome<Listing> (*query)(Endpoints& cluster, const Query& query);
  const char* text;
  const char* argument;
  const char* argument_help;
};

constexpr ListCommand kListCommands[] = {
    {"locks", query_locks, "list the locks that are held, or one lock's holders and waiters", "NAME",
     "one lock; exit code 1 if it is free; write -- before the names break and ask; -o value prints its token"},
    {"elections", query_elections, "list the elections, or one election's leader and candidates", "NAME",
     "one election; exit code 1 without a leader; write -- before the name transfer; -o value prints the leader's "
     "value"},
    {"groups", query_groups, "list the groups, or one group's members", "NAME",
     "one group; exit code 1 if it has no members"},
    {"pools", query_pools, "list the pools, or one pool's workers and items", "NAME", "one pool"},
    {"queues", query_queues, "list the queues, or one queue's tasks", "NAME", "one queue"},
    {"schedules", query_schedules, "list the schedules with their last and next runs, or one schedule's skipped runs",
     "NAME", "one schedule"},
    {"sessions", query_sessions, "list the sessions, or the locks and elections of one session", "ID",
     "one session, in hexadecimal"},
    {"namespaces", query_namespaces, "list the namespaces with their usage and load, or one namespace's limits", "NAME",
     "one namespace"},
    {"members", query_members, "show which members are up, with their roles and builds", "NAME",
     "one member's name or id; exit code 1 if it is not found"},
};

std::string format_listing(const Listing& listing, const std::string& output) {
  return output == "json" ? as_json(listing) : output == "value" ? as_values(listing) : as_tables(listing);
}

std::vector<std::string> notices_for(const Listing& listing, const Query& query) {
  std::vector<std::string> notices = listing.remarks;
  if (!listing.notice.empty()) {
    notices.insert(notices.begin(), listing.notice);
  } else if (std::ranges::any_of(listing.sections, &Section::has_more)) {
    notices.insert(notices.begin(), fmt::format("showing only the first {}; --limit 0 shows all", query.limit));
  }
  return notices;
}

Outcome<Listing> query_for(const ListCommand& list_command, Endpoints& cluster, const ListCommandArguments& arguments) {
  Outcome<Listing> listing = list_command.query(cluster, arguments.query);
  if (!listing || !listing->are_values_hidden || arguments.output != "value") return listing;
  return std::unexpected(access_failure(client::reason::kPermissionDenied, "your user may not read the value"));
}

Outcome<> watch(const ListCommand& list_command, Endpoints& cluster, const ListCommandArguments& arguments) {
  const bool is_machine_readable = arguments.output != "table";
  cluster.follow_cluster();
  return watch_frames(
      [&]() -> Outcome<Frame> {
        Outcome<Listing> listing = query_for(list_command, cluster, arguments);
        // If the named object does not exist, say so and keep watching, because it may be created later.
        if (!listing && listing.error().code == kNegativeResult) listing = Listing{.notice = listing.error().message};
        if (!listing) return std::unexpected(listing.error());
        std::string text = format_listing(*listing, arguments.output);
        for (const std::string& notice : notices_for(*listing, arguments.query)) {
          if (!is_machine_readable) text += escape_controls(notice) + '\n';
        }
        return Frame{.text = text, .fingerprint = arguments.output == "value" ? "" : fingerprint(*listing)};
      },
      is_machine_readable);
}

Outcome<> run(const ListCommand& list_command, const ListCommandArguments& arguments) {
  const Query& query = arguments.query;
  if (!is_utf8(query.name.value_or(query.prefix))) return failed(kUsage, "names must be valid UTF-8");
  ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments.common));
  if (arguments.watches) return watch(list_command, cluster, arguments);
  ASSIGN_OR_RETURN(const Listing listing, query_for(list_command, cluster, arguments));
  const std::string text = format_listing(listing, arguments.output);
  std::fwrite(text.data(), 1, text.size(), stdout);
  std::fflush(stdout);
  if (arguments.output != "json") std::ranges::for_each(notices_for(listing, query), print_progress);
  // Users of other tools may type `locks ls` to list all locks, but here that describes the lock named "ls". Print a
  // hint.
  if (listing.is_missing_or_free && arguments.output == "table" && (query.name == "ls" || query.name == "list")) {
    print_progress(fmt::format("to list all {0}, type `conclave {0}`", list_command.name));
  }
  return exit_with(listing.is_missing_or_free ? kNegativeResult : kOk);
}

void declare(const Command& command, const ListCommand& list_command,
             const std::shared_ptr<ListCommandArguments>& arguments) {
  add_connection_flags(command, arguments->common);
  command.add_optional(list_command.argument, arguments->query.name, list_command.argument_help);
  command.add_string("--prefix", "TEXT", arguments->query.prefix,
                     list_command.query == query_sessions ? "list only sessions whose description begins with this"
                                                          : "list only names that begin with this");
  command.forbid_together("--prefix", list_command.argument);
  if (list_command.query != query_members) {
    command.add_number("--limit", arguments->query.limit, {0, std::numeric_limits<int32_t>::max()},
                       "the most rows to list; 0 lists all (default 10000)");
    command.allow_none("--limit");
  }
  if (list_command.query == query_locks) {
    command.add_switch("--contended", arguments->query.only_contended, "list only locks that have waiters");
    command.forbid_together("--contended", list_command.argument);
  }
  if (list_command.query == query_sessions) {
    command.add_string("--of", "USER", arguments->query.user, "list only the sessions of this user");
    command.forbid_together("--of", list_command.argument);
  }
  command.add_switch("-w,--watch", arguments->watches, "refresh every second; in a pipe, print each change");
  command.add_choice("-o,--output", arguments->output, {"table", "json", "value"},
                     "the output format; value prints the first column");
  command.on_run([&list_command, arguments] { return run(list_command, *arguments); });
}

}  // namespace

Outcome<> print_whole_list(std::string_view command, const ConnectionFlags& common) {
  return run(*std::ranges::find(kListCommands, command, &ListCommand::name), {.common = common, .query = {.limit = 0}});
}

void add_list_commands(const Command& top) {
  const auto arguments = std::make_shared<ListCommandArguments>();
  for (const ListCommand& list_command : kListCommands) {
    declare(top.add_subcommand(list_command.name, list_command.text), list_command, arguments);
    if (list_command.query == query_members) {
      declare(top.subcommand("member").add_subcommand("status", list_command.text), list_command, arguments);
    }
  }
  add_operator_commands(top, arguments);
}

}  // namespace conclave::cli
