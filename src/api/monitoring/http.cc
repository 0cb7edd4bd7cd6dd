#include "api/monitoring/http.h"

#include <algorithm>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "api/call/health_failure.h"
#include "api/monitoring/metrics_text.h"

namespace conclave::api {
namespace {

constexpr std::string_view kProbeContentType = "application/json";
// The content type of Prometheus' text format.
constexpr std::string_view kMetricsContentType = "text/plain; version=0.0.4; charset=utf-8";

// etcd reports a missing leader with this text.
constexpr std::string_view kNoLeaderReason = "RAFT NO LEADER";

net::HttpResponse health_response(std::string_view reason, Duration retry_after) {
  const bool healthy = reason.empty();
  return {.status = healthy ? 200 : 503,
          .content_type = std::string(kProbeContentType),
          .body = fmt::format(R"({{"health":"{}","reason":"{}"}})", healthy, reason),
          .retry_after = retry_after};
}

// Whether `query` has `name=value`, or `name` alone where value is empty.
bool query_has(std::string_view query, std::string_view name, std::string_view value) {
  while (!query.empty()) {
    const std::string_view part = query.substr(0, query.find('&'));
    query.remove_prefix(std::min(part.size() + 1, query.size()));
    const std::string_view key = part.substr(0, part.find('='));
    const std::string_view given = key.size() < part.size() ? part.substr(key.size() + 1) : std::string_view();
    if (key == name && (value.empty() || given == value)) return true;
  }
  return false;
}

// Returns etcd's text for the first active alarm that the query does not exclude, or an empty string.
std::string first_alarm_not_excluded(const Alarms& alarms, std::string_view query) {
  for (const Alarm& alarm : alarms.active()) {
    const std::string_view name = to_string(alarm.kind);
    if (!query_has(query, "exclude", name)) return fmt::format("ALARM {}", name);
  }
  return "";
}

// One of the checks behind /livez and /readyz.
struct Check {
  std::string_view name;
  std::string_view failure;  // empty if the check passed
  Duration retry_after{};
};
constexpr std::string_view kLiveChecks[] = {"serializable_read"};
constexpr std::string_view kReadyChecks[] = {"data_corruption",   "data_files",  "disk_space",       "disk_writes",
                                             "linearizable_read", "non_learner", "serializable_read"};

// Extracts the check's name from a path such as "/readyz/non_learner". Returns an empty name for the bare prefix `all`,
// and nullopt for an unknown path.
std::optional<std::string_view> check_name_in_path(std::string_view path, std::string_view all,
                                                   std::span<const std::string_view> checks) {
  if (!path.starts_with(all)) return std::nullopt;
  path.remove_prefix(all.size());
  if (path.empty()) return path;
  const auto found = std::ranges::find(checks, path.substr(1));
  return path.front() == '/' && found != checks.end() ? std::optional(*found) : std::nullopt;
}

// Builds the response for the check called `only`, or for all checks if that is empty.
net::HttpResponse response_for_checks(const std::vector<Check>& checks, std::string_view only, std::string_view query) {
  std::string lines;
  bool good = true;
  Duration retry_after{};
  for (const Check& check : checks) {
    if (only.empty() ? query_has(query, "exclude", check.name) : check.name != only) continue;
    good = good && check.failure.empty();
    retry_after = std::max(retry_after, check.retry_after);
    lines += check.failure.empty() ? fmt::format("[+]{} ok\n", check.name)
                                   : fmt::format("[-]{} failed: {}\n", check.name, check.failure);
  }
  const std::string_view word = good ? "ok\n" : "";
  return {.status = good ? 200 : 503,
          .body = good && !query_has(query, "verbose", "") ? std::string(word) : lines + std::string(word),
          .retry_after = retry_after};
}

}  // namespace

// Tests the server's health with one linearizable read.
class Http::Probe final : public Waiter {
 public:
  Probe(Http& http, uint64_t id, ProbeDone done) : http_(http), id_(id), done_(std::move(done)) {}
  ~Probe() override { http_.context_.requests().forget(request_id_); }

  void begin() {
    request_id_ = http_.context_.requests().register_waiter(*this);
    http_.context_.requests().read(request_id_);
  }
  void on_ready(node::RequestId) override { finish("", {}); }
  void on_refused(node::RequestId, keyspace::ErrorId error) override {
    finish(error_text(error), error == keyspace::ErrorId::kTooManyRequests ? net::kRetryAfter : Duration::zero());
  }

