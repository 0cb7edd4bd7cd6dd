// Implements `conclave start`, which runs a server, and `conclave config show`.
#include <pthread.h>
#include <algorithm>
#include <csignal>
#include <cstdio>
#include <ctime>
#include <filesystem>
#include <memory>
#include <mutex>
#include <thread>

#include <fmt/ranges.h>

#include "cli/framework/commands.h"
#include "cli/framework/common.h"
#include "cli/framework/config.h"
#include "cli/framework/exit_code.h"
#include "cli/framework/segment_flag.h"
#include "cli/operate/etcd_flags.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "net/http/origin_guard.h"
#include "net/tls/workload_identity.h"
#include "server/backup/backup_place.h"
#include "server/data/data_directory.h"
#include "server/data/identity.h"
#include "server/log/log.h"
#include "server/monitoring/zones.h"
#include "server/plan.h"
#include "server/ports/client_urls.h"
#include "server/server.h"
#include "text/durations.h"
#include "text/quoting.h"
#include "wal/blank.h"

namespace conclave::cli {
namespace {

struct StartOptions {
  server::ServerOptions server;
  std::string client_listen = "127.0.0.1:2379";
  std::string allowed_hosts;
  std::vector<std::string> workload_cas;
  std::string peer_listen;  // if empty, taken from --join or else loopback
  std::string ops_listen;   // empty disables the port
  std::string console = "auto";
  std::string log_format = "text";
  std::string log_level = "info";
  uint64_t snapshot_log_mib = 64;
  uint64_t history_mib = server.history.bytes_max >> 20;
  uint64_t timeline_mib = server.timeline.bytes_max >> 20;
  uint64_t memory_mib = 0;
  Duration backup_every = Duration::min();  // these two values mean that the flag was not given
  uint64_t backup_keep = 0;
};

// The host name of a new machine or container may take this long to appear in DNS.
constexpr int kResolveTimeoutSeconds = 30;

Result<std::unique_ptr<server::Server>> start_when_host_resolves(const server::ServerOptions& options,
                                                                 const sigset_t& signals) {
  for (int second = 0;; ++second) {
    auto server = server::Server::start(options);
    if (server || server.error().code != ErrorCode::kNotFound || second == kResolveTimeoutSeconds) return server;
    if (second == 0) {
      server::log_warning("own_name_unknown", "a listen address does not resolve yet; retrying",
                          {{"error", server.error().message}});
    }
    constexpr timespec kPause{.tv_sec = 1};
    const int signal = sigtimedwait(&signals, nullptr, &kPause);
    if (signal == SIGTERM || signal == SIGINT) return server;
  }
}

// A server reports through its log, which may be in JSON.
Outcome<> cannot_start(const Error& error) {
  server::log_notice(server::LogLevel::kError, "cannot_start", "cannot start: " + error.message);
  return exit_with(error.code == ErrorCode::kInvalidArgument || error.code == ErrorCode::kNotFound ? kUsage : kLocalIo);
}

server::LogLevel log_level_of(const StartOptions& options) {
  return options.log_level == "info"      ? server::LogLevel::kInfo
         : options.log_level == "warning" ? server::LogLevel::kWarning
                                          : server::LogLevel::kError;
}

server::ConsoleMode console_mode_of(const StartOptions& options) {
  if (options.console == "full") return server::ConsoleMode::kFull;
  if (options.console == "read-only") return server::ConsoleMode::kReadOnly;
  return options.console == "off" ? server::ConsoleMode::kOff : server::ConsoleMode::kAutomatic;
}

Result<server::BackupOptions> backup_options(const StartOptions& options) {
  server::BackupOptions backups = options.server.backups;
  const bool has_interval = options.backup_every != Duration::min();
  if (backups.directory.empty() && (has_interval || options.backup_keep != 0)) {
    return fail(ErrorCode::kInvalidArgument, "{} needs --backup-dir, without which no backup is made",
                has_interval ? "--backup-every" : "--backup-keep");
  }
  if (has_interval) backups.every = options.backup_every;
  if (options.backup_keep != 0) backups.keep = options.backup_keep;
  if (backups.every < std::chrono::seconds(1))
    return fail(ErrorCode::kInvalidArgument, "--backup-every must be at least 1s");
  return backups;
}

// Converts the flags to server options. Fails with kInvalidArgument for errors that the flags' own validators miss.
Result<server::ServerOptions> server_options(const StartOptions& options) {
  server::ServerOptions server = options.server;
  ASSIGN_OR_RETURN(server.client_listen, server::parse_address(options.client_listen));
  if (!options.peer_listen.empty()) {
    ASSIGN_OR_RETURN(server.peer_listen, server::parse_address(options.peer_listen));
  }
  if (!options.ops_listen.empty()) {
    ASSIGN_OR_RETURN(server.ops_listen, server::parse_address(options.ops_listen));
  }
  RETURN_IF_ERROR(server::parse_client_urls(server.client_advertise));
  ASSIGN_OR_RETURN(server.allowed_hosts, net::parse_hosts(options.allowed_hosts));
  ASSIGN_OR_RETURN(server.client_tls.workload_cas,
                   net::parse_workload_cas(fmt::format("{}", fmt::join(options.workload_cas, ","))));
  RETURN_IF_ERROR(server::parse_join(server.join));
  RETURN_IF_ERROR(server::check_zone_name(server.zone));
  ASSIGN_OR_RETURN(server.backups, backup_options(options));
  server.console = console_mode_of(options);
  if (std::error_code error;
      !server.console_directory.empty() && !std::filesystem::exists(server.console_directory + "/index.html", error)) {
    return fail(ErrorCode::kInvalidArgument, "--console-dir: there is no index.html in {}", server.console_directory);
  }
  server.snapshot_threshold_bytes = options.snapshot_log_mib << 20;
  server.memory_limit_bytes = options.memory_mib << 20;
  server.history.bytes_max = options.history_mib == 0 ? UINT64_MAX : options.history_mib << 20;
  server.timeline.bytes_max = options.timeline_mib << 20;
  if (server.history.age_max == Duration::zero()) server.history.age_max = Duration::max();
  return server;
}

void add_options(const Command& verb, StartOptions& options);

// Reloads the configuration from the original command line and the current environment and file.
class ConfigReloader {
 public:
  ConfigReloader(std::vector<GivenFlag> given_flags, std::vector<Setting> settings)
      : given_flags_(std::move(given_flags)), settings_(std::move(settings)) {}

