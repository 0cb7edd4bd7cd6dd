// All calls of the access workload go through this class, which reports them to the oracle.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "sim/access/access_check.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {

class AccessCalls {
 public:
  struct Answer {
    AccessOutcome outcome = AccessOutcome::kUnknown;
    std::string message;
    std::shared_ptr<AccessCheck::Call> call;  // null if the request was not sent
  };
  using Done = std::function<void(const Answer&)>;

  AccessCalls(World& world, NodeCluster& cluster, RunResult& result);

  [[nodiscard]] size_t size() const { return world_.size(); }
  [[nodiscard]] AccessCheck& access_check() { return access_check_; }
  [[nodiscard]] Random generator(std::string_view site) const { return world_.decisions().generator(site); }
  void count(const std::string& what) { ++result_.counts[what]; }
  void after(Duration time, Callback callback) {
    world_.scheduler().schedule(world_.now() + time, std::move(callback));
  }

  // Returns whether the server can accept a call now. applied() requires this.
  [[nodiscard]] bool is_up(size_t node);
  [[nodiscard]] LogIndex applied(size_t node) { return cluster_.server(node)->replica()->keyspace().applied(); }
  // Prefers a server that knows a leader.
  [[nodiscard]] size_t pick_server();
  void transfer_leadership();

  // Makes a unary call. `done` may be empty; otherwise it runs exactly once, in a later event.
  void call(size_t node, AccessRequest request, Done done = {});
  void call(AccessRequest request, Done done = {}) { call(pick_server(), std::move(request), std::move(done)); }
  // Opens a watch, and cancels it after `time`.
  void watch(size_t node, AccessRequest request, Duration time);

 private:
  // Returns null if the request cannot be sent.
  [[nodiscard]] std::shared_ptr<AccessCheck::Call> start_call(size_t node, AccessRequest request);
  // Opens the call, sends its only message, and schedules its cancellation.
  void send(size_t node, const AccessRequest& request, ServiceCall callbacks, Duration time);
  void handle_watch_response(const std::shared_ptr<AccessCheck::Call>& watch, const std::string& message,
                             LogIndex applied);

  World& world_;
  NodeCluster& cluster_;
  RunResult& result_;
  AccessCheck access_check_;
  Random random_;
};

}  // namespace conclave::sim
