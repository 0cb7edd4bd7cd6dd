// Serves Maintenance.Snapshot, which streams the state at one log index. The content has our own format
// (docs/internals/formats/keyspace-snapshot.md) inside etcd's framing (snapshot_frame.h).
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_snapshot_call(Context& context, net::ServerCall& wire);

}  // namespace conclave::api
