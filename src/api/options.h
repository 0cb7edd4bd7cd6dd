// What the API's service is told when it is made.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "api/cluster_status.h"
#include "api/metrics.h"
#include "base/time.h"
#include "base/types.h"

namespace conclave::api {

// A server as clients see it in member lists.
struct MemberAttributes {
  NodeId id;
  std::string name;
  std::vector<std::string> peer_urls;
  std::vector<std::string> client_urls;
};

// Somebody's, who ends what is another's.
struct Decision {
  std::string_view event;  // "lock_forced", "session_killed"
  std::string name;        // the lock's; of a session its number
  int64_t token = 0;       // zero: none
  std::string reason;
  std::string caller;  // HOST:PORT
};

// One line of the audit trail. It never holds a value, a password or a token; its texts are the client's bytes.
struct AuditEvent {
  std::string user;       // empty: the call named no known user
  std::string address;    // HOST:PORT
  std::string_view call;  // the method's path
  std::string range;      // the keys, user, role or member that the call was about; may be empty
  // "done", "failed" or "unknown" if the call was allowed; otherwise "denied", "unauthenticated" or "wrong_password".
  std::string_view verdict;
};

struct AccessOptions {
  // Runs `work`, which hashes a password, off the loop, and later `done` on the loop, but not after the service is
  // destroyed. The service submits one job at a time. If null, passwords are hashed on the loop.
  std::function<void(std::function<void()> work, std::function<void()> done)> run_in_background;
  // Makes keys, salts and ids. If null, they come from OpenSSL; a simulation sets it to repeat its runs.
  std::function<std::string(size_t bytes)> random_bytes;
  // bcrypt's: each step doubles the time, which is 66 ms at 10. At least 4.
  unsigned password_cost = 10;
  // May be null. The service limits the rate of the events about refusals.
  std::function<void(const AuditEvent&)> audit;
};

struct ServiceOptions {
  ClusterId cluster;
  NodeId self;
  std::string name;
  std::vector<std::string> client_urls;
  std::vector<std::string> peer_urls;
  // What clients are told they talk to: etcd's version whose API this is.
  std::string version = "3.6.0";
  // The version all members speak: the same without its patch.
  [[nodiscard]] std::string cluster_version() const { return version.substr(0, version.rfind('.')) + ".0"; }
  // Of the other servers, as configuration knows them; what they publish themselves is preferred.
  std::vector<MemberAttributes> peers;
  // Chooses lease ids: different on every server and every start, or grants collide.
  uint64_t seed = 0;
  // Asked by /metrics. May be null: nothing is told of the disk then.
  std::function<DiskMetrics()> disk;
  // Likewise.
  std::function<NetworkMetrics()> network;
  std::function<ProcessMetrics()> process;
  // Of the build, for /metrics.
  std::string build_version;
  std::string build_commit;
  // How the cluster stands (conclave.v1.Cluster.Status); may answer later. Null: not served.
  AskStatus status;
  // Told of what people decide over others' claims. May be null.
  std::function<void(const Decision&)> decided;
  // etcd's. Zero: no notes.
  Duration watch_progress_interval = std::chrono::minutes(10);
  AccessOptions access;
};

}  // namespace conclave::api
