// Implements the plural nouns, such as `conclave locks`, which look and change nothing.
#include <algorithm>
#include <cstdio>
#include <limits>
#include <memory>
#include <string>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/commands.h"
#include "cli/listings.h"
#include "cli/screen.h"

namespace conclave::cli {
namespace {

struct Noun {
  const char* name;
  Outcome<Listing> (*query)(ClusterCalls& cluster, const Query& query);
  const char* text;
  const char* argument;
  const char* argument_text;
};

constexpr Noun kNouns[] = {
    {"locks", query_locks, "list the locks that are held, or one lock's holders and waiters", "NAME",
     "one lock; exit code 1 if it is free; write -- before the names break and ask; -o value prints its token"},
    {"elections", query_elections, "list the elections, or one election's leader and candidates", "NAME",
     "one election; exit code 1 without a leader; write -- before the name transfer; -o value prints the leader's "
     "value"},
    {"groups", query_groups, "list the groups, or one group's members", "NAME",
     "one group; exit code 1 if it has no members"},
    {"pools", query_pools, "list the pools, or one pool's workers and items", "NAME", "one pool"},
    {"queues", query_queues, "list the queues, or one queue's tasks", "NAME", "one queue"},
    {"sessions", query_sessions, "list the sessions, or the locks and elections of one session", "ID",
     "one session, in hexadecimal"},
    {"members", query_members, "list the servers of the cluster", "NAME", "one server's name or id"},
};

std::string format_listing(const Listing& listing, const std::string& output) {
  return output == "json" ? as_json(listing) : output == "value" ? as_values(listing) : as_tables(listing);
}

std::string remark_on(const Listing& listing, const Query& query) {
  if (!listing.remark.empty() || std::ranges::none_of(listing.sections, &Section::has_more)) return listing.remark;
  return fmt::format("only the first {} are shown; --limit 0 shows all", query.limit);
}

int watch(const Noun& noun, ClusterCalls& cluster, const ListingArguments& arguments) {
  const bool is_for_programs = arguments.output != "table";
  return watch_frames(
      [&]() -> Outcome<Frame> {
        Outcome<Listing> listing = noun.query(cluster, arguments.query);
        // What does not exist may come into being, and that is worth watching.
        if (!listing && listing.error().code == kNegativeResult) listing = Listing{.remark = listing.error().message};
        if (!listing) return std::unexpected(listing.error());
        std::string text = format_listing(*listing, arguments.output);
        const std::string remark = remark_on(*listing, arguments.query);
        if (!is_for_programs && !remark.empty()) text += escape_controls(remark) + '\n';
        return Frame{.text = text, .fingerprint = arguments.output == "value" ? "" : fingerprint(*listing)};
      },
      is_for_programs);
}

int run(const Noun& noun, const ListingArguments& arguments) {
  const Query& query = arguments.query;
  if (!is_utf8(query.name.value_or(query.prefix))) return report({kUsage, "a name must be text in UTF-8", ""});
  Outcome<ClusterCalls> cluster = ClusterCalls::open(arguments.common);
  if (!cluster) return report(cluster.error());
  if (arguments.watches) return watch(noun, *cluster, arguments);
  const Outcome<Listing> listing = noun.query(*cluster, query);
  if (!listing) return report(listing.error());
  const std::string text = format_listing(*listing, arguments.output);
  std::fwrite(text.data(), 1, text.size(), stdout);
  std::fflush(stdout);
  const std::string remark = remark_on(*listing, query);
  if (!remark.empty() && arguments.output != "json") print_progress(remark);
  // Other tools list with `locks ls`, which here is the lock of that name.
  if (listing->is_missing && arguments.output == "table" && (query.name == "ls" || query.name == "list")) {
    print_progress(fmt::format("to list all {0}, type `conclave {0}`", noun.name));
  }
  return listing->is_missing ? kNegativeResult : kOk;
}

}  // namespace

void add_listings(const Command& top) {
  const auto arguments = std::make_shared<ListingArguments>();
  for (const Noun& noun : kNouns) {
    const Command command = top.add_subcommand(noun.name, noun.text);
    add_connection_flags(command.app(), arguments->common);
    command.add_optional(noun.argument, arguments->query.name, noun.argument_text);
    command.add_text("--prefix", "TEXT", arguments->query.prefix,
                     noun.query == query_sessions ? "list only sessions whose description begins with this"
                                                  : "list only names that begin with this");
    command.forbid_together("--prefix", noun.argument);
    if (noun.query != query_members) {
      command.add_number("--limit", arguments->query.limit, {0, std::numeric_limits<int32_t>::max()},
                         "the most rows to list; 0 lists all (default 10000)");
    }
    if (noun.query == query_locks) {
      command.add_switch("--contended", arguments->query.only_waited_for, "list only locks that have waiters");
      command.forbid_together("--contended", noun.argument);
    }
    command.add_switch("-w,--watch", arguments->watches,
                       "look every second; a terminal is redrawn, and a pipe gets each change");
    command.add_choice("-o,--output", arguments->output, {"table", "json", "value"},
                       "the output format; value prints the first column");
    command.on_run([&noun, arguments] { return run(noun, *arguments); });
  }
  add_interventions(top, arguments);
}

}  // namespace conclave::cli
