// Implements `conclave history`, which shows the timeline.
#include <algorithm>
#include <cstdio>
#include <memory>
#include <optional>
#include <set>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "base/bytes.h"
#include "base/key_layout.h"
#include "cli/calls/with_client.h"
#include "cli/framework/commands.h"
#include "cli/framework/common.h"
#include "cli/history/history_output.h"
#include "cli/history/typed_times.h"
#include "cli/output/json.h"
#include "env/posix/clock.h"

namespace conclave::cli {
namespace {

constexpr uint32_t kPageRecordsMax = 1000;
constexpr uint64_t kDefaultRecordLimit = 50;
constexpr uint64_t kRecordsBeforeFollowing = 10;
constexpr Duration kFollowInterval = std::chrono::milliseconds(500);

struct HistoryArguments {
  // A server waits up to six seconds for its leader and for the others.
  ConnectionFlags common{.timeout = std::chrono::seconds(10)};
  std::string name;
  std::string prefix;
  std::string holder;
  std::string kind;
  int64_t token = 0;
  std::optional<TypedTime> since;
  std::optional<TypedTime> until;
  std::optional<uint64_t> limit;  // zero is no limit
  bool follow = false;
  bool json = false;
};

// A server without a leader reports everything after its last entry as a gap. Those records are not lost, but may be
// still to come.
bool is_still_to_come(const v1::TimelineGap& gap) {
  return gap.why() == "behind" && gap.through_index() == UINT64_MAX;
}

// Returns whether the page had such a gap.
bool remove_gap_still_to_come(v1::TimelinePage& page) {
  auto& gaps = *page.mutable_gaps();
  const auto found = std::find_if(gaps.begin(), gaps.end(), is_still_to_come);
  if (found == gaps.end()) return false;
  gaps.erase(found);
  return true;
}

class HistoryReader {
 public:
  HistoryReader(const HistoryArguments& arguments, Endpoints& cluster) : arguments_(arguments), cluster_(cluster) {
    query_.set_name(arguments.name);
    query_.set_prefix(arguments.prefix);
    query_.set_holder(arguments.holder);
    query_.set_kind(arguments.kind);
    query_.set_token(arguments.token);
    if (arguments.since) query_.set_since_ms(std::max<int64_t>(arguments.since->first_ms, 0));
    if (arguments.until) query_.set_until_ms(std::max<int64_t>(arguments.until->last_ms, 1));
  }

  // Other commands ignore a slash at the end of a name. It stays only if a client of etcd has used that very name.
  Outcome<> resolve_name() {
    if (!query_.name().ends_with('/')) return {};
    v1::TimelineQuery sample;
    sample.set_name(query_.name());
    sample.set_limit(1);
    ASSIGN_OR_RETURN(const v1::TimelinePage page, cluster_.read(rpc::timeline::kQuery, sample));
    if (page.records().empty()) query_.set_name(strip_trailing_slashes(query_.name()));
    return {};
  }

  // Prints the newest records that match.
  Outcome<> print_past() {
    const uint64_t limit = arguments_.limit.value_or(arguments_.since || arguments_.until ? 0 : kDefaultRecordLimit);
    // JSON lines need no table, so any number of them can be printed as they come.
    const bool streams = arguments_.json && limit == 0;
    query_.set_oldest_first(streams);
    std::vector<v1::TimelineRecord> records;
    uint64_t count = 0;
    v1::TimelinePage page;
    do {
      query_.set_limit(
          static_cast<uint32_t>(std::min<uint64_t>(limit == 0 ? UINT64_MAX : limit - count, kPageRecordsMax)));
      const bool is_first = query_.cursor().empty();
      ASSIGN_OR_RETURN(page, read_page());
      // Only the page with the newest records says whether the answer is up to date.
      if (streams ? page.more() : !is_first) remove_gap_still_to_come(page);
      count += static_cast<uint64_t>(page.records_size());
      if (streams) {
        print_lines(page);
      } else {
        records.insert(records.end(), page.records().begin(), page.records().end());
        gaps_.insert(gaps_.end(), page.gaps().begin(), page.gaps().end());
      }
    } while (page.more() && (limit == 0 || count < limit) && std::ferror(stdout) == 0);

    std::ranges::reverse(records);
    if (arguments_.json) {
      for (const v1::TimelineRecord& record : records) print_json(history_json(record));
    } else if (!records.empty()) {
      fmt::print("{}", history_table(std::move(records), query_.name(), now_ms()));
    }
    for (const v1::TimelineGap& gap : gaps_) print_gap(gap);
    std::fflush(stdout);
    if (page.more()) print_progress(fmt::format("these are only the last {}; --limit 0 shows all", count));
    if (!arguments_.json) {
      print_progress("the history reaches back to " + time_with_zone(page.reaches_back_ms(), now_ms()));
      if (lacks_schedules(page))
        print_progress("it may lack what schedules did before " + time_with_zone(page.schedules_since_ms(), now_ms()) +
                       ", because they are recorded from feature level 9 on");
    }
    if (count > 0) return {};
    if (!arguments_.json && names_a_schedule()) {
      return failed(kNegativeResult, "nothing matches, but this schedule has other records",
                    "A run that was missed is recorded later, so leave out --at and --until. Attempts and their "
                    "workers are recorded under the queue.");
    }
    return failed(kNegativeResult, arguments_.json ? "" : describe_no_match(page));
  }

