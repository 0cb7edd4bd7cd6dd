// Implements `conclave debug bundle`, which collects what a bug report needs. It never reads a key's value, and leaves
// out the published values, notes and command lines of clients, which may contain secrets.
#include <algorithm>
#include <cctype>
#include <map>
#include <memory>
#include <set>

#include <fmt/chrono.h>
#include <fmt/format.h>

#include "cli/calls/cluster_queries.h"
#include "cli/framework/commands.h"
#include "cli/history/typed_times.h"
#include "cli/operate/archive.h"
#include "cli/operate/diagnosis.h"
#include "cli/output/json.h"
#include "diagnosis/examination.h"
#include "server/build.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

struct Arguments {
  ConnectionFlags common;
  std::optional<std::string> file;
};

// Truncates the text after "HOST pid PID". In the session descriptions of `conclave lock` and `conclave elect`, the
// child's command line follows there.
std::string strip_command_line(std::string text) {
  constexpr std::string_view kPid = " pid ";
  for (size_t at = text.find(kPid); at != std::string::npos; at = text.find(kPid, at + 1)) {
    const size_t end = text.find_first_not_of("0123456789", at + kPid.size());
    if (end != std::string::npos && text[end] == ':') return text.substr(0, end);
  }
  return text;
}

void redact(Row& row) {
  const auto note = std::ranges::find(row, "note", &Field::name);
  // A lock's holder is shown as "CLIENT (NOTE)".
  const std::string shown_note = note == row.end() ? "" : fmt::format(" ({})", note->text);
  std::erase_if(row, [](const Field& field) { return field.name.starts_with("value") || field.name == "note"; });
  for (Field& field : row) {
    if (field.name == "holder" || field.name == "leader" || field.name == "client") {
      if (field.text.ends_with(shown_note)) field.text.resize(field.text.size() - shown_note.size());
      field = text_field(field.name, strip_command_line(field.text));
    }
  }
}

std::string log_text(const v1::LogResponse& log) {
  std::string text;
  for (const v1::LogLine& line : log.lines()) {
    std::string entry = fmt::format("{} {} {}: {}", format_utc_time(line.time_ms()), line.level(), line.event(),
                                    strip_command_line(line.text()));
    for (const v1::LogField& field : line.fields()) {
      entry += fmt::format(" {}={}", field.name(), strip_command_line(field.value()));
    }
    text += escape_controls(entry) + '\n';
  }
  return text;
}

// Makes a server's name safe as a file name. The name is untrusted, and must not control where a file is unpacked.
std::string sanitize_file_name(std::string name) {
  std::ranges::replace_if(
      name, [](char letter) { return std::isalnum(static_cast<unsigned char>(letter)) == 0 && letter != '-'; }, '_');
  return name.substr(0, 56);
}

class Bundle {
 public:
  Bundle(const ConnectionFlags& common, Endpoints& cluster) : common_(common), cluster_(cluster) {}

  Outcome<> collect() {
    ASSIGN_OR_RETURN(const v1::StatusResponse view, cluster_view(cluster_));
    add("version.txt", server::version_line() + '\n');
    add("status.json", json_message(view) + '\n');
    collect_servers(view);
    collect_diagnosis();
    if (view.has_quorum()) {
      collect_lists();
    } else {
      record_missing("settings and lists", "there is no quorum");
    }
    if (!missing_report_.empty()) add("missing.txt", missing_report_);
    return {};
  }
  [[nodiscard]] const std::map<std::string, std::string>& files() const { return files_; }

 private:
  void add(const std::string& name, std::string content) { files_["conclave-debug/" + name] = std::move(content); }
  void record_missing(const std::string& what, const std::string& why) {
    const std::string line = fmt::format("{}: {}", what, why);
    print_progress("the bundle lacks " + line);
    missing_report_ += escape_controls(line) + '\n';
  }

  // Collects from every server. It tries the user's endpoints first, because the addresses that servers advertise may
  // be unreachable from here.
  void collect_servers(const v1::StatusResponse& view) {
    std::set<std::string> tried;
    const auto collect_once = [&](const Endpoint& endpoint) {
      if (tried.insert(fmt::format("{} {}", endpoint.host, endpoint.port)).second) collect_server(endpoint, view);
    };
    for (size_t i = 0; i < cluster_.size(); ++i) collect_once(cluster_.at(i));
    for (const v1::ServerStatus& server : view.servers()) {
      if (collected_servers_.contains(server.name()) || server.client_urls().empty()) continue;
      ConnectionFlags flags = common_;
      flags.endpoints = server.client_urls(0);
      const auto endpoints = load_endpoints(flags);
      if (cluster_.at(0).tls && !flags.endpoints.starts_with("https://")) {
        record_missing("server " + server.name(), "it advertises an address without TLS");
      } else if (!endpoints) {
        record_missing("server " + server.name(), endpoints.error().message);
      } else {
        collect_once(endpoints->front());
      }
    }
  }

