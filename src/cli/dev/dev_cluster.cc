#include "cli/dev/dev_cluster.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/auxv.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <system_error>
#include <utility>

#include <fmt/format.h>

#include "server/recovery/empty_cluster.h"
#include "text/plural.h"
#include "wal/segment_size.h"

namespace conclave::cli {
namespace {

constexpr size_t kDefaultNodes = 3;
constexpr size_t kFirstClientPort = 2379;
constexpr size_t kPortStep = 100;

std::string executable_path() {
  std::error_code error;
  const std::filesystem::path path = std::filesystem::read_symlink("/proc/self/exe", error);
  // A bare container may have no /proc.
  return error ? reinterpret_cast<const char*>(::getauxval(AT_EXECFN))  // NOLINT(performance-no-int-to-ptr)
               : path.string();
}

std::optional<DevPort> choose_port(size_t preferred, const DevOptions& options) {
  if (!options.avoids_default_ports) {
    if (auto port = DevPort::reserve(static_cast<uint16_t>(preferred))) return port;
  }
  return DevPort::reserve_any();
}

void kill_and_reap(DevServer& server) {
  if (server.pid == 0) return;
  ::kill(server.pid, SIGKILL);
  ::waitpid(server.pid, nullptr, 0);
  server.pid = 0;
  server.is_paused = false;
}

std::string last_line_of(const std::string& path) {
  std::ifstream file(path);
  std::string last;
  for (std::string line; std::getline(file, line);) {
    if (!line.empty() && !line.starts_with(' ')) last = line;
  }
  return last;
}

}  // namespace

DevCluster::DevCluster(std::string directory) : directory_(std::move(directory)), program_(executable_path()) {}

Outcome<DevCluster> DevCluster::plan(const DevOptions& options) {
  const std::string ports_file = options.directory + "/peer-ports";
  std::vector<uint16_t> saved_peer_ports;
  std::ifstream stored(ports_file);
  for (uint16_t port = 0; stored >> port;) saved_peer_ports.push_back(port);
  std::error_code error;
  if (saved_peer_ports.empty() && !std::filesystem::is_empty(options.directory, error)) {
    return failed(kUsage, fmt::format("{} is not empty, and was not created by `conclave dev`", options.directory));
  }
  if (!saved_peer_ports.empty() && options.nodes != 0 && options.nodes != saved_peer_ports.size()) {
    return failed(
        kUsage,
        fmt::format("{} holds a cluster of {}", options.directory, format_count(saved_peer_ports.size(), "server")),
        "Leave out --nodes, or choose another --dir.");
  }
  const size_t nodes = !saved_peer_ports.empty() ? saved_peer_ports.size()
                       : options.nodes != 0      ? options.nodes
                                                 : kDefaultNodes;
  DevCluster cluster(options.directory);
  for (size_t i = 0; i < nodes; ++i) {
    const size_t preferred = kFirstClientPort + i * kPortStep;
    auto peer = saved_peer_ports.empty() ? choose_port(preferred + 1, options) : DevPort::reserve(saved_peer_ports[i]);
    if (!peer && !saved_peer_ports.empty()) {
      return failed(
          kUnavailable,
          fmt::format("the cluster in {} needs port {}, which is in use", options.directory, saved_peer_ports[i]),
          "Is that cluster already running?");
    }
    auto client = choose_port(preferred, options);
    if (!peer || !client) return failed(kUnavailable, "no free port on 127.0.0.1");
    cluster.servers_.push_back(
        {.name = fmt::format("n{}", i + 1), .client = std::move(*client), .peer = std::move(*peer)});
  }
  if (saved_peer_ports.empty() && options.is_for_import) {
    for (const DevServer& server : cluster.servers_) {
      const auto made = server::make_empty_cluster({.data = options.directory + "/" + server.name,
                                                    .name = server.name,
                                                    .join = cluster.join_list(),
                                                    .segment_bytes = wal::kSegmentBytesSmall});
      if (!made) return failed(kLocalIo, made.error().message);
    }
  }
  if (saved_peer_ports.empty()) {
    std::ofstream file(ports_file);
    for (const DevServer& server : cluster.servers_) file << server.peer.number() << '\n';
    if (!file.flush()) return failed(kLocalIo, ports_file + " cannot be written");
  }
  return cluster;
}

Outcome<> DevCluster::start(DevServer& server) const {
  const auto failure = [](const std::string& what) {
    return failed(kLocalIo, fmt::format("{}: {}", what, std::generic_category().message(errno)));
  };
  std::vector<std::string> words = {program_,
                                    "start",
                                    "--name",
                                    server.name,
                                    "--join",
                                    join_list(),
                                    "--data",
                                    directory_ + "/" + server.name,
                                    "--client-listen",
                                    server.client.address(),
                                    "--log-segment-mib",
                                    std::to_string(wal::kSegmentBytesSmall >> 20)};
  std::vector<char*> arguments;
  arguments.reserve(words.size() + 1);
  for (std::string& word : words) arguments.push_back(word.data());
  arguments.push_back(nullptr);
  // Drop the user's CONCLAVE_ variables and NOTIFY_SOCKET. They are meant for a real server, and could make the dev
  // servers use its directory or ports.
  std::vector<char*> environment;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view variable = *entry;
    if (!variable.starts_with("CONCLAVE_") && !variable.starts_with("NOTIFY_SOCKET=")) environment.push_back(*entry);
  }
  environment.push_back(nullptr);
  const Descriptor log(::open(log_of(server).c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  if (log.get() < 0) return failure(log_of(server));
  const pid_t parent = ::getpid();
  const pid_t pid = ::fork();
  if (pid < 0) return failure("cannot start a process");
  if (pid == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    sigset_t none;
    sigemptyset(&none);
    ::pthread_sigmask(SIG_SETMASK, &none, nullptr);
    ::dup2(log.get(), STDOUT_FILENO);
    ::dup2(log.get(), STDERR_FILENO);
    if (::getppid() == parent) ::execve(arguments[0], arguments.data(), environment.data());
    ::_exit(127);
  }
  server.pid = pid;
  return {};
}

Outcome<> DevCluster::start_all() {
  for (DevServer& server : servers_) RETURN_IF_ERROR(start(server));
  return {};
}

void DevCluster::kill_all() {
  for (DevServer& server : servers_) kill_and_reap(server);
}

std::string DevCluster::answer(const std::string& request) {
  std::string verb;
  std::string name;
  std::string role;
  std::istringstream(request) >> verb >> name >> role;
  if (const auto server = std::ranges::find(servers_, name, &DevServer::name); server != servers_.end()) {
    server->was_stopped_as_leader = verb != "resume" && (server->was_stopped_as_leader || role == "leader");
    if (verb == "kill") {
      kill_and_reap(*server);
    } else if (server->pid != 0) {
      server->is_paused = verb == "pause";
      ::kill(server->pid, server->is_paused ? SIGSTOP : SIGCONT);
    } else if (verb == "resume") {
      if (const auto started = start(*server); !started) return "!" + started.error().message;
    }
  }
  std::string lines;
  for (const DevServer& server : servers_) {
    const char* const running = server.is_paused ? "paused" : "running";
    lines += fmt::format("{} {} {} {:d}\n", server.name, server.client.address(), server.pid == 0 ? "down" : running,
                         server.was_stopped_as_leader);
  }
  return lines;
}

void DevCluster::serve_requests() {
  for (const DevServer& server : servers_) {
    for (const DevPort* port : {&server.client, &server.peer}) {
      port->serve([this](const std::string& request) { return answer(request); });
    }
  }
}

std::vector<std::string> DevCluster::record_exits(const std::map<pid_t, int>& exit_codes) {
  std::vector<std::string> descriptions;
  for (DevServer& server : servers_) {
    const auto found = exit_codes.find(server.pid);
    if (found == exit_codes.end()) continue;
    server.pid = 0;
    server.is_paused = false;
    descriptions.push_back(fmt::format("{} exited with code {}, and its log ends with: {}", server.name, found->second,
                                       last_line_of(log_of(server))));
  }
  return descriptions;
}

std::string DevCluster::endpoints() const {
  std::string list;
  for (const DevServer& server : servers_) list += (list.empty() ? "" : ",") + server.client.address();
  return list;
}

std::string DevCluster::join_list() const {
  std::string list;
  for (const DevServer& server : servers_) {
    list += fmt::format("{}{}={}", list.empty() ? "" : ",", server.name, server.peer.address());
  }
  return list;
}

}  // namespace conclave::cli
