// Simulates a unary conclave.v1 call that the client cancels without reading the response. The server then withdraws
// the pending operation, while the client may already have retried it on another server.
#pragma once

#include <memory>

#include "base/random.h"
#include "sim/coordination/session_sink.h"
#include "sim/world/world.h"

namespace conclave::sim {

class NodeCluster;

class SessionCall final : public SessionSink, public std::enable_shared_from_this<SessionCall> {
 public:
  SessionCall(World& world, NodeCluster& cluster, Random random, size_t node);
  void begin(const v1::SessionIdentity& identity, const v1::SessionRequest& request);
  // Cancels the call. The server notices after a short delay.
  void end();

  // SessionSink
  void on_response(v1::SessionResponse&& response) override;
  void on_stream_lost() override { stream_ = 0; }

 private:
  // Runs `step` on the server after a delay, unless the server has stopped by then.
  void run_on_server(std::function<void()> step);

  World& world_;
  NodeCluster& cluster_;
  Random random_;
  const size_t node_;
  const uint64_t incarnation_;
  coordination::StreamId stream_ = 0;
  v1::SessionRequest request_;
  bool is_identified_ = false;
};

}  // namespace conclave::sim
