// DevCluster owns the server processes of `conclave dev`. The kernel kills the servers when the thread that started
// them exits, so use this class on the main thread.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>
#include <vector>

#include "cli/dev/dev_control.h"
#include "cli/framework/outcome.h"

namespace conclave::cli {

struct DevOptions {
  std::string directory;
  size_t nodes = 0;  // zero means the size of the cluster already in the directory, or else three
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
  // Chooses the ports. A directory from an earlier run reuses its peer ports, because they are stored in the cluster's
  // membership.
  [[nodiscard]] static Outcome<DevCluster> plan(const DevOptions& options);
  DevCluster(DevCluster&&) noexcept = default;
  ~DevCluster() { kill_all(); }

  [[nodiscard]] Outcome<> start_all();
  void kill_all();
  // Answers the pending requests of `conclave dev kill|pause|resume`. A request is "list" or "VERB SERVER", with
  // "leader" appended if the user selected the server by that word. The answer has a line for each server: its name,
  // its client address, "running", "paused" or "down", and 1 if it was stopped as the leader. An error answer starts
  // with "!".
  void serve_requests();
  // Marks each server whose pid is in `exit_codes` as down, and returns a message about each such exit.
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
