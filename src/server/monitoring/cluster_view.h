// Builds the cluster status as this server sees it: the state of each server, and the resulting findings (findings.h).
#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "api/admission/alarms.h"
#include "api/common/metrics.h"
#include "conclave/v1/cluster.pb.h"
#include "net/peer/peer_links.h"
#include "node/replica.h"
#include "server/data/identity.h"
#include "server/formation/generation.h"
#include "server/monitoring/findings.h"
#include "server/monitoring/status_exchange.h"
#include "server/peers/peer_directory.h"

namespace conclave::server {

struct ViewInputs {
  Instant now;
  int64_t wall_seconds = 0;
  const Identity& identity;
  const node::Replica* replica = nullptr;  // null until the replica has started
  StartupWait waits_for = StartupWait::kNothing;
  const PeerDirectory& peers;
  std::span<const net::PeerLinkState> links;
  std::span<const api::RoundTripMetrics> round_trips;
  const StatusExchange& status_exchange;
  const Generation& generation;
  v1::ServerCondition own;
  std::span<const api::Alarm> alarms;
  MemoryCondition memory{};
};
[[nodiscard]] v1::StatusResponse build_cluster_view(const ViewInputs& inputs);

}  // namespace conclave::server
