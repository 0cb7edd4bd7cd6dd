#include "cli/operate/diagnosis.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/reasons.h"
#include "cli/calls/cluster_queries.h"
#include "cli/kv/kv_usage.h"
#include "cli/namespace/survey.h"
#include "cli/operate/backup_ages.h"
#include "cli/operate/zone_rules.h"
#include "cli/output/json.h"
#include "diagnosis/examination.h"
#include "diagnosis/namespace_problems.h"
#include "server/build.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

constexpr const char* kCritical = "critical";
constexpr const char* kWarning = "warning";
constexpr const char* kNote = "note";

class Doctor {
 public:
  Doctor(Endpoints& cluster, Duration long_wait, bool hides_notes)
      : cluster_(cluster), long_wait_(long_wait), hides_notes_(hides_notes) {}

  Outcome<Diagnosis> run() {
    ASSIGN_OR_RETURN(const bool is_reachable, check_endpoints());
    const bool has_one_cluster = is_reachable && check_clusters();
    if (has_one_cluster) {
      ASSIGN_OR_RETURN(v1::StatusResponse view, cluster_view(cluster_));
      name_largest_prefixes(cluster_, view);
      check_servers(view);
      diagnosis_.view = view;
    }
    if (has_one_cluster && diagnosis_.has_quorum) {
      if (const Outcome<> checked = check_namespaces(); !checked)
        add({diagnosis::not_checked("namespaces", checked.error().message, checked.error().hint)});
      check_locks_and_work();
      if (diagnosis_.is_partial) diagnosis_.checked.emplace_back("only what your user may see");
    }
    const std::vector<v1::Finding> unsorted = std::exchange(diagnosis_.findings, {});
    for (const char* severity : {kCritical, kWarning, kNote}) {
      for (const v1::Finding& finding : unsorted) {
        if (finding.severity() == severity) diagnosis_.findings.push_back(finding);
      }
    }
    return std::move(diagnosis_);
  }

 private:
  void add(const char* severity, const char* name, const std::string& text, const std::string& what_to_do) {
    v1::Finding& finding = diagnosis_.findings.emplace_back();
    finding.set_severity(severity);
    finding.set_name(name);
    finding.set_text(text);
    finding.set_what_to_do(what_to_do);
  }
  void add(const diagnosis::Problems& problems) {
    for (const diagnosis::Problem& problem : problems) diagnosis_.findings.push_back(problem.finding());
  }

  // Returns whether any endpoint answers.
  Outcome<bool> check_endpoints() {
    std::vector<Failure> failures;
    for (const Answer& answer : cluster_.call_at_each(rpc::cluster::kStatus.path)) {
      if (client::is_access_refusal(answer.status)) return std::unexpected(cluster_.failure_from_status(answer));
      if (v1::StatusResponse view; !answer.status.ok() || !view.ParseFromString(answer.message)) {
        failures.push_back(cluster_.failure_from_status(answer));
      } else if (view.voters() > 0) {
        endpoint_of_cluster_.emplace(view.cluster_id(), cluster_.at(answer.endpoint).text());
      }
    }
    const bool is_reachable = failures.size() < cluster_.size();
    for (const Failure& failure : failures) {
      const bool is_tls = reason::is_tls(failure.reason);
      add(is_reachable ? kWarning : kCritical, "endpoint_unreachable", "no answer from " + failure.message,
          is_tls ? failure.hint
                 : "Start that server, check the network, or correct --endpoints or CONCLAVE_ENDPOINTS.");
    }
    diagnosis_.checked.push_back(fmt::format("endpoints: {}", cluster_.size()));
    return is_reachable;
  }

  // Returns whether there is one cluster to go on with.
  bool check_clusters() {
    const Outcome<> chosen = cluster_.choose_cluster(cluster_.timeout());
    // The ids also show a cluster that has no quorum now.
    if (chosen && endpoint_of_cluster_.size() <= 1) return true;
    add(kCritical, "clusters_differ",
        chosen ? fmt::format("{} and {} belong to different clusters, so two clients can hold the same lock",
                             endpoint_of_cluster_.begin()->second, endpoint_of_cluster_.rbegin()->second)
               : chosen.error().message,
        "Correct --endpoints or CONCLAVE_ENDPOINTS.");
    if (!chosen) diagnosis_.has_quorum = true;  // Both have one.
    return chosen.has_value();
  }

