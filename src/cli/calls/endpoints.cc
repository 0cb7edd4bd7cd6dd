#include "cli/calls/endpoints.h"

#include <algorithm>
#include <future>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "base/reasons.h"
#include "cli/calls/with_client.h"
#include "conclave/reasons.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

// The timeout for each server when view() has several to try. It exceeds the time that a server waits for its leader's
// view.
constexpr Duration kClusterViewTimeout = 1500ms;
// The timeout for fetching the cluster's status to explain an error.
constexpr Duration kDiagnosisTimeout = 1s;
constexpr Duration kElectionPause = 200ms;
constexpr size_t kConcurrentCallsMax = 256;

Failure unknown_outcome_failure(const std::string& why) {
  return {kOutcomeUnknown, fmt::format("the outcome is unknown: {}", why),
          "The request may have been applied, or may still be, even after a read that does not show it. "
          "Retry it only if it may safely take effect twice, or is conditional, like `conclave kv txn --if-modified`."};
}

}  // namespace

std::string describe_critical_finding(const std::optional<v1::StatusResponse>& view) {
  if (!view || view->has_quorum()) return "";
  for (const v1::Finding& finding : view->findings()) {
    if (finding.severity() != "critical") continue;
    // Name the reporting server, because a partitioned server may have a different view than the others.
    return fmt::format("{}{}. {}", view->seen_by().empty() ? "" : "as " + view->seen_by() + " sees it, ",
                       finding.text(), finding.what_to_do());
  }
  return "";
}

Failure access_failure(std::string_view reason, std::string message) {
  if (reason == client::reason::kNamespaceClosed) {
    return {kPermission, std::move(message), "Ask the cluster's operator. If it has moved, change the endpoints."};
  }
  return {kPermission, std::move(message),
          reason == client::reason::kUnauthenticated
              ? "Access control is enabled: give --user NAME (or CONCLAVE_USER) and that user's password, or a "
                "certificate that names a user."
              : "`conclave auth why USER ACTION KEY` shows what a user's roles allow. The server logs its refusals "
                "with the user and the key, as event=audit."};
}

Endpoints::Endpoints(std::vector<Endpoint> endpoints, Duration timeout)
    : timeout_(timeout), io_(client::Io::start(std::move(endpoints), Duration::zero())) {
  if (size() == 0 || !at(0).credentials) return;
  // Send the password with each call. A login needs a quorum, and operators need these commands most when there is
  // none.
  run_on_loop([&] { calls().send_password(); });
}

Endpoints::~Endpoints() {
  if (io_) io_->close();
}

void Endpoints::follow_cluster() {
  // load_endpoints() has refused a value that cannot be read.
  if (net::default_learn_addresses().value_or(false)) run_on_loop([&] { calls().follow_cluster(); });
}

void Endpoints::run_on_loop(std::move_only_function<void()> work) {
  (void)io_->post_and_wait<bool>([&work](client::Io&, client::Promise<bool> done) {
    work();
    done.set_value(true);
  });
}

Outcome<> Endpoints::choose_cluster(Duration timeout) {
  const auto status =
      io_->post_and_wait<net::GrpcStatus>([=](client::Io& io, client::Promise<net::GrpcStatus> promise) {
        client::ClusterChoice& choice = io.calls().cluster_choice();
        if (choice.is_made()) return promise.set_value(net::GrpcStatus());
        choice.make(io.loop().now() + timeout,
                    [promise = std::move(promise)](const net::GrpcStatus& made) mutable { promise.set_value(made); });
      });
  if (!client::do_clusters_differ(*status)) return {};
  return std::unexpected(failure_from_status({.status = *status}));
}

