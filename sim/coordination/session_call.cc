#include "sim/coordination/session_call.h"

#include <utility>

#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

constexpr Duration kDelayMin = std::chrono::microseconds(50);
constexpr Duration kDelayMean = std::chrono::milliseconds(1);

}  // namespace

SessionCall::SessionCall(World& world, NodeCluster& cluster, Random random, size_t node)
    : world_(world),
      cluster_(cluster),
      random_(random),
      node_(node),
      incarnation_(world.machine(node).gate.incarnation()) {}

void SessionCall::run_on_server(std::function<void()> step) {
  if (!world_.is_running(node_) || world_.machine(node_).gate.incarnation() != incarnation_) return;
  const Instant at = world_.now() + kDelayMin + random_.exponential(kDelayMean);
  world_.scheduler().schedule(world_.machine(node_).gate, at,
                              [self = shared_from_this(), step = std::move(step)] { step(); });
}

void SessionCall::begin(const v1::SessionIdentity& identity, const v1::SessionRequest& request) {
  request_ = request;
  // A unary call does not say whether it is a retry, so it is always treated as one.
  request_.set_again(true);
  run_on_server([this, identity] {
    stream_ = cluster_.server(node_)->open_session_stream(shared_from_this());
    if (stream_ != 0) cluster_.server(node_)->identify_session(stream_, identity);
  });
}

void SessionCall::on_response(v1::SessionResponse&& response) {
  if (is_identified_ || !response.has_attached()) return;
  is_identified_ = true;
  run_on_server([this] {
    if (stream_ != 0) cluster_.server(node_)->send_session_request(stream_, request_);
  });
}

void SessionCall::end() {
  run_on_server([this] {
    const coordination::StreamId stream = std::exchange(stream_, 0);
    if (stream == 0) return;
    const SessionId session(static_cast<uint64_t>(request_.session()));
    cluster_.server(node_)->withdraw_session_request(stream, session, request_.sequence());
    cluster_.server(node_)->close_session_stream(stream);
  });
}

}  // namespace conclave::sim