  // Adds the servers' own findings, and checks the client's endpoints and version against the servers. Version
  // differences between servers are already among their findings.
  void check_servers(const v1::StatusResponse& view) {
    diagnosis_.has_quorum = view.has_quorum();
    diagnosis_.findings.insert(diagnosis_.findings.end(), view.findings().begin(), view.findings().end());
    diagnosis_.checked.push_back(fmt::format("servers: {}", view.servers_size()));
    std::vector<std::string> urls;
    std::set<std::string> versions;
    for (const v1::ServerStatus& server : view.servers()) {
      if (!server.client_urls().empty()) urls.push_back(server.client_urls(0));
      const std::string& build = server.condition().build();
      if (!build.empty()) versions.insert(build.substr(0, build.find(' ')));
    }
    // A member that is down may belong to another cluster by now, and must then not become an endpoint.
    if (cluster_.size() == 1 && urls.size() > 1 && std::ranges::none_of(view.servers(), &v1::ServerStatus::is_down)) {
      add(kNote, "one_endpoint", "only one server is named as an endpoint, so commands fail while it is down",
          fmt::format("Unless it is a load balancer: `export CONCLAVE_ENDPOINTS={}`.",
                      shell_quote(fmt::format("{}", fmt::join(urls, ",")))));
    }
    if (!versions.empty() && !versions.contains(std::string(server::build_version()))) {
      add(kNote, "client_version_differs",
          fmt::format("this program is version {}, and the servers run {}", server::build_version(),
                      fmt::join(versions, " and ")),
          "Install the same version here, or some commands may be missing or refused.");
    }
  }

  Outcome<> check_namespaces() {
    ASSIGN_OR_RETURN(const NamespaceSurvey survey, survey_namespaces_if_any(cluster_));
    if (survey.namespaces.empty()) return {};
    add(diagnosis::namespace_problems(survey.namespaces));
    if (!survey.missing_servers.empty()) {
      add(kNote, "load_incomplete", survey.describe_missing_load(), "Name all servers in --endpoints.");
    }
    diagnosis_.checked.push_back(fmt::format("namespaces: {}", survey.namespaces.size()));
    return {};
  }

  void check_locks_and_work() {
    diagnosis::Examination examination({.long_wait = long_wait_, .hides_notes = hides_notes_});
    for (auto calls = examination.next_calls(); !calls.empty(); calls = examination.next_calls()) {
      for (const diagnosis::Examination::Call& call : calls) {
        if (examination.has_failed(call.kind)) continue;
        const Answer answer = cluster_.call(call.path(), call.request, RetryPolicy::kIdempotent, cluster_.timeout());
        if (answer.status.ok()) {
          examination.on_answer(call.kind, answer.message);
        } else if (answer.status.code != net::grpc_code::kNotFound) {
          const Failure failure = cluster_.failure_from_status(answer);
          examination.on_failure(call.kind, failure.message, failure.hint);
        }
      }
    }
    const diagnosis::Examination::Report report = examination.finish();
    diagnosis_.is_partial = report.is_partial;
    add_part("locks with waiters", report.locks);
    add_part("pools", report.pools);
    add_part("queues", report.queues);
    if (report.schedules.checked > 0 || report.schedules.has_failed) add_part("schedules", report.schedules);
    if (report.schedules.checked == 0) return;
    const Outcome<diagnosis::Problems> zones = outdated_zone_problems(cluster_, diagnosis_.view);
    add(zones ? *zones
              : diagnosis::Problems{diagnosis::not_checked("time zones", zones.error().message, zones.error().hint)});
  }
  void add_part(std::string_view label, const diagnosis::Examination::Part& part) {
    add(part.problems);
    if (!part.has_failed)
      diagnosis_.checked.push_back(fmt::format("{}: {}{}", label, part.has_more ? "the first " : "", part.checked));
  }

  Endpoints& cluster_;
  const Duration long_wait_;
  const bool hides_notes_;
  std::map<std::string, std::string> endpoint_of_cluster_;
  Diagnosis diagnosis_;
};

}  // namespace

Outcome<Diagnosis> diagnose(Endpoints& cluster, Duration long_wait, bool hides_notes) {
  return Doctor(cluster, long_wait, hides_notes).run();
}

std::string as_text(const Diagnosis& diagnosis) {
  std::string text;
  for (const v1::Finding& finding : diagnosis.findings) {
    text += fmt::format("{}: {}\n  {}\n", finding.severity(), escape_controls(finding.text()),
                        escape_controls(finding.what_to_do()));
  }
  const v1::StatusResponse& view = diagnosis.view;
  text += backup_ages_text(view);
  if (view.survives_zone_loss()) text += "the cluster survives the loss of any one zone\n";
  if (view.recommended_election_timeout_ms() != 0) {
    text +=
        fmt::format("the election timeout is {} ms; for these round trips and disks, at least {} ms is recommended\n",
                    view.election_timeout_ms(), view.recommended_election_timeout_ms());
  }
  return fmt::format("{}{} ({})\n", text,
                     diagnosis.findings.empty() ? "no problem found"
                     : diagnosis.has_quorum     ? "nothing else found"
                                                : "locks, pools and queues cannot be checked without a quorum",
                     fmt::join(diagnosis.checked, ", "));
}

std::string as_json(const Diagnosis& diagnosis) {
  const Json findings =
      json_array(diagnosis.findings, [](const v1::Finding& finding) { return Json::parse(json_message(finding)); });
  Json document = Json::object({{"has_quorum", diagnosis.has_quorum}, {"findings", findings}});
  document.set({"recommended_election_timeout_ms", diagnosis.view.recommended_election_timeout_ms()});
  if (diagnosis.is_partial) document.set({"partial", true});
  return document.text() + '\n';
}

}  // namespace conclave::cli
