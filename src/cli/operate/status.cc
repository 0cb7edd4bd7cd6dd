// Implements `conclave status`, which queries the servers and reports whether the cluster is healthy.
#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/reasons.h"
#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/framework/exit_code.h"
#include "cli/kv/kv_usage.h"
#include "cli/operate/backup_ages.h"
#include "cli/output/json.h"
#include "cli/output/screen.h"
#include "cli/output/table.h"
#include "conclave/v1/cluster.pb.h"
#include "etcd/rpc.pb.h"
#include "server/monitoring/reported_status.h"
#include "server/monitoring/zones.h"
#include "text/plural.h"

namespace conclave::cli {
namespace {

struct Arguments {
  ConnectionFlags common{.timeout = std::chrono::seconds(2)};
  bool json = false;
  bool watches = false;
};

// One server's status, or the error from querying it.
struct ServerStatus {
  std::string endpoint;
  std::string name;
  std::string failure;
  bool lacks_leader = false;  // It has refused the call for that.
  etcdserverpb::StatusResponse status;
  [[nodiscard]] bool reachable() const { return failure.empty(); }
  [[nodiscard]] uint64_t id() const { return status.header().member_id(); }
  [[nodiscard]] bool is_leader() const { return reachable() && status.leader() != 0 && status.leader() == id(); }
  [[nodiscard]] const char* role() const {
    return !reachable() ? "" : is_leader() ? "leader" : status.islearner() ? "learner" : "follower";
  }
};

// The combined status of the queried endpoints.
struct Overview {
  std::vector<ServerStatus> servers;
  size_t voters = 0;  // zero if no server listed the members
  size_t reachable_voters = 0;
  std::optional<Failure> access_failure;  // set if a server has refused the user
  [[nodiscard]] size_t quorum() const { return voters / 2 + 1; }
  [[nodiscard]] bool has_leader() const {
    return std::ranges::any_of(servers, [](const ServerStatus& server) { return server.is_leader(); });
  }
};

Overview query_servers(Endpoints& endpoints, Duration timeout) {
  Overview overview;
  overview.servers.resize(endpoints.size());
  const std::vector<Answer> answers = endpoints.call_at_each(rpc::etcd::maintenance::kStatus.path);
  for (size_t i = 0; i < endpoints.size(); ++i) {
    ServerStatus& server = overview.servers[i];
    server.endpoint = endpoints.at(i).text();
    const Answer& answer = answers[i];
    if (!answer.status.ok()) {
      server.failure = answer.status.message.empty() ? "unreachable" : answer.status.message;
      server.lacks_leader = answer.status.reason == reason::kNoLeader;
      if (Failure failure = endpoints.failure_from_status(answer); failure.code == kPermission)
        overview.access_failure = std::move(failure);
    } else if (!server.status.ParseFromString(answer.message)) {
      server.failure = "its answer could not be read";
    }
  }
  std::optional<etcdserverpb::MemberListResponse> members;
  for (size_t i = 0; i < endpoints.size() && !members; ++i) {
    if (!overview.servers[i].reachable()) continue;
    const Answer answer = endpoints.call_at(i, rpc::etcd::cluster::kMemberList.path, {}, timeout);
    etcdserverpb::MemberListResponse list;
    if (answer.status.ok() && list.ParseFromString(answer.message)) members = std::move(list);
  }
  if (!members) return overview;
  for (const etcdserverpb::Member& member : members->members()) {
    const auto server = std::ranges::find_if(overview.servers, [&](const ServerStatus& candidate) {
      return candidate.reachable() && candidate.id() == member.id();
    });
    if (!member.islearner()) ++overview.voters;
    if (server == overview.servers.end()) continue;
    server->name = member.name();
    if (!member.islearner()) ++overview.reachable_voters;
  }
  return overview;
}

bool has_quorum(const Overview& overview, const std::optional<v1::StatusResponse>& view) {
  if (view) return view->has_quorum();
  return overview.has_leader() && overview.voters > 0 && overview.reachable_voters >= overview.quorum();
}

// Full disks leave the quorum, but the cluster takes no writes.
bool are_disks_full(const std::optional<v1::StatusResponse>& view) {
  return view && std::ranges::count(view->findings(), "disks_full", &v1::Finding::name) > 0;
}

std::string quorum_line(const Overview& overview) {
  const auto reachable = static_cast<size_t>(
      std::ranges::count_if(overview.servers, [](const ServerStatus& server) { return server.reachable(); }));
  // With access control, a server needs a leader even to say that a user is missing.
  if (reachable == 0 && std::ranges::any_of(overview.servers, &ServerStatus::lacks_leader)) {
    return "no quorum: a server is running, but has no leader. Give --user to see more";
  }
  if (reachable == 0) return "no server can be reached";
  const std::string leader = overview.has_leader() ? "" : "; no leader among the servers asked";
  if (overview.voters == 0)
    return fmt::format("{} of {} reachable{}", reachable, format_count(overview.servers.size(), "server"), leader);
  const std::string count =
      fmt::format("{} of {} reachable", overview.reachable_voters, format_count(overview.voters, "member"));
  if (overview.reachable_voters < overview.quorum()) {
    // Members that are not among the endpoints may still be up.
    const bool all_asked = overview.servers.size() >= overview.voters;
    return fmt::format("{}, {} needed: {}{}", count, overview.quorum(), all_asked ? "no quorum" : "not all were asked",
                       leader);
  }
  const size_t spare = overview.reachable_voters - overview.quorum();
  return fmt::format("quorum: {}; tolerates {}{}", count, format_count(spare, "more failure"), leader);
}

std::string last_contact_text(const v1::ServerStatus& server) {
  if (!server.has_heard_ms()) return server.is_down() ? "never" : "-";
  const uint32_t seconds = server.heard_ms() / 1000;
  if (seconds < 2 && !server.is_down()) return "now";
  return seconds < 120 ? fmt::format("{} s", seconds) : fmt::format("{} min", seconds / 60);
}

// Describes when the server's first certificate expires.
std::string certificate_expiry_text(const v1::ServerStatus& server, int64_t now) {
  std::optional<int64_t> first;
  for (const v1::Certificate& each : server.condition().certificates()) {
    first = std::min(first.value_or(each.ends()), each.ends());
  }
  if (!first) return "-";
  const int64_t left = *first - now;
  if (left <= 0) return "expired";
  if (left < 3'600) return fmt::format("{} min", left / 60);
  return left < 86'400 ? format_count(left / 3'600, "hour") : format_count(left / 86'400, "day");
}

std::string disk_text(const v1::ServerCondition& condition) {
  const node::StorageState storage = server::storage_state_of(condition);
  if (storage == node::StorageState::kFilesLost) return "lost";
  if (storage == node::StorageState::kLogFull) return "full";
  if (storage == node::StorageState::kHanging) return "hangs";
  if (storage == node::StorageState::kNoSnapshotRoom) return "nearly full";
  return fmt::format("{:.1f} ms", condition.disk_us() / 1000.0);
}

// Returns a line with each server's share, or nothing unless the total exceeds `idle_max`.
std::string shares_text(const v1::StatusResponse& view, std::string_view what,
                        uint64_t (v1::ServerCondition::*count_of)() const, uint64_t idle_max) {
  std::map<std::string, uint64_t> counts;
  uint64_t total = 0;
  for (const v1::ServerStatus& server : view.servers()) {
    // The last report of a server that is down may be old.
    if (server.is_down() || !server.condition().has_sessions()) continue;
    total += counts[server.name()] = (server.condition().*count_of)();
  }
  if (counts.size() < 2 || total <= idle_max) return "";
  std::vector<std::string> parts;
  parts.reserve(counts.size());
  for (const auto& [name, count] : counts)
    parts.push_back(fmt::format("{} {} ({}%)", name, count, ((100 * count) + (total / 2)) / total));
  return fmt::format("{}: {}\n", what, fmt::join(parts, ", "));
}

std::string view_text(const v1::StatusResponse& view, int64_t now) {
  Table table({"SERVER", "ROLE", "HEARD", ">BEHIND", ">DISK", "BUILD", "CERTIFICATE", "CLIENTS"});
  std::map<std::string, std::vector<std::string>> zones;
  std::set<std::string> time_zone_rules;
  for (const v1::ServerStatus& server : view.servers()) {
    const v1::ServerCondition& condition = server.condition();
    const std::string disk = server.has_condition() ? disk_text(condition) : "-";
    if (!condition.time_zone_rules().empty()) time_zone_rules.insert(condition.time_zone_rules());
    if (!server.zone().empty()) zones[server.zone()].push_back(server.name());
    std::vector<std::string> clients;
    for (const std::string& url : server.client_urls()) clients.push_back(url.substr(url.find("//") + 2));
    table.add({server.name(),
               server.is_down()        ? "down"
               : server.is_spare()     ? "spare"
               : server.is_replica()   ? "replica"
               : server.role().empty() ? "waiting"
                                       : server.role(),
               last_contact_text(server),
               server.has_entries_behind() ? fmt::format("{}", server.entries_behind()) : "-", disk,
               condition.build().empty() ? "-" : condition.build(), certificate_expiry_text(server, now),
               clients.empty() ? "-" : fmt::format("{}", fmt::join(clients, ","))});
  }
  std::string text = table.text();
  if (view.voters() > 0) {
    const auto alive = std::ranges::count_if(
        view.servers(), [](const v1::ServerStatus& server) { return server.role() != "learner" && !server.is_down(); });
    text += fmt::format("cluster {}\n", view.cluster_id());
    if (!view.cluster_name().empty())
      text += fmt::format("pin clients with CONCLAVE_CLUSTER_ID={}\n", view.cluster_name());
    if (!time_zone_rules.empty()) text += fmt::format("time zone rules {}\n", fmt::join(time_zone_rules, " and "));
    text += fmt::format(
        "{}: {} of {} {}\n", view.has_quorum() ? "quorum" : "NO QUORUM", alive, format_count(view.voters(), "member"),
        view.has_quorum() ? "up; tolerates " + format_count(view.failures_tolerated(), "more failure") : "in reach");
  }
  for (const auto& [zone, names] : zones) text += fmt::format("zone {}: {}\n", zone, fmt::join(names, ", "));
  if (view.has_survives_zone_loss() && view.has_quorum()) text += server::zone_loss_text(view) + '\n';
  if (view.voters_replaced() > 0) {
    text +=
        fmt::format("spares have replaced {}; the last was {}, by {}\n", format_count(view.voters_replaced(), "voter"),
                    view.last_replaced_voter(), view.last_replacing_spare());
  }
  text += shares_text(view, "sessions", &v1::ServerCondition::sessions, 0);
  // This command and the one before it may have had a connection to each server.
  text += shares_text(view, "connections", &v1::ServerCondition::connections,
                      2 * static_cast<uint64_t>(view.servers_size()));
  text += backup_ages_text(view);
  if (!view.is_leaders_view()) {
    const bool is_led =
        std::ranges::any_of(view.servers(), [](const auto& server) { return server.role() == "leader"; });
    text +=
        fmt::format("as {} sees it: {}\n", view.seen_by(), is_led ? "the leader did not answer" : "no leader is known");
  }
  for (const v1::Finding& finding : view.findings()) {
    text += fmt::format("{}: {}\n  {}\n", finding.severity(), finding.text(), finding.what_to_do());
  }
  return text;
}

// This is shown if no server reports the whole cluster's status, as when all are down or run etcd.
std::string table_text(const Overview& overview) {
  Table table({"ENDPOINT", "NAME", "ID", "ROLE", ">TERM", ">INDEX", ">APPLIED", ">DB KIB", "VERSION"});
  for (const ServerStatus& server : overview.servers) {
    if (!server.reachable()) {
      table.add({server.endpoint, "-", "-", "away", "", "", "", "", server.failure});
      continue;
    }
    const auto& status = server.status;
    table.add({server.endpoint, server.name.empty() ? "-" : server.name, fmt::format("{:x}", server.id()),
               server.role(), fmt::format("{}", status.raftterm()), fmt::format("{}", status.raftindex()),
               fmt::format("{}", status.raftappliedindex()), fmt::format("{}", (status.dbsize() + 1023) / 1024),
               status.version()});
  }
  return fmt::format("{}{}\n", table.text(), quorum_line(overview));
}

Json json_of(const Overview& overview, const std::optional<v1::StatusResponse>& view) {
  Json servers = Json::array();
  for (const ServerStatus& server : overview.servers) {
    Json fields = Json::object({{"endpoint", server.endpoint}, {"reachable", server.reachable()}});
    if (!server.reachable()) {
      fields.set({"error", server.failure});
    } else {
      fields.set({"name", server.name});
      fields.set({"id", json_hex(server.id())});
      fields.set({"role", server.role()});
      fields.set({"leader", json_hex(server.status.leader())});
      fields.set({"term", json_number(server.status.raftterm())});
      fields.set({"index", json_number(server.status.raftindex())});
      fields.set({"applied", json_number(server.status.raftappliedindex())});
      fields.set({"db_bytes", json_number(server.status.dbsize())});
      fields.set({"revision", json_number(server.status.header().revision())});
      fields.set({"version", server.status.version()});
    }
    servers.append(fields);
  }
  return Json::object({{"servers", servers},
                       {"members", overview.voters},
                       {"reachable_members", overview.reachable_voters},
                       {"quorum", has_quorum(overview, view)},
                       {"has_leader", overview.has_leader()},
                       {"cluster", view ? Json::parse(json_message(*view)) : Json()}});
}

// Returns what --watch compares outside a terminal. It leaves out times and log positions, which always change.
std::string fingerprint_of(const v1::StatusResponse& view) {
  std::string state = view.has_quorum() ? "quorum" : "no quorum";
  for (const v1::ServerStatus& server : view.servers()) {
    state += fmt::format(" {} {} {} {}", server.name(), server.role(), server.is_down(), server.condition().build());
  }
  for (const v1::Finding& finding : view.findings()) state += " " + finding.name();
  return state;
}

Outcome<Frame> render_frame(Endpoints& endpoints, const Arguments& arguments, bool& is_available) {
  std::optional<v1::StatusResponse> view = endpoints.view(arguments.common.timeout);
  if (view && !arguments.watches) name_largest_prefixes(endpoints, *view);
  if (const auto& refusal = endpoints.view_access_failure(); refusal && !view) return std::unexpected(*refusal);
  // The table needs only the cluster view. The JSON output also includes each endpoint's own status.
  if (view && !arguments.json) {
    is_available = view->has_quorum() && !are_disks_full(view);
    return Frame{view_text(*view, endpoints.clock().wall_milliseconds() / 1000), fingerprint_of(*view)};
  }
  const Overview overview = query_servers(endpoints, arguments.common.timeout);
  // A slow check of the password may have ended only after the first call had timed out.
  if (!view && overview.access_failure && std::ranges::none_of(overview.servers, &ServerStatus::reachable))
    return std::unexpected(*overview.access_failure);
  is_available = has_quorum(overview, view) && !are_disks_full(view);
  return Frame{arguments.json ? json_of(overview, view).text() + '\n' : table_text(overview),
               view ? fingerprint_of(*view) : quorum_line(overview)};
}

Outcome<> run(const Arguments& arguments) {
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  bool is_available = false;
  const auto next_frame = [&] { return render_frame(endpoints, arguments, is_available); };
  if (arguments.watches) {
    endpoints.follow_cluster();
    return watch_frames(next_frame, arguments.json);
  }
  ASSIGN_OR_RETURN(const Frame frame, next_frame());
  fmt::print("{}", frame.text);
  return exit_with(is_available ? kOk : kUnavailable);
}

}  // namespace

void add_status(const Command& top) {
  const Command verb =
      top.add_subcommand("status", "show the cluster's health and how to fix problems; exit code 69 without a quorum");
  const auto arguments = std::make_shared<Arguments>();
  add_connection_flags(verb, arguments->common);
  add_output_flag(verb, arguments->json);
  verb.add_switch("-w,--watch", arguments->watches, "refresh every second; in a pipe, print each change");
  verb.on_run([arguments] { return run(*arguments); });
}

}  // namespace conclave::cli
