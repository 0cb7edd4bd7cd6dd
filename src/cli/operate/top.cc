// Implements `conclave top`, which shows the servers and the busiest namespaces, locks, pools and queues.
#include <algorithm>
#include <memory>
#include <ranges>
#include <utility>

#include <fmt/format.h>

#include "cli/calls/cluster_queries.h"
#include "cli/framework/commands.h"
#include "cli/namespace/report.h"
#include "cli/output/screen.h"
#include "diagnosis/namespace_problems.h"
#include "text/plural.h"
#include "text/quoting.h"
#include "text/short_duration.h"

namespace conclave::cli {
namespace {

constexpr size_t kRowsMax = 5;
constexpr const char* kVisibleOnly = " that your user may see";
// At most this many locks, pools or queues are fetched to pick the busiest, so that refreshing every second stays cheap
// for the servers.
constexpr int64_t kExaminedRowsMax = 1000;

struct Arguments {
  ConnectionFlags common{.timeout = std::chrono::seconds(2)};
  bool once = false;
};

// Shows the rows that have the highest numbers in the field `by`.
std::string busiest_rows_table(std::string_view title, Outcome<Listing> listing, std::string_view by) {
  if (!listing) return fmt::format("\n{}: {}\n", title, escape_controls(listing.error().message));
  Section& section = listing->sections.front();
  const size_t count = section.rows.size();
  // Equal numbers are ordered by name, so that rows do not jump between screens.
  std::ranges::sort(section.rows, {}, [&](const Row& row) {
    return std::pair(-std::stoll(std::ranges::find(row, by, &Field::name)->text), row.front().text);
  });
  section.rows.resize(std::min(count, kRowsMax));
  return fmt::format("\n{}: {}{}{}\n{}", title, section.has_more ? "more than " : "", count,
                     section.is_partial ? kVisibleOnly : "", as_table(section));
}

std::string namespaces_table(Outcome<NamespaceSurvey> survey) {
  if (!survey) return fmt::format("\nNamespaces: {}\n", escape_controls(survey.error().message));
  if (survey->namespaces.empty()) return "";
  const std::string title =
      fmt::format("Namespaces: {}{}", survey->namespaces.size(), survey->is_partial() ? kVisibleOnly : "");
  const diagnosis::Problems problems = diagnosis::namespace_problems(survey->namespaces);
  std::string remarks;
  for (const diagnosis::Problem& problem : problems | std::views::take(kRowsMax)) {
    remarks += fmt::format("{}: {}\n", problem.finding().severity(), problem.finding().text());
  }
  if (!survey->missing_servers.empty()) remarks += escape_controls(survey->describe_missing_load()) + '\n';
  sort_busiest_first(survey->namespaces);
  Section section;
  for (const v1::NamespaceDescription& space : survey->namespaces | std::views::take(kRowsMax)) {
    section.rows.push_back(namespace_row(space));
  }
  return fmt::format("\n{}\n{}{}", title, as_table(section), remarks);
}

constexpr uint32_t kReportAgeMsMax = 2000;

std::string servers_table(const v1::StatusResponse& view) {
  Section servers;
  for (const v1::ServerStatus& server : view.servers()) {
    // A server whose disk hangs counts as down, but still reports.
    const bool is_heard = !server.is_down() || (server.has_heard_ms() && server.heard_ms() < kReportAgeMsMax);
    const bool has_disk = server.has_condition() && is_heard;
    servers.rows.push_back(
        {text_field("server", server.name()), text_field("role", server.is_down() ? "down" : server.role()),
         text_field("behind", server.has_entries_behind() ? std::to_string(server.entries_behind()) : ""),
         text_field("disk", has_disk ? fmt::format("{:.1f} ms", server.condition().disk_us() / 1000.0) : "")});
  }
  return as_table(servers);
}

class TopScreen {
 public:
  explicit TopScreen(Endpoints& cluster) : cluster_(cluster) {}

  Outcome<Frame> render_frame() {
    ASSIGN_OR_RETURN(const v1::StatusResponse view, cluster_view(cluster_));
    std::string text = view.has_quorum()
                           ? "quorum; tolerates " + format_count(view.failures_tolerated(), "more failure")
                           : fmt::format("NO QUORUM, as {} sees it", view.seen_by());
    if (view.has_leader_for_ms()) text += "; leader unchanged for " + format_short_duration(view.leader_for_ms());
    if (view.has_usage()) text += "\n" + describe_usage(view.usage());
    text += "\n\n" + servers_table(view);
    for (const v1::Finding& finding : view.findings()) {
      text += fmt::format("{}: {}\n", finding.severity(), escape_controls(finding.text()));
    }
    if (view.has_quorum()) {
      const Query query{.limit = kExaminedRowsMax};
      text += namespaces_table(survey_namespaces_if_any(cluster_));
      text += busiest_rows_table("Locks with waiters",
                                 query_locks(cluster_, {.limit = query.limit, .only_contended = true}), "waiters");
      text += busiest_rows_table("Pools", query_pools(cluster_, query), "unowned");
      text += busiest_rows_table("Queues", query_queues(cluster_, query), "waiting");
    }
    return Frame{.text = std::move(text)};
  }

 private:
  std::string describe_usage(const v1::Usage& usage) {
    const Instant now = cluster_.clock().now();
    std::string rate;
    if (last_revision_ != 0 && usage.revision() >= last_revision_) {
      const double seconds = std::chrono::duration<double>(now - last_time_).count();
      rate = fmt::format(" ({:.0f} a second)", static_cast<double>(usage.revision() - last_revision_) / seconds);
    }
    last_revision_ = usage.revision();
    last_time_ = now;
    constexpr double kMib = 1 << 20;
    return fmt::format("revision {}{}; sessions: {}; memory: {:.1f}{} MiB", usage.revision(), rate, usage.sessions(),
                       static_cast<double>(usage.memory_bytes()) / kMib,
                       usage.quota_bytes() == 0 ? "" : fmt::format(" of {}", usage.quota_bytes() >> 20));
  }

  Endpoints& cluster_;
  int64_t last_revision_ = 0;
  Instant last_time_;
};

Outcome<> run(const Arguments& arguments) {
  ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments.common));
  TopScreen top(cluster);
  if (!arguments.once && can_redraw()) {
    cluster.follow_cluster();
    return watch_frames([&] { return top.render_frame(); }, false);
  }
  ASSIGN_OR_RETURN(const Frame frame, top.render_frame());
  fmt::print("{}", frame.text);
  return {};
}

}  // namespace

void add_top(const Command& top) {
  const auto arguments = std::make_shared<Arguments>();
  const Command command =
      top.add_subcommand("top", "watch the servers and the busiest namespaces, locks, pools and queues, until Ctrl-C");
  add_connection_flags(command, arguments->common);
  command.add_switch("--once", arguments->once, "print one screen and exit, which is the default outside a terminal");
  command.on_run([arguments] { return run(*arguments); });
}

}  // namespace conclave::cli
