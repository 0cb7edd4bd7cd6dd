// Implements `conclave dev`, which runs a throw-away cluster. Like `conclave lock`, it runs as two processes, a
// guardian and its child (process/guardian.h), so that the servers are killed if either process is.
#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <system_error>
#include <thread>

#include <fmt/format.h>

#include "cli/calls/endpoints.h"
#include "cli/dev/dev_cluster.h"
#include "cli/dev/dev_faults.h"
#include "cli/framework/commands.h"
#include "cli/framework/durations.h"
#include "cli/framework/outcome.h"
#include "cli/process/guardian.h"
#include "cli/process/supervisor.h"
#include "text/plural.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

constexpr int64_t kNodesMax = 7;
constexpr Duration kStartTimeout = 60s;
// The control sockets are polled at this interval.
constexpr Duration kPollInterval = 20ms;

struct Arguments {
  int64_t nodes = 0;
  std::string directory;
  bool free_ports = false;
  bool for_import = false;
  std::vector<std::string> unexpected_arguments;
  std::vector<std::string> command;
};

Instant now() {
  static env::PosixClock clock;
  return clock.now();
}

// Starts a process that removes the directory once this process and its forks are gone, even if they were killed. The
// cleanup process is daemonized (double fork and setsid), so that signals sent to the others do not reach it.
void remove_after_exit(const std::string& directory) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return;
  if (const pid_t child = ::fork(); child != 0) {
    ::close(ends[0]);
    if (child > 0) ::waitpid(child, nullptr, 0);
    return;
  }
  if (::setsid() < 0 || ::fork() != 0) ::_exit(0);
  ::dup2(ends[0], STDIN_FILENO);
  ::closefrom(STDIN_FILENO + 1);
  char ignored = 0;
  (void)!::read(STDIN_FILENO, &ignored, 1);
  // Retry the removal, because a dying server may still create a file.
  std::error_code error;
  for (int attempt = 0; attempt < 100; ++attempt) {
    std::filesystem::remove_all(directory, error);
    if (!error) break;
    std::this_thread::sleep_for(50ms);
  }
  ::_exit(0);
}

Outcome<std::string> make_directory(const std::string& wanted) {
  std::error_code error;
  if (!wanted.empty()) {
    std::filesystem::create_directories(wanted, error);
    if (error) return failed(kLocalIo, fmt::format("{}: {}", wanted, error.message()));
    return wanted;
  }
  std::filesystem::path parent = std::filesystem::temp_directory_path(error);
  if (error) parent = ".";  // A bare container may have no /tmp.
  std::string path = parent / "conclave-dev-XXXXXX";
  if (::mkdtemp(path.data()) == nullptr) {
    return failed(
        kLocalIo,
        fmt::format("cannot create a directory in {}: {}", parent.string(), std::generic_category().message(errno)),
        "Choose another location with --dir or TMPDIR.");
  }
  remove_after_exit(path);
  return path;
}

std::map<pid_t, int> reap_children() {
  std::map<pid_t, int> exit_codes;
  int status = 0;
  for (pid_t pid = 0; (pid = ::waitpid(-1, &status, WNOHANG)) > 0;) {
    exit_codes[pid] = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
  }
  return exit_codes;
}

// Returns whether all servers are ready for every kind of request.
bool is_ready(Endpoints& endpoints) {
  for (size_t i = 0; i < endpoints.size(); ++i) {
    const Answer answer = endpoints.call_at(i, rpc::cluster::kGetSettings.path, {}, 1s);
    if (client::is_access_refusal(answer.status)) continue;  // An earlier run has enabled access control.
    if (!answer.status.ok()) return false;
  }
  const std::optional<v1::StatusResponse> view = endpoints.view(1s);
  if (!view) return endpoints.view_access_failure().has_value();
  // Wait until each live server has reported its condition and client URLs, or the first `conclave status` would have
  // empty columns.
  return std::ranges::all_of(view->servers(), [](const v1::ServerStatus& server) {
    return server.is_down() || (server.has_condition() && !server.client_urls().empty());
  });
}

class DevCommand {
 public:
  DevCommand(const Arguments& arguments, const Guardian& guardian, DevCluster cluster)
      : arguments_(arguments), guardian_(guardian), cluster_(std::move(cluster)) {}

  Outcome<> run(const std::string& directory) {
    RETURN_IF_ERROR(cluster_.start_all());
    RETURN_IF_ERROR(wait_until_ready());
    if (!arguments_.command.empty()) return run_command();
    print_welcome(directory);
    while (guardian_.is_alive() && !is_termination_signal(waiter_.wait(now() + kPollInterval).signal)) {
      handle_exits_and_requests(reap_children());
    }
    return {};
  }

 private:
  Outcome<> wait_until_ready() {
    Endpoints endpoints(*parse_endpoints(cluster_.endpoints()));
    bool is_initialized = false;
    for (const Instant end = now() + kStartTimeout; now() < end;) {
      const int signal = guardian_.is_alive() ? waiter_.wait(now() + kPollInterval).signal : SIGTERM;
      if (is_termination_signal(signal)) return failed(static_cast<ExitCode>(128 + signal), "");
      if (const auto exits = cluster_.record_exits(reap_children()); !exits.empty()) {
        return failed(kUnavailable, exits.front());
      }
      if (!is_initialized) {
        const Answer answer = endpoints.call_at(0, rpc::cluster::kInit.path, {}, 2s);
        is_initialized = answer.status.ok() || client::is_access_refusal(answer.status);
      }
      if (is_initialized && is_ready(endpoints)) return {};
    }
    return failed(kUnavailable, "the servers did not form a cluster within " + describe(kStartTimeout),
                  "With --dir, their logs are kept.");
  }

