// Serves conclave.v1.Cluster.Status before the cluster is initialised, when there is no replica yet. The server
// supplies the status through a callback.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "conclave/v1/cluster.pb.h"
#include "net/server.h"

namespace conclave::api {

using StatusProvider = std::function<void(std::function<void(const v1::StatusResponse&)> answer)>;

[[nodiscard]] std::unique_ptr<net::CallHandler> make_cluster_status_call(net::ServerCall& wire,
                                                                         const StatusProvider& ask);

// Converts a message to JSON in the same format as the HTTP API.
[[nodiscard]] std::string json_of(const google::protobuf::Message& message);

}  // namespace conclave::api
