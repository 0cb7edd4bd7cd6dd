#include "cli/operate/diagnosis.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <set>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "cli/calls/cluster_queries.h"
#include "cli/kv/kv_usage.h"
#include "cli/namespace/report.h"
#include "cli/output/json.h"
#include "cli/output/quoting.h"
#include "server/build.h"

namespace conclave::cli {
namespace {

constexpr const char* kCritical = "critical";
constexpr const char* kWarning = "warning";
constexpr const char* kNote = "note";
// The maximum number of contended locks that are checked for long waits.
constexpr int64_t kContendedLocksMax = 200;

class Doctor {
 public:
  Doctor(Endpoints& cluster, Duration long_wait)
      : cluster_(cluster), long_wait_ms_(std::chrono::ceil<std::chrono::milliseconds>(long_wait).count()) {}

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
      warn_if_check_failed("namespaces", check_namespaces());
      warn_if_check_failed("locks", check_locks());
      warn_if_check_failed("pools", check_pools());
      warn_if_check_failed("queues", check_queues());
      diagnosis_.is_partial = may_hide_names(cluster_, diagnosis_.is_partial);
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
  void warn_if_check_failed(const char* what, const Outcome<>& outcome) {
    if (outcome) return;
    add(kWarning, "not_checked", fmt::format("the {} could not be checked: {}", what, outcome.error().message),
        outcome.error().hint.empty() ? "Try again." : outcome.error().hint);
  }

  // Returns whether any endpoint answers.
  Outcome<bool> check_endpoints() {
    std::vector<Failure> failures;
    for (const Answer& answer : cluster_.call_at_each("/conclave.v1.Cluster/Status")) {
      if (client::is_access_refusal(answer.status)) return std::unexpected(cluster_.failure_from_status(answer));
      if (v1::StatusResponse view; !answer.status.ok() || !view.ParseFromString(answer.message)) {
        failures.push_back(cluster_.failure_from_status(answer));
      } else if (view.voters() > 0) {
        endpoint_of_cluster_.emplace(view.cluster_id(), cluster_.at(answer.endpoint).text());
      }
    }
    const bool is_reachable = failures.size() < cluster_.size();
    for (const Failure& failure : failures) {
      const bool is_tls = failure.message.contains("TLS");
      add(is_reachable ? kWarning : kCritical, "endpoint_unreachable", "no answer from " + failure.message,
          is_tls ? failure.hint : "Start that server, or correct --endpoints or CONCLAVE_ENDPOINTS.");
    }
    diagnosis_.checked.push_back(fmt::format("endpoints: {}", cluster_.size()));
    return is_reachable;
  }

