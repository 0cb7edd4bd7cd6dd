#include "cli/operate/may_stop.h"

#include <algorithm>
#include <charconv>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/reasons.h"
#include "cli/calls/endpoints.h"
#include "cli/framework/event_waiter.h"
#include "cli/framework/exit_code.h"
#include "cli/output/json.h"
#include "conclave/v1/cluster.pb.h"
#include "server/monitoring/reported_status.h"
#include "text/durations.h"

namespace conclave::cli {
namespace {

// A signal is noticed between two calls, so they are short.
constexpr Duration kPermitCallWait = std::chrono::seconds(3);
constexpr Duration kPermitCallPause = std::chrono::milliseconds(250);
constexpr Duration kWaitWithoutLimit = Duration::max();

struct MayStopArguments {
  // This exceeds the time that a server waits for a leader and for a previous change.
  ConnectionFlags common{.timeout = std::chrono::seconds(15)};
  std::string member;
  Duration wait = kWaitWithoutLimit;
  Duration duration = std::chrono::minutes(30);
  bool cancels = false;
  bool json = false;
};

// Says why the member may not stop yet, for when the leader has named no obstacle.
std::string describe_obstacles(const v1::StatusResponse& view, const std::string& name) {
  if (!view.has_quorum()) return "the cluster has no quorum";
  std::vector<std::string> causes;
  for (const v1::ServerStatus& server : view.servers()) {
    if (server.name() == name) {
      if (server.has_permit() && server.role() == "leader") return "it still leads";
      if (server.role() == "learner" && !server.is_replica()) return "it is about to become a voter";
    } else if (server.role() == "learner") {
      continue;
    } else if (server.has_permit()) {
      causes.push_back(
          fmt::format("{} has {} permit", server.name(), server.permit().is_overdue() ? "an overdue" : "a"));
    } else if (server.is_down()) {
      causes.push_back(server.name() + " is down");
    } else if (!server::is_reliable(server)) {
      causes.push_back(describe_storage_problem(server::storage_state_of(server.condition()), server.name()));
    }
  }
  return causes.empty() ? "the other voters have not all caught up" : fmt::format("{}", fmt::join(causes, ", "));
}

// Open links outlive a bad certificate. The leader checks only the member's own files.
std::optional<std::string> describe_tls_obstacle(const v1::StatusResponse& view, const std::string& name, int64_t now) {
  for (const v1::ServerStatus& server : view.servers()) {
    const bool is_asker = server.name() == name;
    if (server.is_down() || (!is_asker && server.role() == "learner")) continue;
    if (is_asker && !server.condition().certificate_problems().empty())
      return "its TLS files need repair, or it could not come back";
    for (const v1::Certificate& certificate : server.condition().certificates()) {
      if (certificate.ends() <= now)
        return fmt::format("the certificate in {} on {} has expired", certificate.file(), server.name());
    }
  }
  return std::nullopt;
}

// The leader counts the voters that it hears. Without it, they must hear each other.
std::optional<std::string> describe_broken_link(const v1::StatusResponse& view, const std::string& name) {
  const auto stays = [&name](const v1::ServerStatus& server) {
    return server.name() != name && server.role() != "learner" && !server.is_down();
  };
  for (const v1::ServerStatus& server : view.servers()) {
    if (!stays(server)) continue;
    for (const v1::UnheardMember& unheard : server.condition().unheard()) {
      const auto other = std::ranges::find(view.servers(), unheard.id(), &v1::ServerStatus::id);
      if (other != view.servers().end() && stays(*other))
        return fmt::format("{} does not hear {}", server.name(), other->name());
    }
  }
  return std::nullopt;
}

class MayStopCommand {
 public:
  MayStopCommand(const MayStopArguments& arguments, const EventWaiter& waiter, Endpoints& endpoints)
      : arguments_(arguments), waiter_(waiter), endpoints_(endpoints) {}

  Outcome<> run() {
    RETURN_IF_ERROR(find_member());
    const Outcome<> done = arguments_.cancels ? cancel() : wait_for_permit();
    if (!done) {
      // A permit that nobody uses would hold up all other servers.
      if (may_have_new_permit_ && !cancel())
        print_progress(fmt::format("{} may have a permit now; run this command with --cancel", name_));
      return std::unexpected(done.error());
    }
    if (!arguments_.cancels && uses_tls_) warn_if_silent();
    if (arguments_.json) {
      print_json(Json::object({{"id", json_hex(id_)}, {"name", name_}, {"may_stop", !arguments_.cancels}}));
    } else {
      fmt::print("{} {}\n", name_, arguments_.cancels ? "has no permit to stop" : "may stop");
    }
    return {};
  }

 private:
  Outcome<v1::StatusResponse> status() {
    const Duration timeout = std::min(arguments_.common.timeout, std::max(deadline_ - now(), kPermitCallWait));
    return endpoints_.ask(rpc::cluster::kStatus, v1::StatusRequest(), RetryPolicy::kIdempotent, timeout);
  }

  // It needs no quorum, so that the command can begin to wait during an election.
  Outcome<> find_member() {
    auto view = status();
    // Only an explicit --wait waits for a server to start, because the endpoints may simply be wrong.
    while (!view && view.error().code == kUnavailable && deadline_ != kNever && now() < deadline_) {
      RETURN_IF_ERROR(pause(kPermitCallPause));
      view = status();
    }
    if (!view) return std::unexpected(view.error());
    auto found = std::ranges::find(view->servers(), arguments_.member, &v1::ServerStatus::name);
    if (found == view->servers().end())
      found = std::ranges::find(view->servers(), arguments_.member, &v1::ServerStatus::id);
    if (found == view->servers().end()) {
      return failed(kNegativeResult, fmt::format("member '{}' not found", arguments_.member),
                    "`conclave member ls` lists the members.");
    }
    name_ = found->name();
    uses_tls_ = std::ranges::any_of(
        view->servers(), [](const v1::ServerStatus& server) { return !server.condition().certificates().empty(); });
    had_permit_ = found->has_permit();
    std::from_chars(found->id().data(), found->id().data() + found->id().size(), id_, 16);
    return {};
  }

