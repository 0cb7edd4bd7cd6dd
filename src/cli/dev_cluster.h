// DevCluster owns the server processes of `conclave dev`. The kernel kills them when the thread that started them
// exits, so use it on the main thread.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>
#include <vector>

#include "cli/dev_control.h"
#include "cli/outcome.h"

namespace conclave::cli {

struct DevOptions {
  std::string directory;
  size_t nodes = 0;  // zero means as many as the directory has, or else three
  bool avoids_default_ports = false;
  bool is_for_import = false;  // a new cluster starts at a high revision
};

struct DevServer {
  std::string name;
  DevPort client;
  DevPort peer;
  pid_t pid = 0;  // zero while the server is down
  bool is_paused = false;
  bool was_stopped_as_leader = false;
};

class DevCluster {
 public:
  // Chooses the ports. A directory of an earlier run keeps its peer ports, because its members know them.
  [[nodiscard]] static Outcome<DevCluster> plan(const DevOptions& options);
  DevCluster(DevCluster&&) noexcept = default;
  ~DevCluster() { kill_all(); }

  [[nodiscard]] Outcome<> start_all();
  void kill_all();
  // Answers the waiting requests of `conclave dev kill|pause|resume`. A request is "list", or a verb and a server's
  // name, followed by "leader" if the user named it so. The answer has a line for each server: its name, its client
  // address, "running", "paused" or "down", and 1 if it was stopped as the leader. A failure starts with "!".
  void serve_requests();
  // Takes the exit codes of reaped processes, and returns a description of each server among them.
  [[nodiscard]] std::vector<std::string> record_exits(const std::map<pid_t, int>& exit_codes);

  [[nodiscard]] const std::vector<DevServer>& servers() const { return servers_; }
  [[nodiscard]] std::string endpoints() const;
  [[nodiscard]] std::string join_list() const;

 private:
  explicit DevCluster(std::string directory);
  [[nodiscard]] Outcome<> start(DevServer& server) const;
  [[nodiscard]] std::string answer(const std::string& request);
  [[nodiscard]] std::string log_of(const DevServer& server) const { return directory_ + "/" + server.name + ".log"; }

  std::string directory_;
  std::string program_;
  std::vector<DevServer> servers_;
};

}  // namespace conclave::cli