  void handle_exits_and_requests(const std::map<pid_t, int>& exit_codes) {
    for (const std::string& exit : cluster_.record_exits(exit_codes)) print_progress(exit);
    cluster_.serve_requests();
  }

  void print_welcome(const std::string& directory) const {
    const std::vector<DevServer>& servers = cluster_.servers();
    fmt::print("A cluster of {} is running. Ctrl-C ends it{}.\n\n", format_count(servers.size(), "server"),
               arguments_.directory.empty() ? " and deletes its data" : "");
    for (const DevServer& server : servers) fmt::print("  {:<9}http://{}\n", server.name, server.client.address());
    fmt::print("  console  http://{}/console/\n  files    {}\n\n", servers.front().client.address(),
               escape_controls(directory));
    fmt::print("In another terminal, type this first, {}:\n\n", servers.front().client.number() == 2379
                                                                    ? "or commands will ask only n1"
                                                                    : "because the cluster is not at the default port");
    fmt::print(
        "  export CONCLAVE_ENDPOINTS={0} ETCDCTL_ENDPOINTS={0}\n\n"
        "Then try:\n\n"
        "  conclave lock backup -- sh -c 'echo \"my token is $CONCLAVE_TOKEN\"; sleep 60' &\n"
        "  conclave locks\n"
        "  conclave dev kill leader\n"
        "  conclave status\n"
        "  conclave dev resume\n",
        cluster_.endpoints());
    std::fflush(stdout);
  }

  Outcome<> run_command() {
    std::vector<std::string> environment = {"CONCLAVE_ENDPOINTS=" + cluster_.endpoints(),
                                            "ETCDCTL_ENDPOINTS=" + cluster_.endpoints()};
    // The user's TLS and login variables are meant for another cluster, and would make the command use TLS with this
    // plaintext one.
    for (const char* name :
         {"CONCLAVE_CACERT", "CONCLAVE_CERT", "CONCLAVE_KEY", "CONCLAVE_USER", "CONCLAVE_CLUSTER_ID",
          "CONCLAVE_PASSWORD_FILE", "ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY", "ETCDCTL_USER"}) {
      ::unsetenv(name);  // NOLINT(concurrency-mt-unsafe): no other thread is running
    }
    const std::string& name = arguments_.command.front();
    std::map<pid_t, int> exit_codes;
    Supervisor supervisor(waiter_, {.guardian = &guardian_,
                                    .on_other_exit = [&exit_codes](pid_t pid, int code) { exit_codes[pid] = code; }});
    supervisor.start(name, {.arguments = arguments_.command,
                            .environment = std::move(environment),
                            .is_foreground = true,
                            .leaves_only_helpers = true});
    SupervisorEvents events;
    while (events.ended.empty()) {
      events = supervisor.wait(now() + kPollInterval);
      handle_exits_and_requests(std::exchange(exit_codes, {}));
      if (events.signal != 0) supervisor.signal(name, events.signal);
    }
    cluster_.kill_all();
    const CommandEnd& end = events.ended.front();
    if (!end.start_error.empty()) return failed(static_cast<ExitCode>(end.code), end.start_error);
    return exit_with(end.code);
  }

  const Arguments& arguments_;
  const Guardian& guardian_;
  const EventWaiter waiter_;
  DevCluster cluster_;
};

Outcome<> run_in(const std::string& directory, const Arguments& arguments) {
  const auto guardian = Guardian::start();
  if (!guardian) return failed(kLocalIo, guardian.error().message);
  guardian->set_schedule({.has_command = true});
  ASSIGN_OR_RETURN(DevCluster cluster, DevCluster::plan({.directory = directory,
                                                         .nodes = static_cast<size_t>(arguments.nodes),
                                                         .avoids_default_ports = arguments.free_ports,
                                                         .is_for_import = arguments.for_import}));
  return DevCommand(arguments, *guardian, std::move(cluster)).run(directory);
}

Outcome<> run(const Arguments& arguments) {
  if (!arguments.unexpected_arguments.empty()) {
    return failed(
        kUsage,
        fmt::format("unknown command 'dev {}': choose from kill, pause, resume", arguments.unexpected_arguments[0]),
        "A command to run against a new cluster goes after two dashes: conclave dev -- COMMAND ...");
  }
  ASSIGN_OR_RETURN(const std::string directory, make_directory(arguments.directory));
  Outcome<> outcome = run_in(directory, arguments);
  std::error_code ignored;
  if (arguments.directory.empty()) std::filesystem::remove_all(directory, ignored);
  return outcome;
}

}  // namespace

void add_dev(const Command& top, std::vector<std::string> after_dashes) {
  const auto arguments = std::make_shared<Arguments>();
  arguments->command = std::move(after_dashes);
  const Command dev = top.add_subcommand("dev", "run a throw-away cluster on this machine, for learning and testing");
  dev.add_number("--nodes", arguments->nodes, {1, kNodesMax}, "the number of servers, from 1 to 7 (default 3)");
  dev.add_string("--dir", "DIR", arguments->directory,
                 "keep data and logs here, and continue with them next time (default: a temporary directory)");
  dev.add_switch("--free-ports", arguments->free_ports,
                 "leave the default ports alone; otherwise clients use 2379, 2479 and so on, where they are free");
  dev.add_switch("--for-import", arguments->for_import, "start at a high revision, to rehearse `conclave import`");
  dev.add_string_list(
      "CMD", arguments->unexpected_arguments,
      "after --: a command to run with CONCLAVE_ENDPOINTS and ETCDCTL_ENDPOINTS set; the cluster ends with "
      "it, and its exit code is passed on");
  dev.on_run([arguments] { return run(*arguments); });
  add_dev_faults(dev);
}

}  // namespace conclave::cli
