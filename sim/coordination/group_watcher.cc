#include "sim/coordination/group_watcher.h"

#include <utility>

#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kMeanFaultInterval = seconds(3);

}  // namespace

GroupWatcher::GroupWatcher(World& world, NodeCluster& cluster, GroupCheck& check, Random random, std::string group)
    : world_(world), cluster_(cluster), check_(check), random_(random), state_{.group = std::move(group)} {}

void GroupWatcher::start() {
  connect();
  schedule_fault();
}

void GroupWatcher::begin_liveness_phase() {
  faults_stopped_ = true;
  switch_server();
}

void GroupWatcher::connect() {
  if (std::exchange(is_connecting_, true)) return;
  world_.scheduler().schedule(world_.now() + random_.exponential(milliseconds(100)), [this] {
    is_connecting_ = false;
    server_ = cluster_.pick_server(server_);
    // Start over at random, and always if the full member list was only partly received.
    if (state_.is_partial || random_.chance(1, 6)) state_ = {.group = state_.group};
    v1::WatchGroup request;
    request.set_group(state_.group);
    request.set_number(state_.number);
    call_ = cluster_.open_stream(
        server_, "/conclave.v1.Groups/Watch", request,
        [this](const std::string& message) { check_.note_received(state_, parse_answer<v1::GroupChange>(message)); },
        [this] { switch_server(); });
  });
}

void GroupWatcher::switch_server() {
  cluster_.cancel(std::exchange(call_, 0));
  connect();
}

void GroupWatcher::schedule_fault() {
  world_.scheduler().schedule(world_.now() + random_.exponential(kMeanFaultInterval), [this] {
    if (faults_stopped_) return;
    if (random_.coin()) {
      switch_server();
    } else {
      // Stop reading for a while.
      cluster_.set_client_reading(call_, false);
      world_.scheduler().schedule(world_.now() + random_.exponential(seconds(1)),
                                  [this, call = call_] { cluster_.set_client_reading(call, true); });
    }
    schedule_fault();
  });
}

}  // namespace conclave::sim