  // If any part of the file is invalid, nothing changes.
  void reload(server::Server& server) const {
    StartOptions options;
    CommandLine command_line("conclave", "");
    const Command again = command_line.top();
    add_options(again, options);
    std::vector<Setting> settings;
    try {
      replay_flags(again, given_flags_);
      settings = resolve_settings(again, get_environment_variable);
    } catch (const UsageError& error) {
      return reject_reload(error.what());
    }
    if (const auto checked = server_options(options); !checked) return reject_reload(checked.error().message);
    server::ReloadableSettings reload{.log_level = log_level_of(options)};
    // Compare with the settings at startup, not at the last reload, because a setting that needs a restart still has
    // its startup value.
    for (size_t i = 0; i < settings.size(); ++i) {
      const bool is_taken = settings[i].name == "log_level";
      if (!is_taken && settings[i].value != settings_[i].value) reload.needs_restart.push_back(settings[i].name);
    }
    server.reload(reload);
  }

 private:
  static void reject_reload(const std::string& why) {
    server::log_error("reload_refused", "reload refused; keeping the current configuration", {{"error", why}});
  }

  std::vector<GivenFlag> given_flags_;
  std::vector<Setting> settings_;  // the settings at startup
};

// The signal thread shares this, and holds the mutex while it uses the server.
struct RunningServer {
  std::mutex mutex;
  std::unique_ptr<server::Server> server;  // null if a second start has failed
  bool is_asked_to_stop = false;
};

// Handles SIGTERM, SIGINT and SIGHUP on a detached thread, which can do more than a signal handler may.
void start_signal_thread(const std::shared_ptr<RunningServer>& running, const ConfigReloader& configuration,
                         const sigset_t& signals) {
  std::thread([running, configuration, signals]() noexcept {
    while (true) {
      int signal = 0;
      if (sigwait(&signals, &signal) != 0) continue;
      const std::scoped_lock lock(running->mutex);
      if (running->server == nullptr) return;
      if (signal == SIGHUP) {
        configuration.reload(*running->server);
      } else {
        running->is_asked_to_stop = true;
        running->server->stop();
      }
    }
  }).detach();
}

// Runs the server until it stops for good.
Outcome<> serve(RunningServer& running, const server::ServerOptions& options) {
  while (true) {
    running.server->run();
    const std::scoped_lock lock(running.mutex);
    if (running.server->was_started_after_removal()) return exit_with(kLocalIo);
    const BootNumber boot_to_exceed = running.server->boot_to_exceed();
    if (boot_to_exceed == BootNumber() || running.is_asked_to_stop) return {};
    // Clients have been told the port, which the kernel may have chosen.
    server::ServerOptions again = options;
    again.client_listen.port = running.server->info().client.port;
    running.server.reset();
    auto server = server::Server::start(again, boot_to_exceed);
    if (!server) return cannot_start(server.error());
    running.server = std::move(*server);
  }
}

Outcome<> run(const StartOptions& options, const ConfigReloader& configuration,
              const std::vector<std::string>& warnings) {
  // Block the signals before starting any thread, so that all threads inherit the mask.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGHUP);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  std::signal(SIGPIPE, SIG_IGN);

  server::configure_log(options.log_format == "json" ? server::LogFormat::kJson : server::LogFormat::kText,
                        log_level_of(options));
  for (const std::string& line : warnings)
    server::log_notice(server::LogLevel::kWarning, "unknown_variable", escape_controls(line));
  for (const std::string& line : explain_etcd_variables())
    server::log_notice(server::LogLevel::kWarning, "unknown_variable", escape_controls(line));
  const auto wanted = server_options(options);
  if (!wanted) return cannot_start(wanted.error());
  if (const auto doubt = server::doubt_about_backup_directory(wanted->backups.directory, wanted->data))
    server::log_notice(server::LogLevel::kWarning, "backup_dir_doubtful", escape_controls(*doubt));

  auto server = start_when_host_resolves(*wanted, signals);
  if (!server) return cannot_start(server.error());
  const server::ReadyInfo info = (*server)->info();
  if (info.is_single_node) {
    server::log_notice(server::LogLevel::kInfo, "single_node",
                       "a single-node cluster: it tolerates no failure. For several servers see --join.");
  }
  fmt::print("ready client={} peer={} name={} cluster={:016x}\n", info.client.text(), info.peer.text(), info.name,
             info.cluster.value());
  std::fflush(stdout);
  std::clearerr(stdout);  // The server keeps running even if stdout is broken.
  const auto running = std::make_shared<RunningServer>();
  running->server = std::move(*server);
  start_signal_thread(running, configuration, signals);
  return serve(*running, *wanted);
}

// Each option can also be set in the environment or the configuration file (cli/framework/config.h).
void add_options(const Command& verb, StartOptions& options) {
  server::ServerOptions& server = options.server;
  const auto text = [&verb](const std::string& flag, std::string& value, const char* meaning,
                            const char* type = "TEXT") {
    verb.add_string(flag, type, value, meaning);
    verb.show_default(flag, value);
  };
  const auto choice = [&verb](const std::string& flag, std::string& value, const char* meaning,
                              const std::vector<std::string>& choices) {
    verb.add_choice(flag, value, choices, meaning);
    verb.show_default(flag, value);
  };
  const auto duration = [&verb](const std::string& flag, Duration& value, const char* meaning) {
    add_duration_flag(verb, flag, value, meaning);
    verb.show_default(flag, format_duration_flag(value));
  };
  const auto mib = [&verb](const std::string& flag, uint64_t& value, uint64_t min, uint64_t max, const char* meaning) {
    add_size_flag(verb, flag, value, {.unit = 1 << 20, .min = min << 20, .max = max << 20}, meaning);
    verb.show_default(flag, std::to_string(value));
  };
  text("--name", server.name, "this server's name in --join");
  text("--join", server.join,
       "every server of the cluster and where the others reach it: NAME=HOST:PORT,...; the same line on each", "LIST");
  text("--zone", server.zone, "the zone in which this server runs, so that status can tell whether losing one is safe");
  verb.add_bounded("--leader-priority", server.leader_priority, {0, 100},
                   "leadership moves to the healthy voter with the highest priority");
  verb.show_default("--leader-priority", std::to_string(server.leader_priority));
  text("--cluster", server.cluster, "the id of the running cluster to join, after `conclave member add`");
  text("--data", server.data, "the directory for the log and the snapshots", "DIR");
  text("--client-listen", options.client_listen, "the address of the client port; port 0 picks a free one",
       "HOST:PORT");
  text("--client-advertise", server.client_advertise,
       "where clients are told to reach this server, if not at --client-listen: http://HOST:PORT,...", "URL,...");
  text("--allowed-hosts", options.allowed_hosts,
       "host names that browsers may use for this server, such as a proxy's; other clients may use any", "HOST,...");
  choice("--console", options.console,
         "what the web console at /console/ may do; auto means full on loopback or with access control, and read-only "
         "otherwise",
         {"auto", "full", "read-only", "off"});
  text("--console-dir", server.console_directory, "serve the console's files from this directory, to work on them",
       "DIR");
  text("--peer-listen", options.peer_listen,
       "the address of the peer port (default: this server's entry in --join, or 127.0.0.1:2380)", "HOST:PORT");
  text("--ops-listen", options.ops_listen,
       "an extra plain HTTP port for health checks and metrics, for probes without a certificate", "HOST:PORT");
  add_segment_flag(verb, server.segment_bytes);
  mib("--snapshot-log-mib", options.snapshot_log_mib, 1, 1 << 20,
      "take a snapshot after this many MiB of log, or up to four times as many if there is ample room");
  duration("--history-age", server.history.age_max,
           "how long replaced and deleted values are kept; 0s keeps them forever");
  mib("--history-mib", options.history_mib, 0, 1 << 20,
      "the limit on replaced and deleted values, in MiB; 0 means no limit");
  duration("--timeline-age", server.timeline.age_max,
           "how long the records of `conclave history` are kept; 0s keeps them while they fit");
  verb.allow_none("--timeline-age");
  mib("--timeline-mib", options.timeline_mib, 0, 1 << 14,
      "the disk space for the records of `conclave history`, in MiB; 0 switches them off and deletes them");
  mib("--memory-mib", options.memory_mib, 0, 1 << 30,
      "the memory that this server may use, in MiB; 0 means the limit of its cgroup or machine");
  text("--backup-dir", server.backups.directory, "make backups in this directory, which several servers may share",
       "DIR");
  add_duration_flag(verb, "--backup-every", options.backup_every, "the time between two backups");
  verb.show_default("--backup-every", format_duration_flag(server.backups.every));
  verb.add_bounded("--backup-keep", options.backup_keep, {1, 100'000}, "how many of its backups this server keeps");
  verb.show_default("--backup-keep", std::to_string(server.backups.keep));
  text("--client-cert", server.client_tls.certificate,
       "the certificate chain for TLS with clients, as PEM; changed TLS files are read again", "FILE");
  text("--client-key", server.client_tls.key, "the private key for --client-cert", "FILE");
  text("--client-ca", server.client_tls.ca, "require client certificates from this CA", "FILE");
  verb.add_repeated("--workload-ca", "[DOMAIN=]FILE,...", options.workload_cas,
                    "also accept client certificates from this CA, for that trust domain; they only name a user, by "
                    "their SPIFFE ID");
  text("--peer-cert", server.peer_tls.certificate,
       "the certificate for mutual TLS between servers; it must name this member (conclave cert issue --peer)", "FILE");
  text("--peer-key", server.peer_tls.key, "the private key for --peer-cert", "FILE");
  text("--peer-ca", server.peer_tls.ca, "the CA of all servers", "FILE");
  text("--etcd-version", server.etcd_version, "the etcd version to report to etcd clients");
  choice("--log-format", options.log_format, "the format of the log on stderr: text or json", {"text", "json"});
  choice("--log-level", options.log_level, "the lowest level to log: info, warning or error; reloaded on SIGHUP",
         {"info", "warning", "error"});
  // These flags have etcd's names and defaults.
  duration("--grpc-keepalive-min-time", server.keep_alive.min_client_ping_interval,
           "disconnect clients that ping more often than this");
  duration("--grpc-keepalive-interval", server.keep_alive.interval,
           "ping a client with open calls after this much silence; 0s disables pings");
  duration("--grpc-keepalive-timeout", server.keep_alive.timeout,
           "close the connection if a ping is not answered within this time");
  duration("--watch-progress-notify-interval", server.watch_progress_interval,
           "the interval of watch progress notifications; Kubernetes needs 5s; 0s disables them");
  for (const char* flag : {"--history-age", "--history-mib", "--memory-mib", "--grpc-keepalive-min-time",
                           "--grpc-keepalive-interval", "--watch-progress-notify-interval"}) {
    verb.allow_none(flag);
  }
  verb.add_switch(
      "--insecure-plaintext", server.insecure_plaintext,
      "listen beyond loopback without TLS: anybody who reaches such a port may read and write everything, and "
      "passwords are not encrypted; access control protects only the client port");
  verb.add_switch("--allow-anonymous", server.allow_anonymous,
                  "beyond loopback with TLS, let clients without a certificate read and write everything while access "
                  "control is disabled");
  add_config_flag(verb);
}

struct ShowOptions {
  StartOptions start;
  bool effective = false;
  bool json = false;
};

std::string_view to_string(Source source) {
  switch (source) {
    case Source::kDefault:
      return "default";
    case Source::kFile:
      return "file";
    case Source::kEnvironment:
      return "environment";
    case Source::kFlag:
      return "flag";
  }
  return "unknown";
}

void print(const std::vector<Setting>& settings, const ShowOptions& options) {
  Table table({"NAME", "VALUE", "FROM"});
  Json list = Json::array();
  for (const Setting& setting : settings) {
    if (setting.source == Source::kDefault && !options.effective) continue;
    table.add({setting.name, setting.value, setting.where});
    list.append(Json::object({{"name", setting.name},
                              {"value", setting.value},
                              {"from", to_string(setting.source)},
                              {"where", setting.where}}));
  }
  fmt::print("{}", options.json ? list.text() + "\n" : table.text());
}

Status check_tls_flags(const server::ServerOptions& options) {
  const net::TlsFiles& client = options.client_tls;
  if (client != net::TlsFiles() && (client.certificate.empty() || client.key.empty()))
    return fail(ErrorCode::kInvalidArgument, "TLS with clients needs both --client-cert and --client-key");
  const net::TlsFiles& peer = options.peer_tls;
  if (peer != net::TlsFiles() && (peer.certificate.empty() || peer.key.empty() || peer.ca.empty()))
    return fail(ErrorCode::kInvalidArgument, "TLS between servers needs --peer-cert, --peer-key and --peer-ca");
  return {};
}

bool has_log_records(const std::string& data) {
  const auto disk = env::PosixDisk::open_directory(data);
  return disk ? !wal::is_log_blank(**disk).value_or(false) : disk.error().code != ErrorCode::kNotFound;
}

// systemd's unit waits for the configuration file, but a tool may create that file empty, or a full disk may leave it
// so. The server would form a cluster of one, and would have to be wiped before it could join the intended cluster.
// A cluster that already runs on such a file goes on.
void refuse_to_found_without_settings(const Command& start, const std::vector<Setting>& settings) {
  if (!get_environment_variable("NOTIFY_SOCKET") || !start.is_given("--config")) return;
  const auto is_deliberate = [](const Setting& setting) {
    const bool says_which_server = setting.name == "name" || setting.name == "join" || setting.name == "data";
    return setting.source == Source::kFile || (says_which_server && setting.source != Source::kDefault);
  };
  if (std::ranges::any_of(settings, is_deliberate) || has_log_records(server::ServerOptions().data)) return;
  throw UsageError(start.flag("--config").values.front(),
                   "the file has no settings, so no cluster is created. Set `name` and `join`, or only `name` for a "
                   "cluster of one server");
}

// Checks the values as a start does. It opens no port, key or data, because those may be a running server's.
Status check_values(const StartOptions& options) {
  ASSIGN_OR_RETURN(const server::ServerOptions wanted, server_options(options));
  RETURN_IF_ERROR(server::make_startup_plan(wanted));
  RETURN_IF_ERROR(check_tls_flags(wanted));
  RETURN_IF_ERROR(server::check_data_path(wanted.data));
  if (const auto doubt = server::doubt_about_backup_directory(wanted.backups.directory, wanted.data))
    print_progress(escape_controls(*doubt));
  return {};
}

}  // namespace

void add_start(const Command& top) {
  const auto options = std::make_shared<StartOptions>();
  const Command start = top.add_subcommand("start", "run a server; without --join it forms a single-server cluster");
  add_options(start, *options);
  start.on_run([start, options] {
    std::vector<GivenFlag> command_line_flags = given_flags(start);
    std::vector<Setting> settings = resolve_settings(start, get_environment_variable);
    refuse_to_found_without_settings(start, settings);
    const ConfigReloader configuration(std::move(command_line_flags), std::move(settings));
    return run(*options, configuration, misspelt_variables(start));
  });

  const Command config = top.add_subcommand("config", "inspect a server's configuration");
  config.require_subcommand();
  const auto display_value = std::make_shared<ShowOptions>();
  const Command show =
      config.add_subcommand("show", "show the configuration that `conclave start` would use with the same flags");
  add_options(show, display_value->start);
  show.add_switch("--effective", display_value->effective, "also show default values");
  add_output_flag(show, display_value->json);
  show.on_run([show, display_value] {
    print(resolve_settings(show, get_environment_variable), *display_value);
    // The settings come first, because they tell where a refused value is from.
    std::fflush(stdout);
    return outcome_of(check_values(display_value->start), usage_failure);
  });
}

}  // namespace conclave::cli
