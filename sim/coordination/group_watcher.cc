#include "sim/coordination/group_watcher.h"

#include <utility>

#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kMeanFaultInterval = seconds(3);

}  // namespace

void GroupCall::send_to_client(std::function<void()> step) {
  last_arrival_ = std::max(last_arrival_, world_.now() + microseconds(50) + random_.exponential(microseconds(300)));
  world_.scheduler().schedule(last_arrival_, [self = shared_from_this(), step = std::move(step)] {
    if (self->client_ != nullptr) step();
  });
}

void GroupCall::send(std::string message) {
  v1::GroupChange change;
  ASSERT(change.ParseFromString(message));
  send_to_client([this, change = std::move(change)] { client_->on_group_change(change); });
}

void GroupCall::finish(const net::GrpcStatus&) {
  is_finished_ = true;
  send_to_client([this] { client_->on_group_call_ended(); });
}

void GroupCall::begin(std::unique_ptr<net::CallHandler> handler, const v1::WatchGroup& request) {
  handler_ = std::move(handler);
  handler_->on_message(request.SerializeAsString());
}

void GroupCall::end() {
  if (handler_ != nullptr && !is_finished_) handler_->on_cancel();
  handler_.reset();
  if (!std::exchange(is_finished_, true)) send_to_client([this] { client_->on_group_call_ended(); });
}

void GroupCall::set_client_reading(bool read) {
  if (std::exchange(is_client_reading_, read) == read || !read || handler_ == nullptr || is_finished_) return;
  handler_->on_drained();
}

GroupWatcher::GroupWatcher(World& world, NodeCluster& cluster, GroupCheck& check, Random random, std::string group)
    : world_(world), cluster_(cluster), check_(check), random_(random), state_{.group = std::move(group)} {}

GroupWatcher::~GroupWatcher() {
  if (call_) call_->forget_client();
}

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
    call_ = std::make_shared<GroupCall>(world_, random_.fork(), *this);
    v1::WatchGroup request;
    request.set_group(state_.group);
    request.set_number(state_.number);
    NodeServer* const server = cluster_.server(server_);
    if (server == nullptr || !server->watch_group(call_, request)) on_group_call_ended();
  });
}

void GroupWatcher::disconnect() {
  if (!call_) return;
  call_->forget_client();
  if (NodeServer* const server = cluster_.server(server_)) server->unwatch_group(call_);
  call_.reset();
}

void GroupWatcher::switch_server() {
  disconnect();
  connect();
}

void GroupWatcher::on_group_change(const v1::GroupChange& change) {
  check_.note_received(state_, change);
}

void GroupWatcher::on_group_call_ended() {
  disconnect();
  connect();
}

void GroupWatcher::schedule_fault() {
  world_.scheduler().schedule(world_.now() + random_.exponential(kMeanFaultInterval), [this] {
    if (faults_stopped_) return;
    if (random_.coin()) {
      switch_server();
    } else if (call_) {
      // Stop reading for a while.
      call_->set_client_reading(false);
      world_.scheduler().schedule(world_.now() + random_.exponential(seconds(1)),
                                  [call = call_, server = server_, this] {
                                    if (call_ == call && cluster_.server(server) != nullptr)
                                      call->set_client_reading(true);
                                  });
    }
    schedule_fault();
  });
}

}  // namespace conclave::sim