  void warn_if_silent() {
    const auto view = endpoints_.view(kPermitCallWait);
    if (!view) return;
    const auto found = std::ranges::find(view->servers(), name_, &v1::ServerStatus::name);
    if (found != view->servers().end() && (found->is_down() || found->heard_ms() >= view->election_timeout_ms()))
      print_progress(fmt::format("warning: {} is down or silent, so its TLS files may not have been checked", name_));
  }

  Outcome<> cancel() {
    v1::CancelPermitRequest request;
    request.set_id(id_);
    RETURN_IF_ERROR(
        endpoints_.ask(rpc::cluster::kCancelPermit, request, RetryPolicy::kIdempotentWrite, arguments_.common.timeout));
    return {};
  }

  Outcome<v1::PermitStopResponse> ask(Duration wait) {
    v1::PermitStopRequest request;
    request.set_id(id_);
    request.set_duration_ms(to_milliseconds(arguments_.duration));
    request.set_wait_ms(static_cast<uint32_t>(to_milliseconds(wait)));
    auto answer = endpoints_.ask(rpc::cluster::kPermitStop, request, RetryPolicy::kIdempotentWrite,
                                 arguments_.common.timeout + wait);
    // An earlier run may rely on a permit that was there before.
    may_have_new_permit_ |= !had_permit_ && (answer ? answer->has_permit() : answer.error().code == kOutcomeUnknown);
    return answer;
  }

  // Returns why the member may not stop yet, or nullopt if it may.
  Outcome<std::optional<std::string>> try_for_permit(Duration wait) {
    auto view = status();
    if (!view) return std::unexpected(view.error());
    // A request would only wait for a leader, and past the end of --wait.
    if (!view->has_quorum()) return describe_obstacles(*view, name_);
    if (auto obstacle = describe_tls_obstacle(*view, name_, endpoints_.clock().wall_milliseconds() / 1000))
      return obstacle;
    if (auto obstacle = describe_broken_link(*view, name_)) return obstacle;
    auto answer = ask(wait);
    // Even --wait 0 leaves time to move the leadership.
    if (answer && answer->has_permit() && !answer->may_stop()) answer = ask(kPermitCallWait);
    if (!answer) return std::unexpected(answer.error());
    if (answer->may_stop()) return std::nullopt;
    if (!answer->obstacles().empty()) return answer->obstacles();
    view = status();
    if (!view) return std::unexpected(view.error());
    return describe_obstacles(*view, name_);
  }

  Outcome<> wait_for_permit() {
    std::string told;
    while (true) {
      const auto obstacle = try_for_permit(std::clamp(deadline_ - now(), Duration::zero(), kPermitCallWait));
      if (!obstacle && obstacle.error().code != kUnavailable && obstacle.error().code != kOutcomeUnknown)
        return std::unexpected(obstacle.error());
      const bool is_granted = obstacle && !obstacle->has_value();
      RETURN_IF_ERROR(pause(is_granted ? Duration::zero() : kPermitCallPause));
      if (is_granted) return {};
      const std::string cause = obstacle ? obstacle->value_or("") : obstacle.error().message;
      if (now() >= deadline_) {
        return failed(obstacle ? kNotAcquired : kUnavailable, fmt::format("{} may not stop now: {}", name_, cause),
                      "`conclave status` shows the servers and their permits.");
      }
      if (std::exchange(told, cause) != cause)
        print_progress(fmt::format("waiting until {} may stop: {}", name_, cause));
    }
  }

  Outcome<> pause(Duration time) {
    const int signal = waiter_.wait(now() + time).signal;
    if (is_termination_signal(signal)) return failed(static_cast<ExitCode>(128 + signal), "interrupted");
    return {};
  }

  Instant now() { return endpoints_.clock().now(); }

  const MayStopArguments& arguments_;
  const EventWaiter& waiter_;
  Endpoints& endpoints_;
  const Instant deadline_ = arguments_.wait == kWaitWithoutLimit ? kNever : now() + arguments_.wait;
  std::string name_;
  uint64_t id_ = 0;
  bool uses_tls_ = false;
  bool had_permit_ = false;
  bool may_have_new_permit_ = false;
};

}  // namespace

void add_may_stop(const Command& member) {
  const auto arguments = std::make_shared<MayStopArguments>();
  const Command verb = member.add_subcommand(
      "may-stop", "wait until the cluster can do without a server, and give it the permit to stop");
  add_connection_flags(verb, arguments->common);
  add_output_flag(verb, arguments->json);
  verb.add_required("MEMBER", arguments->member, "the member's name or id");
  add_time_limit_flag(verb, "--wait", arguments->wait, kWaitWithoutLimit, "give up after this time, with exit code 75");
  add_duration_flag(verb, "--for", arguments->duration,
                    "how long the stop should take at most; no spare replaces it before");
  verb.add_switch("--cancel", arguments->cancels, "end the permit of a server that will not be stopped after all");
  verb.forbid_together("--cancel", "--wait");
  verb.forbid_together("--cancel", "--for");
  verb.on_run([arguments]() -> Outcome<> {
    if (arguments->duration <= Duration::zero()) return failed(kUsage, "--for must be longer than 0");
    const EventWaiter waiter;
    ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments->common));
    endpoints.follow_cluster();
    return MayStopCommand(*arguments, waiter, endpoints).run();
  });
}

}  // namespace conclave::cli
