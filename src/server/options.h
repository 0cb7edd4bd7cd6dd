// The settings with which a server starts.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/error.h"
#include "keyspace/history_budget.h"
#include "net/server.h"
#include "net/tcp/address.h"
#include "net/tls/tls.h"
#include "timeline/limits.h"
#include "wal/segment_size.h"

namespace conclave::server {

inline constexpr uint16_t kPeerPortDefault = 2380;

// An address to listen on. Port 0 selects a free port.
struct Address {
  std::string host = "127.0.0.1";
  uint16_t port = 0;
  [[nodiscard]] std::string text() const { return net::Address{.host = host, .port = port}.text(); }
};
// Parses "HOST:PORT" or a bare port. Fails with kInvalidArgument.
[[nodiscard]] Result<Address> parse_address(std::string_view text);

inline constexpr Duration kWatchProgressIntervalMin = std::chrono::milliseconds(100);

enum class ConsoleMode : uint8_t {
  kAutomatic,  // full on loopback or with access control, and read-only otherwise
  kFull,
  kReadOnly,
  kOff,
};

struct BackupOptions {
  std::string directory;  // empty if the server makes no backups
  Duration every = std::chrono::hours(1);
  uint64_t keep = 24;
};

struct ServerOptions {
  std::string name = "default";
  std::string zone;
  uint64_t leader_priority = 0;
  std::string data = "conclave-data";
  Address client_listen{.port = 2379};
  // The URLs advertised to clients, as "http://HOST:PORT,...". If empty, they derive from the listen address
  // (client_urls.h).
  std::string client_advertise;
  // Host names that browsers may use, in addition to those of `client_listen` and `client_advertise`
  // (net/http/origin_guard.h).
  std::vector<std::string> allowed_hosts;
  ConsoleMode console = ConsoleMode::kAutomatic;
  // If set, the console's files are read from this directory instead of from the binary.
  std::string console_directory;
  // An extra port that serves only health checks and metrics over plain HTTP, for probes without a certificate.
  std::optional<Address> ops_listen;
  // The address of the peer port. It defaults to this server's entry in `join`, or else to kPeerPortDefault on
  // loopback.
  std::optional<Address> peer_listen;
  // The names and peer addresses of all servers, including this one; empty for a single server. Once the cluster
  // exists, the list is only a hint for finding the current members.
  std::string join;
  // The id, in hex, of a running cluster to which this server was added. It is needed only at the first start.
  std::string cluster;
  // A port without a certificate uses plaintext. Clients must present a certificate if a client CA is set. With TLS, a
  // peer must always present a certificate that names it.
  net::TlsFiles client_tls;
  net::TlsFiles peer_tls;
  // The etcd version that is reported to etcd clients.
  std::string etcd_version = "3.6.0";
  bool insecure_plaintext = false;  // allows plaintext on addresses other than loopback
  bool allow_anonymous = false;     // see AnonymousClients in plan.h
  net::KeepAlive keep_alive;        // applies to client connections
  // How often idle watches get etcd's progress notifications. It is zero to disable them, or at least
  // kWatchProgressIntervalMin.
  Duration watch_progress_interval = std::chrono::minutes(10);
  uint64_t segment_bytes = wal::kSegmentBytesDefault;  // of a new log
  uint64_t snapshot_threshold_bytes = uint64_t{64} << 20;
  // If not zero, this replaces the memory limit of the cgroup or the machine.
  uint64_t memory_limit_bytes = 0;
  // Controls the automatic compaction of old revisions.
  keyspace::HistoryBudget::Options history;
  timeline::Limits timeline;
  BackupOptions backups;
};

}  // namespace conclave::server
