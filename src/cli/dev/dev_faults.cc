#include "cli/dev/dev_faults.h"

#include <algorithm>
#include <memory>
#include <sstream>
#include <thread>

#include <fmt/format.h>

#include "cli/calls/endpoints.h"
#include "cli/dev/dev_control.h"
#include "cli/framework/durations.h"
#include "cli/framework/outcome.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

struct Arguments {
  // The default timeout is long enough for a leader election or a server restart on a busy machine.
  ConnectionFlags common{.timeout = 30s};
  std::string server;
  std::optional<std::string> server_to_resume;
};

struct Server {
  std::string name;
  std::string address;
  std::string state;
  bool was_stopped_as_leader = false;
  [[nodiscard]] bool is_running() const { return state == "running"; }
};

// Talks to a running `conclave dev` over its control socket, and keeps the server list from the latest answer.
class DevControlClient {
 public:
  explicit DevControlClient(const ConnectionFlags& common) : common_(common) {}

  [[nodiscard]] Outcome<> connect() {
    auto endpoints = load_endpoints(common_);
    if (!endpoints) return std::unexpected(usage_failure(endpoints.error()));
    endpoints_ = std::move(*endpoints);
    for (const Endpoint& endpoint : endpoints_) {
      port_ = endpoint.port;
      if ((endpoint.host == "127.0.0.1" || endpoint.host == "localhost") && send("list")) return {};
    }
    return failed(kUnavailable, fmt::format("no `conclave dev` of yours is running at {}", endpoint_list(common_)),
                  "Start one, or type the line with CONCLAVE_ENDPOINTS that it printed.");
  }

  [[nodiscard]] Outcome<> send(const std::string& request) {
    const std::optional<std::string> answer = send_dev_request(port_, request);
    if (!answer) return failed(kUnavailable, "`conclave dev` does not answer");
    if (answer->starts_with('!')) return failed(kLocalIo, answer->substr(1));
    servers_.clear();
    std::istringstream lines(*answer);
    for (Server each; lines >> each.name >> each.address >> each.state >> each.was_stopped_as_leader;) {
      servers_.push_back(each);
    }
    return {};
  }

  [[nodiscard]] const std::vector<Server>& servers() const { return servers_; }
  [[nodiscard]] bool has_majority() const {
    return static_cast<size_t>(std::ranges::count_if(servers_, &Server::is_running)) > servers_.size() / 2;
  }

  [[nodiscard]] Outcome<Server> find(const std::string& word) const {
    for (const Server& server : servers_) {
      if (server.name == word || server.name == "n" + word) return server;
    }
    return failed(kUsage, fmt::format("there is no server '{}'", word),
                  fmt::format("Name one from n1 to n{}, its number, or leader.", servers_.size()));
  }

  [[nodiscard]] Outcome<Server> find_leader() const {
    if (!has_majority()) {
      return failed(kNegativeResult, "there is no leader, because the cluster has no quorum",
                    "`conclave dev resume` brings them back.");
    }
    for (const auto end = std::chrono::steady_clock::now() + common_.timeout; std::chrono::steady_clock::now() < end;) {
      for (const Server& server : servers_) {
        if (!server.is_running()) continue;
        ASSIGN_OR_RETURN(const auto status, status_of(server));
        if (status.leader() != 0 && status.leader() == status.header().member_id()) return server;
      }
      std::this_thread::sleep_for(20ms);
    }
    return failed(kUnavailable, "no leader was elected within " + describe(common_.timeout));
  }

  // Waits until the server responds. If a majority of the servers is running, it also waits until the server knows the
  // leader.
  [[nodiscard]] Outcome<> wait_until_ready(const Server& server) {
    for (const auto end = std::chrono::steady_clock::now() + common_.timeout; std::chrono::steady_clock::now() < end;) {
      const auto status = status_of(server);
      // status_of() fails if access control refuses the call, which also shows that the server is up.
      if (!status || (status->has_header() && (status->leader() != 0 || !has_majority()))) return {};
      RETURN_IF_ERROR(send("list"));
      ASSIGN_OR_RETURN(const Server latest, find(server.name));
      if (latest.state == "down") {
        return failed(kUnavailable, server.name + " exited while it was starting", "`conclave dev` has printed why.");
      }
      std::this_thread::sleep_for(20ms);
    }
    return failed(kUnavailable, fmt::format("{} did not come back within {}", server.name, describe(common_.timeout)));
  }