  // Prints each change once, until it is stopped. After an outage it continues where it was.
  Outcome<> follow() {
    cluster_.follow_cluster();
    if (!arguments_.since) RETURN_IF_ERROR(skip_to_newest());
    query_.set_oldest_first(true);
    query_.set_limit(kPageRecordsMax);
    bool has_answered = false;
    bool is_failing = false;
    while (std::fflush(stdout) == 0 && std::ferror(stdout) == 0) {
      Outcome<v1::TimelinePage> page = read_page();
      // The cursor does not pass such a gap, so later pages bring its records.
      const bool is_behind = page && remove_gap_still_to_come(*page);
      if (is_behind && !is_failing) print_progress("the server cannot confirm that it is up to date; waiting");
      if (page) {
        print_lines(*page);
      } else if (!has_answered || page.error().code == kPermission || page.error().reason == reason::kPlaceUnknown) {
        return std::unexpected(page.error());
      } else if (!is_failing) {
        print_progress(page.error().message + "; retrying");
      }
      has_answered = true;
      is_failing = !page || is_behind;
      std::fflush(stdout);
      if (!page || !page->more()) std::this_thread::sleep_for(kFollowInterval);
    }
    return {};
  }

 private:
  [[nodiscard]] int64_t now_ms() { return cluster_.clock().wall_milliseconds(); }

  [[nodiscard]] bool names_a_schedule() {
    if (query_.name().empty()) return false;
    v1::TimelineQuery sample;
    sample.set_name(query_.name());
    sample.set_kind("schedule");
    sample.set_limit(1);
    const Outcome<v1::TimelinePage> page = cluster_.read(rpc::timeline::kQuery, sample);
    return page && !page->records().empty() && page->records(0).name() == query_.name();
  }

  Outcome<v1::TimelinePage> read_page() {
    Outcome<v1::TimelinePage> page = cluster_.read(rpc::timeline::kQuery, query_);
    if (page && !page->cursor().empty()) query_.set_cursor(page->cursor());
    return page;
  }

  // Reads backward through one record more than is to be shown, which leaves the cursor just before those.
  Outcome<> skip_to_newest() {
    const uint64_t shown = arguments_.limit.value_or(kRecordsBeforeFollowing);
    for (uint64_t count = 0; shown != 0 && count <= shown;) {
      query_.set_limit(static_cast<uint32_t>(std::min<uint64_t>(shown + 1 - count, kPageRecordsMax)));
      ASSIGN_OR_RETURN(const v1::TimelinePage page, read_page());
      count += static_cast<uint64_t>(page.records_size());
      if (page.more()) continue;
      query_.clear_cursor();
      break;
    }
    return {};
  }

  void print_lines(const v1::TimelinePage& page) {
    for (const v1::TimelineGap& gap : page.gaps()) print_gap(gap);
    for (const v1::TimelineRecord& record : page.records()) {
      if (arguments_.json) {
        print_json(history_json(record));
      } else {
        std::fputs((history_line(record, now_ms()) + "\n").c_str(), stdout);
      }
    }
  }

  void print_gap(const v1::TimelineGap& gap) {
    // Several pages can name the same gap.
    if (!printed_gaps_.insert(fmt::format("{} {} {}", gap.after_index(), gap.through_index(), gap.only())).second)
      return;
    if (arguments_.json) return print_json(history_json(gap));
    std::fflush(stdout);
    print_progress(describe_gap(gap, now_ms()));
  }

  [[nodiscard]] bool lacks_schedules(const v1::TimelinePage& page) const {
    return page.schedules_since_ms() > std::max(query_.since_ms(), page.reaches_back_ms());
  }

