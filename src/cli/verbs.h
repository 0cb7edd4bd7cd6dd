// Each function here registers one subcommand. The subcommand runs in a CLI11 callback and stores its result in
// `exit_code`.
#pragma once

#include <string>
#include <vector>

namespace CLI {
class App;
}

namespace conclave::cli {

// The exit codes that scripts can rely on.
enum ExitCode : int {
  kOk = 0,
  kNegativeResult = 1,  // not found, or damaged
  kUsage = 64,
  kUnavailable = 69,  // No server could serve the request, and it was not applied.
  kInternal = 70,
  kLocalIo = 74,
  kNotAcquired = 75,  // The lock was not acquired within the wait time.
  kLost = 76,         // The lock was lost while the command ran.
  kPermission = 77,
  kOutcomeUnknown = 79,  // The request may have been applied.
};

// `conclave inspect wal|snapshot PATH` prints the contents of data files, offline.
void add_inspect(CLI::App& app, int& exit_code);
// `conclave recover plan|apply` rebuilds a cluster that has lost its quorum, offline.
void add_recover(CLI::App& app, int& exit_code);
// `conclave snapshot save|verify|restore` backs up and restores the cluster's state.
void add_snapshot(CLI::App& app, int& exit_code);
// `conclave kv put|get|del|ls|watch` reads and writes keys.
void add_kv(CLI::App& app, int& exit_code);
// `conclave lock NAME [-- CMD ...]` holds a lock while a command runs. `after_dashes` has the unparsed words after
// "--", and `before_dashes` has the others.
void add_lock(CLI::App& app, int& exit_code, std::vector<std::string> after_dashes,
              std::vector<std::string> before_dashes);
// `conclave group join|leave|view|watch|wait` manages group membership.
void add_group(CLI::App& app, int& exit_code, std::vector<std::string> after_dashes);
// `conclave pool create|serve|status|move|drain|delete` distributes items over workers.
void add_pool(CLI::App& app, int& exit_code, std::vector<std::string> after_dashes);
// `conclave queue put|work|take|done|failed|status|retry|delete` manages task queues.
void add_queue(CLI::App& app, int& exit_code, std::vector<std::string> after_dashes);
// `conclave status` shows each server and whether the cluster has a quorum.
void add_status(CLI::App& app, int& exit_code);
// `conclave start` runs a server, and `conclave config show` prints its configuration.
void add_start(CLI::App& app, int& exit_code);
// `conclave init` creates a cluster from running, empty servers.
void add_init(CLI::App& app, int& exit_code);
// `conclave member ls|add|rm|promote|replace` lists and changes the cluster's members.
void add_member(CLI::App& app, int& exit_code);
// `conclave leader transfer` moves the leadership to another server.
void add_leader(CLI::App& app, int& exit_code);
// `conclave settings` and `conclave setting` show and change cluster-wide settings.
void add_setting(CLI::App& app, int& exit_code);
// `conclave auth`, `conclave user` and `conclave role`: access control.
void add_access(CLI::App& app, int& exit_code);
// `conclave cert init|issue` creates a CA and certificates.
void add_cert(CLI::App& app, int& exit_code);
// `conclave bench kv|lock|locks|queue|watch|failover` benchmarks a cluster.
void add_bench(CLI::App& app, int& exit_code);

}  // namespace conclave::cli
