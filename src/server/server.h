// Server is one process of the cluster: the data directory, the replica, the peer links and the client ports. One
// thread runs everything except disk IO, because a handoff between threads costs more than handling a request
// (docs/internals/performance.md). This folder supplies the real clock, disk and network that the simulator replaces.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/types.h"
#include "server/log/log.h"
#include "server/options.h"

namespace conclave::server {

struct ReadyInfo {
  std::string name;
  Address client;
  Address peer;
  ClusterId cluster;
  bool is_single_node = false;
  bool waiting = false;  // The server waits for `conclave init` or for a leader.
};

// The settings that can be changed while the server runs.
struct ReloadableSettings {
  LogLevel log_level = LogLevel::kInfo;
  // The names of changed settings that need a restart. They are only logged.
  std::vector<std::string> needs_restart;
};

class Server {
 public:
  // Recovers the data directory and opens the ports. Fails with kInvalidArgument or the errors of
  // open_data_directory(). kNotFound means that a listen address did not resolve, and nothing was written.
  [[nodiscard]] static Result<std::unique_ptr<Server>> start(const ServerOptions& options,
                                                             BootNumber boot_to_exceed = {});
  virtual ~Server() = default;
  [[nodiscard]] virtual ReadyInfo info() const = 0;
  // Runs the server on the calling thread until stop() is called.
  virtual void run() = 0;
  // Returns whether run() has ended because the cluster confirmed a removal that an earlier run had recorded.
  [[nodiscard]] virtual bool was_started_after_removal() const = 0;
  // Returns zero, unless run() has ended because peers know this boot number from an earlier run, and ignore the
  // present one. The caller then destroys the server, and starts another with it.
  [[nodiscard]] virtual BootNumber boot_to_exceed() const = 0;
  // The first call transfers leadership and finishes the requests in flight; a second call stops at once. Safe to call
  // from any thread.
  virtual void stop() = 0;
  // Rereads certificates, keys and CAs for new connections, and applies `reload`. If a file is invalid, its port and
  // the settings stay as they are, and an error is logged. Safe to call from any thread.
  virtual void reload(const ReloadableSettings& reload) = 0;
};

}  // namespace conclave::server