  [[nodiscard]] std::string describe_no_match(const v1::TimelinePage& page) const {
    if (!printed_gaps_.empty()) return "nothing matches, but the history has gaps";
    if ((query_.name() + "/").contains(std::string(kDeadSide) + "/") || query_.prefix().contains(kDeadSide)) {
      return "nothing matches; a dead task is recorded under the name of its own queue, without .dead";
    }
    if (page.partial()) return "nothing matches among the records that you may see";
    if (lacks_schedules(page)) return "nothing matches, but the records of a schedule may be missing";
    if ((arguments_.since && query_.since_ms() < page.reaches_back_ms()) ||
        (arguments_.until && query_.until_ms() < page.reaches_back_ms()))
      return "nothing matches, but the history does not reach back that far";
    if (!query_.holder().empty())
      return "nothing matches, but a holder is known only by what its client has told, which may lack the host";
    return "nothing matches, and the history of that time is complete; it does not record plain keys";
  }

  const HistoryArguments& arguments_;
  Endpoints& cluster_;
  // A cursor means nothing to another cluster.
  const std::shared_ptr<client::ClusterPin> history_ = cluster_.keep_to_one_history();
  v1::TimelineQuery query_;
  std::vector<v1::TimelineGap> gaps_;
  std::set<std::string> printed_gaps_;
};

Outcome<> run_history(const HistoryArguments& arguments) {
  for (const auto& [what, text] : {std::pair{"the name", &arguments.name},
                                   {"--prefix", &arguments.prefix},
                                   {"--holder", &arguments.holder},
                                   {"--kind", &arguments.kind}}) {
    if (!is_utf8(*text)) return failed(kUsage, fmt::format("{} must be valid UTF-8", what));
  }
  // JSON has its times in UTC.
  if (const Result<void> zone = check_local_zone(); !zone && !arguments.json)
    return failed(kUsage, zone.error().message);
  if (arguments.since && arguments.until && arguments.until->last_ms < arguments.since->first_ms) {
    return failed(kUsage, "--until is before --since",
                  "A time of day that has not come yet means yesterday, unless 'today' precedes it.");
  }
  ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments.common));
  if (arguments.since && arguments.since->first_ms > cluster.clock().wall_milliseconds() && !arguments.follow) {
    return failed(kUsage, "that time has not come yet");
  }
  HistoryReader reader(arguments, cluster);
  RETURN_IF_ERROR(reader.resolve_name());
  return arguments.follow ? reader.follow() : reader.print_past();
}

}  // namespace

void add_history(const Command& top) {
  const auto arguments = std::make_shared<HistoryArguments>();
  const Command command = top.add_subcommand(
      "history", "show who held a lock, term or item, and what became of a task; exit code 1 if nothing matches");
  add_connection_flags(command, arguments->common);
  command.add_string("NAME", "TEXT", arguments->name,
                     "a lock, election, group, pool, queue or schedule, or GROUP/MEMBER, POOL/ITEM or QUEUE/TASK");
  command.add_string("--prefix", "TEXT", arguments->prefix, "only names that begin with this");
  command.add_string("--holder", "TEXT", arguments->holder,
                     "only holders whose host, program, worker, user or note contains this, or a session's id");
  command.add_number("--token", arguments->token, {1, INT64_MAX}, "only the grant with this token");
  command.add_string(
      "--kind", "KIND", arguments->kind,
      "only lock, term, member, item, task or schedule; or cluster, for leaders, servers, settings and users");
  const auto add_time = [&](const std::string& flag, bool sets_since, bool sets_until, const std::string& text) {
    command.add_parsed(flag, "TIME", text, [=](const std::string& typed) {
      const Result<TypedTime> time = parse_time(typed, env::PosixClock().wall_milliseconds());
      if (!time) throw UsageError(flag, time.error().message);
      if (sets_since) arguments->since = *time;
      if (sets_until) arguments->until = *time;
    });
  };
  add_time("--at", true, true, "only what lasted into this minute, second or day, such as 03:00 or yesterday");
  add_time("--since", true, false, "only what lasted beyond this time, such as 2h, 03:00 or '2027-01-31 03:00 UTC'");
  add_time("--until", false, true, "only what had begun by this time");
  const auto limit = std::make_shared<int64_t>(0);
  command.add_number("--limit", *limit, {0, INT64_MAX},
                     "the most records to show, the newest; 0 is all (default 50, or all of a given time)");
  command.allow_none("--limit");
  command.add_switch("--follow", arguments->follow, "keep printing what happens, until Ctrl-C");
  for (const char* flag : {"--since", "--until", "--follow"}) command.forbid_together("--at", flag);
  command.forbid_together("--until", "--follow");
  add_output_flag(command, arguments->json);
  command.on_run([command, arguments, limit] {
    if (command.is_given("--limit")) arguments->limit = static_cast<uint64_t>(*limit);
    return run_history(*arguments);
  });
}

}  // namespace conclave::cli
