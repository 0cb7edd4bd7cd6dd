// The server's half of "a client talks to one cluster" (proto/conclave/v1/endpoint.proto): it says which cluster it
// belongs to, and refuses calls that are meant for another.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "base/cluster_name.h"
#include "net/server.h"
#include "raft/raft.h"

namespace conclave::server {

struct ServedCluster {
  ClusterName name;
  NodeId self;
  const raft::Raft* raft = nullptr;  // null until the replica runs
  NodeId replaced_leader;            // the leader before the current one, if it has been silent since
  bool is_stalled = false;
  bool has_time_to_spare = false;
};

// Each returns nothing if the request is for the rest of the server.
[[nodiscard]] std::unique_ptr<net::CallHandler> guard_call(net::ServerCall& call, const ServedCluster& cluster);
[[nodiscard]] std::optional<net::HttpResponse> guard_request(const net::HttpRequest& request,
                                                             const ServedCluster& cluster);

}  // namespace conclave::server