  // Returns whether there is one cluster to go on with.
  bool check_clusters() {
    const Outcome<> chosen = cluster_.choose_cluster(cluster_.timeout());
    // The ids also show a cluster that has no quorum now, or runs an older release.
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
    if (cluster_.size() == 1 && urls.size() > 1) {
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
    std::ranges::move(namespace_findings(survey), std::back_inserter(diagnosis_.findings));
    if (!survey.missing_servers.empty()) {
      add(kNote, "load_incomplete", survey.describe_missing_load(), "Name all servers in --endpoints.");
    }
    diagnosis_.checked.push_back(fmt::format("namespaces: {}", survey.namespaces.size()));
    return {};
  }

  Outcome<> check_locks() {
    ASSIGN_OR_RETURN(const auto locks, list_locks(cluster_, {.limit = kContendedLocksMax, .only_contended = true}));
    for (const v1::LockDescription& listed : locks.entries) {
      ASSIGN_OR_RETURN(const v1::LockDescription lock, describe_lock(cluster_, listed.name()));
      if (lock.waiters().empty() || lock.waiters(0).age_ms() < long_wait_ms_) continue;
      add(kWarning, "long_wait",
          fmt::format("a client has waited {} for the lock '{}', which is held by {}",
                      format_short_duration(lock.waiters(0).age_ms()), lock.name(),
                      describe_claim_client(lock.owner())),
          fmt::format("If it is not a standby, and the holder hangs: `conclave locks break --token {} {}`.",
                      lock.owner().token(), quote_final_argument(lock.name())));
    }
    diagnosis_.checked.push_back(
        fmt::format("locks with waiters: {}{}", locks.has_more ? "the first " : "", locks.entries.size()));
    return {};
  }

  Outcome<> check_pools() {
    ASSIGN_OR_RETURN(const auto pools, list_pools(cluster_, {.limit = 0}));
    diagnosis_.is_partial = pools.is_partial;
    for (const v1::PoolDescription& pool : pools.entries) {
      const std::string name = quote_final_argument(pool.name());
      for (const v1::UnservedCount& count : pool.unserved()) {
        if (pool.settings().ends() || count.why() == v1::BEING_PLACED || count.why() == v1::BEING_LOOKED_AT) continue;
        if (count.why() == v1::NO_WORKERS && has_workers(cluster_, pool.name())) {
          add(kWarning, "items_without_owner",
              fmt::format("the pool '{}' has items without an owner: {}", pool.name(), kWorkersLackPermission),
              fmt::format("The workers must log in as a user with readwrite on {}.", shell_quote(pool.name() + '/')));
          continue;
        }
        const bool needs_worker = count.why() == v1::NO_WORKERS || count.why() == v1::NO_ROOM;
        const bool is_temporary = count.why() == v1::DELAYED || count.why() == v1::KEPT;
        add(is_temporary ? kNote : kWarning, "items_without_owner",
            fmt::format("the pool '{}' has {} without an owner: {}", pool.name(),
                        count.items() == 1 ? "1 item" : fmt::format("{} items", count.items()),
                        describe_unserved(count.why())),
            needs_worker ? fmt::format("Start a worker: `conclave pool serve {} -- COMMAND`.", shell_quote(pool.name()))
            : count.why() == v1::HELD_BACK
                ? fmt::format(
                      "`conclave pools {0}` shows which. Once the cause is fixed: `conclave pool retry --all {0}`.",
                      name)
                : fmt::format("`conclave pools {}` shows which.", name));
      }
    }
    diagnosis_.checked.push_back(fmt::format("pools: {}", pools.entries.size()));
    return {};
  }

  Outcome<> check_queues() {
    ASSIGN_OR_RETURN(const auto queues, list_queues(cluster_, {.limit = 0}));
    for (const v1::QueueDescription& queue : queues.entries) {
      if (queue.dead() > 0) {
        add(kWarning, "dead_tasks",
            fmt::format("the queue '{}' has {} dead task{}", queue.name(), queue.dead(), queue.dead() == 1 ? "" : "s"),
            fmt::format("`conclave queue status {}` shows why they failed. Then: `conclave queue retry --all {}`.",
                        quote_final_argument(queue.name()), quote_final_argument(queue.name())));
      }
      if (queue.workers_without_permission() > 0) {
        add(kWarning, "workers_lack_permission",
            describe_workers_without_permission(queue.name(), queue.workers_without_permission()),
            fmt::format("The workers must log in as a user with readwrite on {}.", shell_quote(queue.name() + '/')));
        if (queue.workers() == 0) continue;
      }
      if (queue.waiting() == 0 || queue.settings().paused()) continue;
      if (queue.workers() > 0 && queue.oldest_ms() < long_wait_ms_) continue;
      const v1::QueueSettings& settings = queue.settings();
      const bool may_be_limited =
          queue.workers() > 0 &&
          (settings.running_max() > 0 || settings.starts_per_second() > 0 || settings.running_per_key_max() > 0);
      const std::string cause = queue.workers() == 0 ? "no worker" : "too few workers";
      add(kWarning, "tasks_wait",
          fmt::format("a task has waited {} in the queue '{}', which has {}{}",
                      format_short_duration(queue.oldest_ms()), queue.name(), cause,
                      may_be_limited ? " or is at one of its limits" : ""),
          may_be_limited
              ? fmt::format("`conclave queue status {}` shows the limits.", quote_final_argument(queue.name()))
              : fmt::format("Start a worker: `conclave queue work {} -- COMMAND`.", shell_quote(queue.name())));
    }
    diagnosis_.checked.push_back(fmt::format("queues: {}", queues.entries.size()));
    return {};
  }

  Endpoints& cluster_;
  const int64_t long_wait_ms_;
  std::map<std::string, std::string> endpoint_of_cluster_;
  Diagnosis diagnosis_;
};

}  // namespace

Outcome<Diagnosis> diagnose(Endpoints& cluster, Duration long_wait) {
  return Doctor(cluster, long_wait).run();
}

std::string as_text(const Diagnosis& diagnosis) {
  std::string text;
  for (const v1::Finding& finding : diagnosis.findings) {
    text += fmt::format("{}: {}\n  {}\n", finding.severity(), escape_controls(finding.text()),
                        escape_controls(finding.what_to_do()));
  }
  const v1::StatusResponse& view = diagnosis.view;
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
