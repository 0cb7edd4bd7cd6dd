#include "api/monitoring/metrics_text.h"

#include <algorithm>
#include <numeric>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <google/protobuf/descriptor.h>

#include "api/cluster/members.h"
#include "api/common/methods.h"
#include "api/namespaces/description.h"
#include "base/metric_label.h"

namespace conclave::api {
namespace {

// The names of status codes as gRPC's Prometheus exporters spell them.
constexpr std::string_view kCodeNames[] = {
    "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
    "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
    "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
    "DataLoss", "Unauthenticated"};
static_assert(std::size(kCodeNames) == Metrics::kGrpcCodeCount);

double seconds(Duration duration) {
  return std::chrono::duration<double>(duration).count();
}

std::string method_labels(const Method& method) {
  const std::string_view path = method.path.substr(1);
  const size_t slash = path.find('/');
  const auto* descriptor = method.descriptor();
  std::string_view type = "unary";
  if (descriptor != nullptr && descriptor->server_streaming()) {
    type = descriptor->client_streaming() ? "bidi_stream" : "server_stream";
  }
  return fmt::format("grpc_type=\"{}\",grpc_service=\"{}\",grpc_method=\"{}\"", type, path.substr(0, slash),
                     path.substr(slash + 1));
}

void add_calls(const Metrics& metrics, std::string& out) {
  std::string started = "# TYPE grpc_server_started_total counter\n";
  std::string handled = "# TYPE grpc_server_handled_total counter\n";
  for (const Method& method : methods()) {
    if (metrics.of(method).started == 0) continue;
    const std::string labels = method_labels(method);
    started += fmt::format("grpc_server_started_total{{{}}} {}\n", labels, metrics.of(method).started);
    for (size_t code = 0; code < Metrics::kGrpcCodeCount; ++code) {
      const uint64_t count = metrics.of(method).requests[code];
      if (count == 0) continue;
      handled += fmt::format("grpc_server_handled_total{{grpc_code=\"{}\",{}}} {}\n", kCodeNames[code], labels, count);
    }
  }
  out += started + handled;
  out += "# TYPE grpc_server_handling_seconds histogram\n";
  for (const Method& method : methods()) {
    const Metrics::LatencyHistogram& latencies = metrics.of(method).latencies;
    const uint64_t all = std::accumulate(latencies.calls.begin(), latencies.calls.end(), uint64_t{0});
    if (all == 0) continue;
    const std::string labels = method_labels(method);
    uint64_t calls = 0;
    for (size_t i = 0; i < std::size(Metrics::kLatencyBounds); ++i) {
      calls += latencies.calls[i];
      out += fmt::format("grpc_server_handling_seconds_bucket{{{},le=\"{}\"}} {}\n", labels,
                         seconds(Metrics::kLatencyBounds[i]), calls);
    }
    out += fmt::format(
        "grpc_server_handling_seconds_bucket{{{0},le=\"+Inf\"}} {1}\ngrpc_server_handling_seconds_sum{{{0}}} {2}\n"
        "grpc_server_handling_seconds_count{{{0}}} {1}\n",
        labels, all, seconds(latencies.sum));
  }
}

void add_disk(const DiskMetrics& disk, node::StorageState storage, std::string& out) {
  const auto add = [&out](std::string_view name, std::string_view help, auto value) {
    out += fmt::format("# HELP conclave_wal_{0} {1}\n# TYPE conclave_wal_{0} gauge\nconclave_wal_{0} {2}\n", name, help,
                       value);
  };
  add("live_bytes", "The size of the log segments that are still needed.", disk.live_bytes);
  add("spare_bytes", "The size of the log segments that are prepared for future writes.", disk.spare_bytes);
  add("full", "1 if the disk has no space for another log segment.", storage == node::StorageState::kLogFull ? 1 : 0);
  out += "# HELP conclave_storage_state 1 for the present state of this server's storage, and 0 for the others.\n";
  out += "# TYPE conclave_storage_state gauge\n";
  using enum node::StorageState;
  for (const node::StorageState state : {kOk, kLow, kNoSnapshotRoom, kLogFull, kFilesLost, kHanging})
    out += fmt::format("conclave_storage_state{{state=\"{}\"}} {}\n", to_string(state), state == storage ? 1 : 0);
  out += "# HELP conclave_wal_write_seconds The duration of the last log write, and of the one in progress.\n";
  out += "# TYPE conclave_wal_write_seconds gauge\n";
  out += fmt::format("conclave_wal_write_seconds{{write=\"last\"}} {}\n", disk.last_write_seconds);
  out += fmt::format("conclave_wal_write_seconds{{write=\"running\"}} {}\n", disk.running_write_seconds);
  // This histogram has etcd's name and buckets. Each sample includes both the write and its sync.
  constexpr std::string_view kName = "etcd_disk_wal_fsync_duration_seconds";
  out += fmt::format("# TYPE {} histogram\n", kName);
  uint64_t writes = 0;
  for (size_t i = 0; i < DiskMetrics::kBucketBoundCount; ++i) {
    writes += disk.writes[i];
    out += fmt::format("{}_bucket{{le=\"{}\"}} {}\n", kName, static_cast<double>(uint64_t{1} << i) / 1000, writes);
  }
  writes += disk.writes[DiskMetrics::kBucketBoundCount];
  out +=
      fmt::format("{0}_bucket{{le=\"+Inf\"}} {1}\n{0}_sum {2}\n{0}_count {1}\n", kName, writes, disk.write_seconds_sum);
}

void add_peers(NodeId self, const std::vector<net::PeerLinkState>& peers, std::string& out) {
  const auto each = [&](std::string_view name, std::string_view kind, std::string_view help, auto value) {
    out += fmt::format("# HELP {0} {2}\n# TYPE {0} {1}\n", name, kind, help);
    for (const net::PeerLinkState& peer : peers) {
      out += fmt::format("{}{{peer=\"{:x}\"}} {}\n", name, peer.id.value(), value(peer));
    }
  };
  using State = net::PeerLinkState;
  each("conclave_peer_connected", "gauge", "1 if the link to that server is up.",
       [](const State& peer) { return peer.connected ? 1 : 0; });
  each("conclave_peer_frames_sent_total", "counter", "Frames sent to that server.",
       [](const State& peer) { return peer.frames_sent; });
  each("conclave_peer_frames_dropped_total", "counter", "Frames for that server that were dropped.",
       [](const State& peer) { return peer.frames_dropped; });
  each("conclave_peer_refusals_total", "counter", "Connections to that server that were refused.",
       [](const State& peer) { return peer.refusals; });
  each("conclave_peer_corruptions_total", "counter", "Links from that server that carried corrupt data.",
       [](const State& peer) { return peer.corrupt_link_count; });
  each("conclave_peer_impostors_total", "counter",
       "Links that claimed to be from that server but had the certificate of another.",
       [](const State& peer) { return peer.impostor_link_count; });
  // The next metrics have etcd's names and labels.
  out += "# TYPE etcd_network_peer_sent_bytes_total counter\n";
  for (const State& peer : peers) {
    out += fmt::format("etcd_network_peer_sent_bytes_total{{To=\"{:x}\"}} {}\n", peer.id.value(), peer.bytes_sent);
  }
  out += "# TYPE etcd_network_peer_received_bytes_total counter\n";
  for (const State& peer : peers) {
    out += fmt::format("etcd_network_peer_received_bytes_total{{From=\"{:x}\"}} {}\n", peer.id.value(),
                       peer.bytes_received);
  }
  out += "# TYPE etcd_network_peer_sent_failures_total counter\n";
  for (const State& peer : peers) {
    out +=
        fmt::format("etcd_network_peer_sent_failures_total{{To=\"{:x}\"}} {}\n", peer.id.value(), peer.frames_dropped);
  }
  out += "# TYPE etcd_network_peer_received_failures_total counter\n";
  for (const State& peer : peers) {
    out += fmt::format("etcd_network_peer_received_failures_total{{From=\"{:x}\"}} {}\n", peer.id.value(),
                       peer.corrupt_link_count);
  }
  const auto of_pair = [&](std::string_view name, std::string_view kind, auto value) {
    out += fmt::format("# TYPE {} {}\n", name, kind);
    for (const State& peer : peers) {
      out += fmt::format("{}{{Local=\"{:x}\",Remote=\"{:x}\"}} {}\n", name, self.value(), peer.id.value(), value(peer));
    }
  };
  of_pair("etcd_network_active_peers", "gauge", [](const State& peer) { return peer.connected ? 1 : 0; });
  of_pair("etcd_network_disconnected_peers_total", "counter", [](const State& peer) { return peer.break_count; });
}

void add_round_trips(const std::vector<RoundTripMetrics>& peers, std::string& out) {
  constexpr std::string_view kName = "etcd_network_peer_round_trip_time_seconds";
  out += fmt::format("# TYPE {} histogram\n", kName);
  for (const RoundTripMetrics& peer : peers) {
    uint64_t counted = 0;
    for (size_t i = 0; i < RoundTripMetrics::kBucketBoundCount; ++i) {
      counted += peer.counts[i];
      out += fmt::format("{}_bucket{{To=\"{:x}\",le=\"{}\"}} {}\n", kName, peer.peer.value(),
                         seconds(RoundTripMetrics::kFirstBucketBound * (int64_t{1} << i)), counted);
    }
    out += fmt::format(
        "{0}_bucket{{To=\"{1:x}\",le=\"+Inf\"}} {2}\n{0}_sum{{To=\"{1:x}\"}} {3}\n{0}_count{{To=\"{1:x}\"}} {2}\n",
        kName, peer.peer.value(), peer.count(), seconds(peer.sum));
  }
}

void add_backups(const v1::BackupCondition& backups, std::string& out) {
  const auto add = [&out](std::string_view name, std::string_view help, const std::string& value) {
    out += fmt::format("# HELP {0} {1}\n# TYPE {0} gauge\n{0} {2}\n", name, help, value);
  };
  const auto in_seconds = [](uint64_t ms) { return fmt::format("{:.3f}", static_cast<double>(ms) / 1000); };
  add("conclave_backup_age_seconds", "The age of this server's last good scheduled backup; +Inf if it has none.",
      backups.has_age_ms() ? in_seconds(backups.age_ms()) : "+Inf");
  add("conclave_backup_interval_seconds", "The value of --backup-every.", in_seconds(backups.every_ms()));
}

void add_certificates(const std::vector<CertificateMetrics>& certificates, std::string& out) {
  if (certificates.empty()) return;
  const auto add = [&](std::string_view name, std::string_view help, int64_t CertificateMetrics::* time) {
    out += fmt::format("# HELP {0} {1}\n# TYPE {0} gauge\n", name, help);
    for (const CertificateMetrics& each : certificates) {
      out += fmt::format("{}{{port=\"{}\",file=\"{}\"}} {}\n", name, each.port, escape_label(each.file), each.*time);
    }
  };
  add("conclave_certificate_end_seconds", "The earliest expiry in a certificate file, in Unix time.",
      &CertificateMetrics::ends);
  add("conclave_certificate_begin_seconds", "When the certificate that expires first became valid, in Unix time.",
      &CertificateMetrics::begins);
}

void add_network(NodeId self, const NetworkMetrics& network, std::string& out) {
  const auto head = [&out](std::string_view name, std::string_view kind, std::string_view help) {
    out += fmt::format("# HELP conclave_{0} {1}\n# TYPE conclave_{0} {2}\n", name, help, kind);
  };
  head("connections", "gauge", "Open client connections.");
  out += fmt::format("conclave_connections {}\n", network.connections);
  head("connections_max", "gauge", "The limit on client connections.");
  out += fmt::format("conclave_connections_max {}\n", network.connections_max);
  const auto count = [&](std::string_view name, std::string_view help, uint64_t net::PortCounts::* value) {
    head(name, "counter", help);
    out += fmt::format("conclave_{0}{{port=\"client\"}} {1}\nconclave_{0}{{port=\"peer\"}} {2}\n", name,
                       network.client.*value, network.peer.*value);
  };
  count("connections_accepted_total", "Accepted connections.", &net::PortCounts::accepted);
  count("connections_refused_total", "Connections refused because of the limit.", &net::PortCounts::refused);
  count("connections_evicted_total", "Idle connections closed to make room for new ones.", &net::PortCounts::evicted);
  count("connections_timed_out_total", "Connections closed because the other side was too slow to start or to read.",
        &net::PortCounts::timeouts);
  head("tls_handshakes_total", "counter", "TLS handshakes with clients, by outcome.");
  out += fmt::format("conclave_tls_handshakes_total{{end=\"done\"}} {}\n", network.tls.handshakes);
  out += fmt::format("conclave_tls_handshakes_total{{end=\"failed\"}} {}\n", network.tls.failures);
  count("accept_failures_total", "Connections that failed for lack of file descriptors or memory.",
        &net::PortCounts::failures);
  out += fmt::format("# TYPE {0} counter\n{0} {1}\n", "etcd_network_client_grpc_received_bytes_total",
                     network.client.bytes_received);
  out += fmt::format("# TYPE {0} counter\n{0} {1}\n", "etcd_network_client_grpc_sent_bytes_total",
                     network.client.bytes_sent);
  add_peers(self, network.peers, out);
  add_round_trips(network.round_trips, out);
  add_certificates(network.certificates, out);
}

void add_sessions(const SessionsHost& host, std::string& out) {
  const auto add = [&out](std::string_view name, std::string_view help, auto value) {
    out += fmt::format("# HELP conclave_{0} {1}\n# TYPE conclave_{0} gauge\nconclave_{0} {2}\n", name, help, value);
  };
  add("session_streams", "Open session streams, including those of unary calls.", host.coordinator().streams());
  add("sessions_attached", "Sessions attached to this server.", host.coordinator().attached());
  add("elections_without_leader", "Elections that are observed here and have no leader.",
      host.streams().vacant_election_count());
  out += "# HELP conclave_sessions_handed_over_total Sessions redirected because this server was lagging.\n";
  out += fmt::format("# TYPE {0} counter\n{0} {1}\n", "conclave_sessions_handed_over_total",
                     host.coordinator().redirected_sessions());
  add("session_held_bytes", "The unread responses of session streams with slow clients.",
      host.streams().backlog_bytes());
  out += "# HELP conclave_session_operations_total Session operations at this server, by kind and outcome.\n";
  out += "# TYPE conclave_session_operations_total counter\n";
  for (const auto& [kind, outcomes] : host.streams().outcomes()) {
    const std::string& operation = v1::SessionRequest::descriptor()->FindFieldByNumber(kind)->name();
    for (const auto& [outcome, count] : outcomes) {
      out += fmt::format("conclave_session_operations_total{{operation=\"{}\",outcome=\"{}\"}} {}\n", operation,
                         outcome, count);
    }
  }
}

void add_access(Context& context, std::string& out) {
  const Metrics& metrics = context.metrics();
  out += fmt::format("# HELP {0} 1 if access control is enabled.\n# TYPE {0} gauge\n{0} {1}\n", "conclave_auth_enabled",
                     context.gate().rules().enabled() ? 1 : 0);
  out += fmt::format(
      "# HELP {0} Login attempts, by outcome.\n# TYPE {0} counter\n"
      "{0}{{outcome=\"ok\"}} {1}\n{0}{{outcome=\"wrong\"}} {2}\n{0}{{outcome=\"throttled\"}} {3}\n",
      "conclave_auth_logins_total", metrics.logins_accepted, metrics.logins_wrong_password, metrics.logins_throttled);
  constexpr std::string_view kRefusals = "conclave_auth_refusals_total";
  out += fmt::format("# HELP {0} Requests that access control refused, by method.\n# TYPE {0} counter\n", kRefusals);
  for (const Method& method : methods()) {
    if (metrics.of(method).denials == 0) continue;
    out += fmt::format("{}{{method=\"{}\"}} {}\n", kRefusals, method.path.substr(1), metrics.of(method).denials);
  }
}

void add_leaders_view(const v1::StatusResponse& view, std::string& out) {
  out += fmt::format("# HELP {0} Further servers that can fail without losing the quorum.\n# TYPE {0} gauge\n{0} {1}\n",
                     "conclave_failures_tolerated", view.failures_tolerated());
  constexpr std::string_view kBehind = "conclave_entries_behind";
  out +=
      fmt::format("# HELP {0} Entries of the leader's log that a server has not stored.\n# TYPE {0} gauge\n", kBehind);
  for (const v1::ServerStatus& server : view.servers()) {
    if (!server.has_entries_behind()) continue;
    out += fmt::format("{}{{peer=\"{}\",name=\"{}\"}} {}\n", kBehind, server.id(), escape_label(server.name()),
                       server.entries_behind());
  }
}

void add_build(const ServiceOptions& options, std::string& out) {
  out += fmt::format(
      "# HELP conclave_build_info The version and commit of this server.\n# TYPE conclave_build_info gauge\n"
      "conclave_build_info{{version=\"{}\",commit=\"{}\"}} 1\n",
      options.build_version, options.build_commit);
}

// These use the standard names of Prometheus' client libraries. `etcdctl check datascale` reads the resident memory.
void add_process(const ProcessMetrics& process, std::string& out) {
  const auto add = [&out](std::string_view name, std::string_view kind, auto value) {
    out += fmt::format("# TYPE {0} {1}\n{0} {2}\n", name, kind, value);
  };
  add("process_cpu_seconds_total", "counter", process.cpu_seconds);
  add("process_resident_memory_bytes", "gauge", process.resident_bytes);
  add("process_virtual_memory_bytes", "gauge", process.virtual_bytes);
  add("process_start_time_seconds", "gauge", process.start_unix_seconds);
  add("process_max_fds", "gauge", process.descriptors_max);
  add("os_fd_limit", "gauge", process.descriptors_max);
  add("process_open_fds", "gauge", process.descriptors_open);
  add("os_fd_used", "gauge", process.descriptors_open);
  out += "# HELP conclave_log_lines_dropped_total Log lines dropped because the output was too slow.\n";
  add("conclave_log_lines_dropped_total", "counter", process.log_lines_dropped);
  out += "# HELP conclave_memory_limit_bytes The memory that the cgroup, the machine or --memory-mib allows.\n";
  add("conclave_memory_limit_bytes", "gauge", process.memory_limit_bytes);
  out +=
      "# HELP conclave_memory_needed_bytes The memory to plan for with this quota and history, or 0 without a quota.\n";
  add("conclave_memory_needed_bytes", "gauge", process.memory_needed_bytes);
}

// Adds the metrics that etcd's dashboards and alerts expect, as far as they have the same meaning here.
void add_etcd_compatible_metrics(Context& context, std::string& out) {
  const auto add = [&out](std::string_view name, std::string_view kind, auto value) {
    out += fmt::format("# TYPE etcd_{0} {1}\netcd_{0} {2}\n", name, kind, value);
  };
  const node::Replica& replica = context.replica();
  keyspace::Keyspace& keyspace = context.keyspace();
  const Metrics& metrics = context.metrics();
  add("server_has_leader", "gauge", context.role().has_leader() ? 1 : 0);
  add("server_is_leader", "gauge", context.role().is_leader() ? 1 : 0);
  add("server_is_learner", "gauge", replica.raft().status().voter ? 0 : 1);
  add("server_leader_changes_seen_total", "counter", metrics.leader_changes);
  add("server_proposals_committed_total", "gauge", replica.raft().status().commit.value());
  add("server_proposals_applied_total", "gauge", replica.applied().value());
  add("server_proposals_pending", "gauge", replica.writes_pending());
  add("server_proposals_failed_total", "counter", metrics.writes_failed);
  add("server_learner_promote_successes", "counter", metrics.learner_promotions);
  out += "# TYPE etcd_server_learner_promote_failures counter\n";
  for (const auto& [error, count] : metrics.learner_promotions_refused) {
    out += fmt::format("etcd_server_learner_promote_failures{{Reason=\"{}\"}} {}\n", error_text(error), count);
  }
  add("server_health_success", "counter", metrics.health_successes);
  add("server_health_failures", "counter", metrics.health_failures);
  out += fmt::format("# TYPE etcd_server_version gauge\netcd_server_version{{server_version=\"{}\"}} 1\n",
                     context.options().version);
  out += fmt::format("# TYPE etcd_server_id gauge\netcd_server_id{{server_id=\"{:x}\"}} 1\n",
                     context.options().self.value());
  add("mvcc_db_total_size_in_bytes", "gauge", keyspace.store().used_bytes());
  add("mvcc_db_total_size_in_use_in_bytes", "gauge", keyspace.store().used_bytes());
  add("server_quota_backend_bytes", "gauge", context.alarms().quota_bytes());
  const keyspace::KeyRange everything{.kind = keyspace::KeyRange::Kind::kFrom};
  add("debugging_mvcc_keys_total", "gauge", keyspace.store().tree().totals(everything).live_keys);
  add("debugging_mvcc_watcher_total", "gauge", context.streams().watchers());
  add("debugging_mvcc_watch_stream_total", "gauge", context.streams().size());
  add("debugging_mvcc_slow_watcher_total", "gauge", keyspace.watch_hub().lagging_watchers());
  add("debugging_mvcc_current_revision", "gauge", keyspace.revision().value());
  add("debugging_mvcc_compact_revision", "gauge", keyspace.compacted_revision());
  add("debugging_server_lease_expired_total", "counter", replica.counters().leases_expired);
  add_calls(metrics, out);
}

}  // namespace

std::string metrics_text(Context& context, const SessionsHost& sessions) {
  std::string out;
  const auto add = [&out](std::string_view name, std::string_view kind, std::string_view help, auto value) {
    out += fmt::format("# HELP conclave_{0} {1}\n# TYPE conclave_{0} {2}\nconclave_{0} {3}\n", name, help, kind, value);
  };
  add_build(context.options(), out);
  const node::Replica& replica = context.replica();
  const raft::Status status = replica.raft().status();
  keyspace::Keyspace& keyspace = context.keyspace();
  add("raft_term", "gauge", "The newest Raft term that this server knows.", status.term.value());
  add("raft_commit_index", "gauge", "The last log entry that is known to be committed.", status.commit.value());
  add("raft_applied_index", "gauge", "The last log entry that this server has applied.", replica.applied().value());
  add("raft_is_leader", "gauge", "1 if this server leads.", context.role().is_leader() ? 1 : 0);
  add("raft_has_leader", "gauge", "1 if a leader is known.", context.role().has_leader() ? 1 : 0);
  add("raft_is_lagging", "gauge", "1 if this server is more than a second behind the leader.",
      replica.is_lagging(context.now()) ? 1 : 0);
  add("raft_is_replica", "gauge", "1 if this server serves clients but does not vote.",
      replica.is_serving_replica(context.options().self) ? 1 : 0);
  const node::UpkeepRecord& upkeep = replica.membership_controller().record();
  add("spares", "gauge", "Replicas that may replace a voter, whether they are up or not.", count_spares(replica));
  add("spares_used_up", "gauge", "1 if a spare has replaced a voter and none is left.",
      has_used_up_spares(replica) ? 1 : 0);
  add("voters_replaced_total", "counter", "Voters that the cluster has replaced with a spare.", upkeep.swap_count);
  add("stop_permits", "gauge", "Members that have a permit to stop.", upkeep.permits.size());
  add("stop_permits_overdue", "gauge", "Permits to stop that have lasted longer than planned.",
      std::ranges::count_if(upkeep.permits, [&](const node::StopPermit& permit) {
        return replica.membership_controller().health().is_overdue(permit);
      }));
  const Duration lag = replica.lag(context.now());
  add("raft_lag_seconds", "gauge",
      "How long ago this server last had all that the leader had; +Inf if not since its start.",
      lag == Duration::max() ? "+Inf" : fmt::format("{:.3f}", std::chrono::duration<double>(lag).count()));
  add("writes_pending", "gauge", "Writes that wait for a leader or for their commit.", replica.writes_pending());
  add("write_window_bytes", "gauge", "How many bytes of large writes may be in flight from this server.",
      replica.write_window_bytes(context.now()));
  add("bulk_write_bytes_waiting", "gauge", "Large writes that wait for room in the window.",
      replica.bulk_write_bytes_waiting());
  add("memory_pressure", "gauge", "1 if new data is refused for lack of memory, and 2 if new claims are too.",
      static_cast<int>(context.gate().memory_pressure()));
  const node::ReplicaCounters& counters = replica.counters();
  add("entries_applied_total", "counter", "Log entries that this server has applied.", counters.entries_applied);
  add("writes_proposed_total", "counter", "Client writes that this server has proposed.", counters.writes_proposed);
  add("writes_forwarded_total", "counter", "Client writes that this server has forwarded to the leader.",
      counters.writes_forwarded);
  add("frames_refused_total", "counter", "Malformed frames from other servers.", counters.frames_refused);
  out += "# HELP conclave_messages_refused_total Refused Raft messages, by reason.\n";
  out += "# TYPE conclave_messages_refused_total counter\n";
  for (const auto& [refusal, count] : counters.messages_refused) {
    out += fmt::format("conclave_messages_refused_total{{reason=\"{}\"}} {}\n", raft::to_string(refusal), count);
  }
  add("feature_level", "gauge", "The level of formats and commands that the cluster may use.", replica.feature_level());
  add("snapshots_taken_total", "counter", "Snapshots that this server has written.", counters.snapshots_taken);
  add("snapshots_installed_total", "counter", "Snapshots received from a peer.", counters.snapshots_installed);
  add("leases_expired_total", "counter", "Leases that this server has expired as the leader.", counters.leases_expired);
  const keyspace::KeyRange everything{.kind = keyspace::KeyRange::Kind::kFrom};
  add("keys", "gauge", "Existing keys.", keyspace.store().tree().totals(everything).live_keys);
  add("revision", "gauge", "The current revision.", keyspace.revision().value());
  add("compacted_revision", "gauge", "The oldest readable revision, or -1 if none was compacted.",
      keyspace.compacted_revision());
  add("store_bytes", "gauge", "Memory used by keys, values and their history.", keyspace.store().used_bytes());
  add("history_bytes", "gauge", "Memory used by replaced values and deleted keys.", keyspace.store().history_bytes());
  if (const std::optional<uint64_t> free = replica.disk_budget().free_bytes()) {
    add("disk_free_bytes", "gauge", "The free space on the disk of the data directory.", *free);
    add("disk_missing_bytes", "gauge", "The space that should be added to that disk, or 0 if it has enough.",
        replica.disk_budget().missing_bytes());
  }
  add("leases", "gauge", "Existing leases, including those of sessions.", keyspace.tables().leases().size());
  out += "# HELP conclave_alarms Active alarms, by kind.\n# TYPE conclave_alarms gauge\n";
  for (const AlarmKind kind : {AlarmKind::kNoSpace, AlarmKind::kCorrupt}) {
    const auto count = std::ranges::count(context.alarms().active(), kind, &Alarm::kind);
    out += fmt::format("conclave_alarms{{kind=\"{}\"}} {}\n", to_string(kind), count);
  }
  add("watchers", "gauge", "Watchers on all streams.", context.streams().watchers());
  add("watchers_behind", "gauge", "Watchers that are catching up from the history, or whose client does not read.",
      context.streams().watchers() - keyspace.watch_hub().synced_watchers());
  add("watch_streams", "gauge", "Open watch streams.", context.streams().size());
  add("calls_open", "gauge", "Calls in progress.", context.metrics().calls_open);
  add("snapshots_open", "gauge", "Snapshots being sent to clients.", context.metrics().snapshots_open);
  add("calls_cancelled_total", "counter", "Calls that their client cancelled.", context.metrics().calls_cancelled);
  out += "# HELP conclave_requests_total Completed calls, by method and gRPC code.\n";
  out += "# TYPE conclave_requests_total counter\n";
  for (const Method& method : methods()) {
    for (size_t code = 0; code < Metrics::kGrpcCodeCount; ++code) {
      const uint64_t count = context.metrics().of(method).requests[code];
      if (count == 0) continue;
      out +=
          fmt::format("conclave_requests_total{{method=\"{}\",code=\"{}\"}} {}\n", method.path.substr(1), code, count);
    }
  }
  add("quota_used_bytes", "gauge", "Memory that counts against the quota.", live_bytes(keyspace));
  if (context.role().is_leader() && context.options().own_view) add_leaders_view(context.options().own_view(), out);
  add_access(context, out);
  add_namespace_metrics(context, out);
  add_sessions(sessions, out);
  sessions.coordinator().add_metrics(keyspace.store(), context.now(), out);
  if (context.options().disk) add_disk(context.options().disk(), replica.storage_state(context.now()), out);
  if (context.options().network) add_network(context.options().self, context.options().network(), out);
  if (context.options().process) add_process(context.options().process(), out);
  if (context.options().backups) add_backups(context.options().backups(), out);
  add_etcd_compatible_metrics(context, out);
  return out;
}

}  // namespace conclave::api