 private:
  void finish(std::string_view failure, Duration retry_after) {
    request_id_ = 0;
    const auto self = http_.probes_.extract(id_);
    done_(failure, retry_after);
  }
  Http& http_;
  uint64_t id_;
  ProbeDone done_;
  node::RequestId request_id_ = 0;
};

Http::Http(Context& context, const SessionsHost& sessions, const Timeline& timeline)
    : context_(context), sessions_(sessions), timeline_(timeline) {}

Http::~Http() = default;

void Http::probe_health(ProbeDone done) {
  if (!context_.role().has_leader()) {
    done(kNoLeaderReason, {});
    return;
  }
  if (const std::string_view failure = health_failure(context_); !failure.empty()) {
    done(failure, {});
    return;
  }
  if (probes_.size() >= kHealthProbesMax) {
    done(error_text(keyspace::ErrorId::kTooManyRequests), net::kRetryAfter);
    return;
  }
  const uint64_t id = ++last_id_;
  probes_.emplace(id, std::make_unique<Probe>(*this, id, std::move(done))).first->second->begin();
}

void Http::serve(const net::HttpRequest& request, std::function<void(net::HttpResponse)> answer) {
  const std::string_view target = request.target;
  const std::string_view path = target.substr(0, target.find('?'));
  const std::string_view query = path.size() < target.size() ? target.substr(path.size() + 1) : std::string_view();
  const std::optional<std::string_view> live_check = check_name_in_path(path, "/livez", kLiveChecks);
  const std::optional<std::string_view> ready_check = check_name_in_path(path, "/readyz", kReadyChecks);
  const bool known = live_check || ready_check || path == "/health" || path == "/version" || path == "/metrics";
  if (!known && method_of(path)) {
    answer({.status = 415, .body = "a method of gRPC: the request's content-type must be application/grpc\n"});
  } else if (!known) {
    answer({.status = 404, .body = "not found\n"});
  } else if (request.method != "GET" && request.method != "HEAD") {
    answer({.status = 405, .body = "only GET\n", .allow = "GET, HEAD"});
  } else if (live_check) {
    // Liveness does not depend on other servers.
    answer(response_for_checks({{.name = "serializable_read"}}, *live_check, query));
  } else if (path == "/version") {
    answer({.content_type = std::string(kProbeContentType),
            .body = fmt::format(R"({{"etcdserver":"{0}","etcdcluster":"{1}","storage":"{1}"}})",
                                context_.options().version, context_.options().cluster_version())});
  } else if (path == "/metrics") {
    answer({.content_type = std::string(kMetricsContentType),
            .body = metrics_text(context_, sessions_) + census_.metrics_text(sessions_.coordinator().elections()) +
                    timeline_.metrics_text()});
  } else if (path == "/health") {
    auto notify = [this, answer = std::move(answer)](std::string_view reason, Duration retry_after) {
      ++(reason.empty() ? context_.metrics().health_successes : context_.metrics().health_failures);
      answer(health_response(reason, retry_after));
    };
    // Check in the same order as etcd: alarms, then the leader, then a read.
    const std::string alarm = first_alarm_not_excluded(context_.alarms(), query);
    if (!alarm.empty() || query_has(query, "serializable", "true")) {
      notify(alarm, {});
    } else if (!context_.role().has_leader()) {
      notify(kNoLeaderReason, {});
    } else {
      probe_health([notify = std::move(notify)](std::string_view reason, Duration retry_after) {
        notify(reason.empty() ? "" : fmt::format("RANGE ERROR:{}", reason), retry_after);
      });
    }
  } else {
    auto notify = [this, answer = std::move(answer), query = std::string(query), check = *ready_check](
                      std::string_view reason, Duration retry_after) {
      const bool learner =
          !context_.replica().raft().status().voter && !context_.replica().is_serving_replica(context_.options().self);
      const bool corrupt = context_.alarms().is_active(AlarmKind::kCorrupt);
      const node::StorageState storage = context_.replica().storage_state(context_.now());
      const bool has_lost_files = storage == node::StorageState::kFilesLost;
      // If all disks fill up or pause together, a balancer that dropped every server would end leases that they can
      // still renew.
      const bool is_full = storage == node::StorageState::kLogFull && context_.is_stalled();
      const bool is_hanging = storage == node::StorageState::kHanging && context_.is_stalled();
      answer(response_for_checks({{.name = "data_corruption", .failure = corrupt ? "alarm activated: CORRUPT" : ""},
                                  {.name = "data_files", .failure = has_lost_files ? kFilesLostReason : ""},
                                  {.name = "disk_space", .failure = is_full ? "the disk is full" : ""},
                                  {.name = "disk_writes", .failure = is_hanging ? "the disk hangs" : ""},
                                  {.name = "linearizable_read", .failure = reason, .retry_after = retry_after},
                                  {.name = "non_learner", .failure = learner ? "this server is a learner" : ""},
                                  {.name = "serializable_read"}},
                                 check, query));
    };
    const bool reads =
        ready_check->empty() ? !query_has(query, "exclude", "linearizable_read") : *ready_check == "linearizable_read";
    if (!reads) {
      notify("", {});
    } else {
      probe_health(std::move(notify));
    }
  }
}

}  // namespace conclave::api