Answer Endpoints::call_at(size_t endpoint, std::string_view path, std::string_view request, Duration timeout) {
  bool is_repeated = false;
  const auto attempt = [&](client::Io& io, client::Promise<Answer> promise) {
    if (!io.calls().may_send()) {
      is_repeated = false;
      promise.set_value(Answer{.status = io.calls().password_wait_status(), .message = {}, .endpoint = endpoint});
      return;
    }
    io.calls().channel(endpoint).call(
        path, request, timeout,
        [&io, &is_repeated, endpoint, used = io.calls().password(), promise = std::move(promise)](
            const net::GrpcStatus& status, ByteView response) mutable {
          io.calls().cluster_choice().on_call_failed(status);
          is_repeated = io.calls().tries_other_password(status, used);
          if (status.ok()) io.calls().on_password_accepted(used);
          const bool waits = is_repeated && io.calls().has_password_file();
          promise.set_value(Answer{.status = waits ? io.calls().password_wait_status() : status,
                                   .message = std::string(response),
                                   .endpoint = endpoint});
        });
  };
  // The results always have a value, because the client outlives its calls.
  Answer answer = *io_->post_and_wait<Answer>(attempt);
  if (is_repeated) answer = *io_->post_and_wait<Answer>(attempt);
  return answer;
}

Answer Endpoints::get_at(size_t endpoint, std::string_view path) {
  return *io_->post_and_wait<Answer>([&](client::Io& io, client::Promise<Answer> promise) {
    io.calls().channel(endpoint).get(
        path, timeout_, [endpoint, promise = std::move(promise)](const net::GrpcStatus& status, ByteView page) mutable {
          promise.set_value(Answer{.status = status, .message = std::string(page), .endpoint = endpoint});
        });
  });
}

std::shared_ptr<client::ClusterPin> Endpoints::keep_to_one_history() {
  auto history = std::make_shared<client::ClusterPin>();
  history_ = history;
  return history;
}

Answer Endpoints::call(std::string_view path, std::string_view request, RetryPolicy retry_policy, Duration timeout) {
  const auto history = retry_policy == RetryPolicy::kIdempotent ? history_.lock() : nullptr;
  auto answer = io_->post_and_wait<Answer>([=](client::Io& io, client::Promise<Answer> promise) {
    io.calls().call_fail_fast(
        path, std::string(request), retry_policy, timeout,
        [promise = std::move(promise)](Answer got) mutable { promise.set_value(std::move(got)); }, history);
  });
  return std::move(*answer);
}

std::vector<Answer> Endpoints::call_at_each(std::string_view path) {
  std::vector<std::future<Answer>> calls;
  calls.reserve(size());
  for (size_t i = 0; i < size(); ++i) {
    calls.push_back(std::async(std::launch::async, [this, i, path] { return call_at(i, path, {}, timeout_); }));
  }
  std::vector<Answer> answers;
  answers.reserve(size());
  for (std::future<Answer>& each : calls) answers.push_back(each.get());
  return answers;
}

std::vector<Answer> Endpoints::call_many(std::string_view path, const std::vector<std::string>& requests,
                                         Duration timeout) {
  std::vector<Answer> answers(requests.size());
  for (size_t first = 0; first < requests.size(); first += kConcurrentCallsMax) {
    const size_t end = std::min(requests.size(), first + kConcurrentCallsMax);
    size_t unanswered = end - first;
    // The event-loop thread co-owns the promise, because it may still be inside set_value() when this thread stops
    // waiting.
    const auto done = std::make_shared<std::promise<void>>();
    const std::future<void> all_answered = done->get_future();
    run_on_loop([&] {
      for (size_t i = first; i < end; ++i) {
        calls().call_fail_fast(path, requests[i], RetryPolicy::kIdempotent, timeout,
                               [&answers, &unanswered, done, i](Answer answer) {
                                 answers[i] = std::move(answer);
                                 if (--unanswered == 0) done->set_value();
                               });
      }
    });
    all_answered.wait();
  }
  return answers;
}

