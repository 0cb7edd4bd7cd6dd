// The configuration and callbacks of the API service.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/cluster_status.h"
#include "api/common/metrics.h"
#include "api/common/page_access.h"
#include "base/time.h"
#include "base/types.h"
#include "coordination/common/coordinator_options.h"
#include "coordination/inspection/forced_action.h"
#include "node/common/write_window.h"
#include "node/membership/placement.h"

namespace conclave::api {

// A server as clients see it in member lists.
struct MemberAttributes {
  NodeId id;
  std::string name;
  std::vector<std::string> peer_urls;
  std::vector<std::string> client_urls;
};

inline constexpr std::string_view kOwnerExpiredEvent = "owner_expired";

using coordination::ForcedAction;

// One line of the audit trail. It never contains a value, password or token. Its strings come from the client and are
// not escaped.
struct AuditEvent {
  std::string user;       // empty if the caller is no known user, unless its certificate has a name
  std::string address;    // the client's address as HOST:PORT
  std::string_view call;  // the method's path
  std::string range;      // the keys, user, role or member that the call was about; may be empty
  // "done", "failed" or "unknown" if the call was allowed; otherwise "denied", "unauthenticated" or "wrong_password".
  std::string_view verdict;
};

struct AccessOptions {
  // While access control is disabled, only callers that open the cluster (gate/connection_rights.h) are served, apart
  // from health checks and attempts to log in.
  bool refuses_anonymous = false;
  // Whether the other servers may be serving callers that this one refuses (server/data/upgrade_check.h). They
  // are then sent there.
  std::function<bool()> is_check_pending;
  // Runs `work` (a password hash) on another thread, and then `done` on the event loop unless the service has been
  // destroyed. The service submits one job at a time. If this is null, passwords are hashed on the event loop.
  std::function<void(std::function<void()> work, std::function<void()> done)> run_in_background;
  // Returns random bytes for keys, salts and ids. If null, OpenSSL is used. Simulations set it to be reproducible.
  std::function<std::string(size_t bytes)> random_bytes;
  // The bcrypt cost, at least 4. Hashing takes 66 ms at cost 10, and each increment doubles that.
  unsigned password_cost = 10;
  // Receives audit events, and may be null. Events about refusals are rate-limited.
  std::function<void(const AuditEvent&)> audit;
};

struct ServiceOptions {
  ClusterId cluster;
  // Returns the cluster's generation, which a server may learn only after it has started. Null stands for zero.
  std::function<uint64_t()> generation;
  NodeId self;
  std::string name;
  std::vector<std::string> client_urls;
  std::vector<std::string> peer_urls;
  node::Placement placement;
  // The etcd version that is reported to clients.
  std::string version = "3.6.0";
  // Returns the version with its patch number set to zero, as etcd reports the cluster version.
  [[nodiscard]] std::string cluster_version() const { return version.substr(0, version.rfind('.')) + ".0"; }
  // The configured names and URLs of the other servers. They are used until those servers publish their own.
  std::vector<MemberAttributes> peers;
  // Seeds the choice of lease ids. It must differ between servers and between starts, or ids will collide.
  uint64_t seed = 0;
  // False if the server had never caught up with a leader since it got its data directory, when it started.
  bool had_caught_up = true;
  // /metrics calls the next four functions, and omits the metrics of any that is null.
  std::function<DiskMetrics()> disk;
  std::function<NetworkMetrics()> network;
  std::function<ProcessMetrics()> process;
  std::function<v1::BackupCondition()> backups;
  // /metrics reports these as build information.
  std::string build_version;
  std::string build_commit;
  // Supplies the response to conclave.v1.Cluster.Status, possibly asynchronously. If null, the method is not served.
  StatusProvider status;
  // Returns this server's own view of the cluster, for /metrics. May be null.
  std::function<v1::StatusResponse()> own_view;
  // Supplies the response to conclave.v1.Cluster.Log. If null, the method is not served.
  std::function<v1::LogResponse(uint64_t after)> recent_log;
  PageAccess page_access = PageAccess::kFull;
  // Called when a lock, term or session is taken from its client. May be null.
  std::function<void(const ForcedAction&)> on_forced_action;
  // The interval of watch progress notifications, with etcd's default. Zero disables them.
  Duration watch_progress_interval = std::chrono::minutes(10);
  // The window that namespaces share (admission/fair_writes.h).
  node::WriteWindow::Options fair_window{.period = std::chrono::milliseconds(50)};
  AccessOptions access;
  coordination::CoordinatorOptions sessions;
};

}  // namespace conclave::api