  void collect_server(const Endpoint& endpoint, const v1::StatusResponse& view) {
    Endpoints server({endpoint}, common_.timeout);
    const auto ask = [&](std::string_view path, google::protobuf::Message& response) {
      const Answer answer = server.call_at(0, path, {}, common_.timeout);
      if (!answer.status.ok()) return answer.status.message.empty() ? "no answer" : answer.status.message;
      return std::string(response.ParseFromString(answer.message) ? "" : "the answer could not be read");
    };
    v1::StatusResponse status;
    if (const std::string error = ask(rpc::cluster::kStatus.path, status); !error.empty()) {
      return record_missing("server " + endpoint.text(), error);
    }
    v1::LogResponse log;
    const std::string log_error = ask(rpc::cluster::kLog.path, log);
    // A server that refuses its log does not tell its name, so fall back to the endpoint.
    std::string name = log.server().empty() ? endpoint.text() : log.server();
    for (const v1::ServerStatus& each : view.servers()) {
      if (!each.client_urls().empty() && each.client_urls(0).ends_with("/" + name)) name = each.name();
    }
    collected_servers_.insert(name);
    const std::string directory = "servers/" + sanitize_file_name(name);
    add(directory + "/status.json", json_message(status) + '\n');
    if (log_error.empty()) {
      add(directory + "/log.txt", log_text(log));
    } else {
      record_missing("the log of " + name, log_error);
    }
    if (Answer metrics = server.get_at(0, "/metrics"); metrics.status.ok()) {
      add(directory + "/metrics.txt", std::move(metrics.message));
    } else {
      record_missing("the metrics of " + name, metrics.status.message);
    }
  }

  void collect_diagnosis() {
    Outcome<Diagnosis> diagnosis = diagnose(cluster_, diagnosis::kDefaultLongWait, /*hides_notes=*/true);
    if (!diagnosis) return record_missing("doctor.txt", diagnosis.error().message);
    for (v1::Finding& finding : diagnosis->findings) finding.set_text(strip_command_line(finding.text()));
    add("doctor.txt", as_text(*diagnosis));
  }

  void collect_lists() {
    if (const auto settings = cluster_.read(rpc::cluster::kGetSettings)) {
      add("settings.json", json_message(*settings) + '\n');
    } else {
      record_missing("settings.json", settings.error().message);
    }
    const std::map<std::string, decltype(&query_locks)> lists = {
        {"locks.json", query_locks}, {"elections.json", query_elections}, {"groups.json", query_groups},
        {"pools.json", query_pools}, {"queues.json", query_queues},       {"sessions.json", query_sessions}};
    for (const auto& [name, query] : lists) {
      Outcome<Listing> listing = query(cluster_, {});
      if (!listing) {
        record_missing(name, listing.error().message);
        continue;
      }
      for (Row& row : listing->sections.front().rows) redact(row);
      add(name, as_json(*listing));
    }
  }

  const ConnectionFlags& common_;
  Endpoints& cluster_;
  std::map<std::string, std::string> files_;
  std::set<std::string> collected_servers_;  // the names of servers
  std::string missing_report_;
};

Outcome<> run(const Arguments& arguments) {
  if (arguments.file == "-") return failed(kUsage, "a bundle is written to a file, not to standard output");
  ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments.common));
  const int64_t now = cluster.clock().wall_milliseconds() / 1000;
  const std::string path =
      arguments.file.value_or(fmt::format("conclave-debug-{:%Y%m%d-%H%M%S}.tar.gz", fmt::gmtime(now)));
  Bundle bundle(arguments.common, cluster);
  RETURN_IF_ERROR(bundle.collect());
  if (const Status written = write_archive(path, bundle.files(), now); !written) {
    return failed(kLocalIo, written.error().message);
  }
  fmt::print("{}\n", escape_controls(path));
  std::fflush(stdout);
  print_progress(
      "the bundle has no values or passwords, but it has the names of hosts, users, locks and other objects");
  return {};
}

}  // namespace

void add_debug(const Command& top) {
  const auto arguments = std::make_shared<Arguments>();
  const Command debug = top.add_subcommand("debug", "collect information for a bug report");
  debug.require_subcommand();
  const Command bundle = debug.add_subcommand(
      "bundle",
      "save each server's status, metrics and log, and the lists of locks and other objects, without any values");
  add_connection_flags(bundle, arguments->common);
  bundle.add_optional("FILE", arguments->file, "a new file (default conclave-debug-DATE-TIME.tar.gz)");
  bundle.on_run([arguments] { return run(*arguments); });
}

}  // namespace conclave::cli