  // Prints a hint if none of the user's endpoints is running. Without --endpoints or CONCLAVE_ENDPOINTS, commands
  // contact only the first server, so stopping it would look like an outage.
  void warn_if_no_endpoint_runs() const {
    std::string all;
    for (const Server& server : servers_) {
      all += (all.empty() ? "" : ",") + server.address;
      const auto is_used = [&](const Endpoint& each) {
        return server.address.ends_with(fmt::format(":{}", each.port));
      };
      if (server.is_running() && std::ranges::any_of(endpoints_, is_used)) return;
    }
    print_progress(
        fmt::format("commands in this shell ask only {}. To reach the other servers, type:", endpoint_list(common_)));
    fmt::print(stderr, "  export CONCLAVE_ENDPOINTS={0} ETCDCTL_ENDPOINTS={0}\n", all);
  }

 private:
  // The status is empty if the server does not answer.
  [[nodiscard]] Outcome<etcdserverpb::StatusResponse> status_of(const Server& server) const {
    auto parsed = parse_endpoints(server.address);
    if (!parsed) return std::unexpected(usage_failure(parsed.error()));
    parsed->front().credentials = common_.credentials;
    Endpoints endpoint(std::move(*parsed));
    const Answer answer = endpoint.call_at(0, rpc::etcd::maintenance::kStatus.path, {}, 1s);
    if (client::is_access_refusal(answer.status)) return std::unexpected(endpoint.failure_from_status(answer));
    etcdserverpb::StatusResponse status;
    if (!answer.status.ok() || !status.ParseFromString(answer.message)) status.Clear();
    return status;
  }

  const ConnectionFlags& common_;
  std::vector<Endpoint> endpoints_;
  uint16_t port_ = 0;
  std::vector<Server> servers_;
};

Outcome<> stop_server(const Arguments& arguments, const std::string& verb) {
  DevControlClient control(arguments.common);
  RETURN_IF_ERROR(control.connect());
  const bool is_leader = arguments.server == "leader";
  ASSIGN_OR_RETURN(const Server server, is_leader ? control.find_leader() : control.find(arguments.server));
  if (server.state == "down" || (verb == "pause" && !server.is_running())) {
    return failed(kNegativeResult, fmt::format("{} is already {}", server.name, server.state),
                  fmt::format("`conclave dev resume {}` brings it back.", server.name));
  }
  RETURN_IF_ERROR(control.send(fmt::format("{} {} {}", verb, server.name, is_leader ? "leader" : "")));
  fmt::print("{} {}{}\n", verb == "kill" ? "killed" : "paused", server.name, is_leader ? ", the leader" : "");
  std::fflush(stdout);
  if (control.has_majority()) {
    control.warn_if_no_endpoint_runs();
  } else {
    print_progress("the cluster has no quorum, and is unavailable until `conclave dev resume`");
  }
  return {};
}

Outcome<> resume_servers(const Arguments& arguments) {
  DevControlClient control(arguments.common);
  RETURN_IF_ERROR(control.connect());
  const std::optional<std::string>& word = arguments.server_to_resume;
  std::vector<Server> chosen = control.servers();
  std::string if_none = "all servers are running";
  if (word == "leader") {
    std::erase_if(chosen, [](const Server& server) { return !server.was_stopped_as_leader; });
    if_none = "no server was stopped as the leader";
  } else if (word) {
    ASSIGN_OR_RETURN(const Server server, control.find(*word));
    chosen = {server};
    if_none = server.name + " is already running";
  }
  std::erase_if(chosen, [](const Server& server) { return server.is_running(); });
  if (chosen.empty()) print_progress(if_none);
  for (const Server& server : chosen) RETURN_IF_ERROR(control.send("resume " + server.name));
  for (const Server& server : chosen) {
    RETURN_IF_ERROR(control.wait_until_ready(server));
    fmt::print("{} {}\n", server.state == "down" ? "restarted" : "resumed", server.name);
  }
  return {};
}

}  // namespace

void add_dev_faults(const Command& dev) {
  const auto arguments = std::make_shared<Arguments>();
  const auto add_stop = [&](const std::string& verb, const std::string& text) {
    const Command command = dev.add_subcommand(verb, text);
    add_connection_flags(command, arguments->common);
    command.add_required("SERVER", arguments->server, "a name such as n2, a number, or leader");
    command.on_run([arguments, verb] { return stop_server(*arguments, verb); });
  };
  add_stop("kill", "crash a server of the throw-away cluster, with SIGKILL");
  add_stop("pause", "freeze a server of the throw-away cluster, with SIGSTOP");
  const Command resume = dev.add_subcommand("resume", "continue a paused server, or restart a killed one");
  add_connection_flags(resume, arguments->common);
  resume.add_optional("SERVER", arguments->server_to_resume,
                      "a name, a number, or leader for those that were stopped as the leader (default: all)");
  resume.on_run([arguments] { return resume_servers(*arguments); });
}

}  // namespace conclave::cli