std::optional<v1::StatusResponse> Endpoints::view(Duration timeout) {
  const Instant end = clock_.now() + timeout;
  view_access_failure_.reset();
  if (const Outcome<> chosen = choose_cluster(timeout / 2); !chosen) {
    view_access_failure_ = chosen.error();
    return std::nullopt;
  }
  size_t endpoint = 0;
  size_t round_size = size();
  run_on_loop([&] { endpoint = calls().preferred_endpoint(); });
  std::optional<v1::StatusResponse> best;
  std::optional<v1::StatusResponse> before;  // the result of the previous round
  // Retry while an election may be in progress, but not if a majority is down.
  while (true) {
    for (size_t i = 0; i < round_size; ++i) {
      const Duration left = std::min<Duration>(end - clock_.now(), size() == 1 ? timeout : kClusterViewTimeout);
      if (left <= Duration::zero()) return best ? best : before;
      const Answer answer = call_at(endpoint, rpc::cluster::kStatus.path, {}, left);
      if (client::is_access_refusal(answer.status)) {
        view_access_failure_ = failure_from_status(answer);
        return best;
      }
      v1::StatusResponse view;
      const bool is_answered = answer.status.ok() && view.ParseFromString(answer.message);
      run_on_loop([&] {
        if (is_answered && view.is_leaders_view()) return calls().on_success(endpoint);
        calls().servers().on_failure(endpoint);
        endpoint = calls().servers().after(endpoint);
        round_size = calls().servers().round_size();
      });
      if (!is_answered) continue;
      if (view.is_leaders_view()) return view;
      // A server with data knows more than one that waits for it.
      if (!best || best->findings().empty() || view.voters() > best->voters()) best = std::move(view);
    }
    const bool is_electing = best && std::ranges::any_of(best->findings(), [](const v1::Finding& finding) {
                               return finding.name() == "no_leader";
                             });
    if (!is_electing) return best;
    before = std::exchange(best, std::nullopt);
    std::this_thread::sleep_for(kElectionPause);
  }
}

Failure Endpoints::failure_of(const Answer& answer) {
  const bool is_silence =
      answer.status.code == net::grpc_code::kUnavailable || answer.status.code == net::grpc_code::kDeadlineExceeded;
  const std::optional<v1::StatusResponse> cluster = is_silence ? view(kDiagnosisTimeout) : std::nullopt;
  const std::string cause = describe_critical_finding(cluster);
  if (cause.empty()) {
    Failure failure = failure_from_status(answer);
    const bool is_refused = reason::reported_as(answer.status.reason) == reason::kNoQuorum;
    if (is_refused && !answer.may_have_applied && cluster && cluster->has_quorum())
      failure.hint = "Nothing was changed. The cluster has a quorum, so ask another server. See `conclave status`.";
    return failure;
  }
  Failure failure = answer.may_have_applied ? unknown_outcome_failure(cause) : Failure{kUnavailable, cause, ""};
  failure.reason = answer.status.reason;
  return failure;
}

Failure Endpoints::failure_from_status(const Answer& answer) const {
  Failure failure = explain_status(answer);
  failure.reason = answer.status.reason;
  return failure;
}

Failure Endpoints::explain_status(const Answer& answer) const {
  const std::string& reason = answer.status.reason;
  const std::string text = fmt::format("{}: {}", at(answer.endpoint).text(), answer.status.message);
  if (answer.may_have_applied) return unknown_outcome_failure(text);
  if (client::do_clusters_differ(answer.status)) {
    return {kUnavailable, client::clusters_differ_error(answer.status).message, ""};
  }
  if (client::is_unknown_call(answer.status)) {
    return {kNegativeResult, client::unknown_call_error(at(answer.endpoint).text()).message,
            "It runs an older version of Conclave, or etcd. `conclave status` shows the versions."};
  }
  if (reason == reason::kPlaceUnknown) return {kUnavailable, text, "Run the command again."};
  if (reason == reason::kWrongCluster) {
    return {kUnavailable, text, "Check CONCLAVE_CLUSTER_ID and the endpoints. A restored cluster has a new id."};
  }
  const std::shared_ptr<const net::Credentials> credentials = at(answer.endpoint).credentials;
  if (credentials && client::is_unauthenticated(answer.status) && reason != reason::kRulesChanged) {
    return {kPermission,
            fmt::format("{}: authentication failed: there is no user '{}' with this password",
                        at(answer.endpoint).text(), credentials->user),
            fmt::format("Check --user and the password, which comes from {}.",
                        credentials->password_file.empty() ? "--password-file, CONCLAVE_PASSWORD or the terminal"
                                                           : escape_controls(credentials->password_file))};
  }
  if (credentials && answer.status.code == net::grpc_code::kDeadlineExceeded && !answer.was_arriving) {
    return {kUnavailable, fmt::format("{} ({})", text, client::kLoginDelayHint),
            "Nothing was changed. If a password was mistyped just now, or your namespace has a low read rate, wait or "
            "raise --timeout."};
  }
  if (reason::is_namespace_limit(reason)) {
    return {kUnavailable, text,
            "`conclave namespaces` shows the namespaces, and `conclave namespace get NAME` their limits."};
  }
  if (reason == reason::kDatabaseFull)
    return {kUnavailable, text, "Nothing was done. Delete keys, or raise the quota with `conclave setting quota`."};
  if (net::is_about_full_disk(answer.status)) {
    return {kUnavailable,
            fmt::format("{}: a disk is full, and no majority of the servers is up and has space; nothing was done",
                        at(answer.endpoint).text()),
            "`conclave status` says which servers are full or down."};
  }
  if (client::is_access_refusal(answer.status)) return access_failure(client::reason_of(answer.status), text);
  if (reason == reason::kNoPool || reason == reason::kNoQueue)
    return client_failure({.kind = client::ErrorKind::kRejected, .reason = reason, .message = text});
  if (reason == reason::kTlsNotSpoken) {
    return {kUnavailable, text, "That port speaks plain HTTP: leave out https://, --cacert and --cert."};
  }
  if (reason == reason::kTlsRequired) {
    return {kUnavailable, text, "Add https:// to the endpoint; --cacert names the CA to trust."};
  }
  if (reason == reason::kOpsPort) return {kUnavailable, text, "Use the port of the server's --client-listen."};
  if (reason == reason::kTlsNameMismatch) {
    return {kUnavailable, text,
            "The server's certificate does not list this name or address. Use one that it lists, or issue another "
            "with `conclave cert issue NAME --host LIST`."};
  }
  if (reason == reason::kTlsFailed) {
    return {kUnavailable, text,
            "The server is reachable. --cacert names the CA to trust, and --cert and --key identify the client."};
  }
  if (reason == reason::kNotCapable) {
    return {answer.status.code == net::grpc_code::kUnavailable ? kUnavailable : kNegativeResult, text,
            "The cluster's feature level is too low. Upgrade all servers and, if the level is held, run `conclave "
            "setting feature-level raise`."};
  }
  if (reason == reason::kUnhealthy) {
    return {kNegativeResult, text,
            "Too few working voters would remain, so the members are unchanged. `conclave status` shows what to repair "
            "first."};
  }
  switch (answer.status.code) {
    case net::grpc_code::kInvalidArgument:
      return {kUsage, text, ""};
    case net::grpc_code::kNotFound:
    case net::grpc_code::kAlreadyExists:
    case net::grpc_code::kFailedPrecondition:
    case net::grpc_code::kAborted:
    case net::grpc_code::kOutOfRange:
      return {kNegativeResult, text, ""};
    case net::grpc_code::kPermissionDenied:
    case net::grpc_code::kUnauthenticated:
      return {kPermission, text, ""};
    case net::grpc_code::kResourceExhausted:
      if (client::reason_of(answer.status) == client::reason::kInvalidRequest) return {kUsage, text, ""};
      return {kUnavailable, text, "The server is at one of its limits; nothing was done."};
    case net::grpc_code::kUnimplemented:
      return {kUnavailable, text, "This server does not support the call."};
    case net::grpc_code::kCancelled:
    case net::grpc_code::kDeadlineExceeded:
    case net::grpc_code::kUnavailable:
      if (reason == reason::kPeersMissing) return {kUnavailable, text, ""};
      if (reason::reported_as(reason) == reason::kNoQuorum) {
        return {kUnavailable, text, "The server has no quorum; nothing was changed. See `conclave status`."};
      }
      return {kUnavailable, text,
              size() == 1 ? "Is a server running there? --endpoints or CONCLAVE_ENDPOINTS name the servers to ask."
                          : "No server could handle the request; nothing was changed."};
    default:
      // As in etcd, a password that is too long has no code of its own.
      if (reason == reason::kInvalidRequest) return {kUsage, text, ""};
      return {kInternal, fmt::format("{} (gRPC code {})", text, answer.status.code), ""};
  }
}

Failure Endpoints::unparsable_response_failure(size_t endpoint) const {
  return {kInternal, fmt::format("{}: the answer could not be read", at(endpoint).text()), ""};
}

Outcome<Endpoints> open_endpoints(const ConnectionFlags& common) {
  ASSIGN_OR_RETURN(auto endpoints, outcome_of(load_endpoints(common), usage_failure));
  return Endpoints(std::move(endpoints), common.timeout);
}

}  // namespace conclave::cli
