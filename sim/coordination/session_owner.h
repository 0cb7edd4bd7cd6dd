// Drives one session of a simulated client process (sim/coordination/session_process.h). It randomly acquires, tries,
// cancels and releases locks, takes part in elections, responds to release requests and closes the session. Its actions
// and events are reported to LayersCheck. It lives until the session or the process ends.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/random.h"
#include "client/core/session_core.h"
#include "sim/coordination/checks/group_check.h"
#include "sim/coordination/checks/idle_check.h"
#include "sim/coordination/checks/layers_check.h"
#include "sim/coordination/checks/pool_check.h"
#include "sim/coordination/pool_worker.h"
#include "sim/coordination/queue_worker.h"
#include "sim/node/node_server.h"
#include "sim/run/runner.h"

namespace conclave::sim {

class NodeCluster;
class SessionOwner;

// Returns whether the servers load their pools and queues again after almost every entry, instead of only a huge one.
[[nodiscard]] inline bool reloads_often(const NodeKnobs& knobs) {
  return knobs.sessions.pool_events_per_entry_max < coordination::CoordinatorOptions().pool_events_per_entry_max;
}

// The state shared by all session clients of a run.
struct SessionContext {
  World& world;
  NodeCluster& cluster;
  const NodeKnobs& knobs;
  RunResult& result;
  LayersCheck& layers;
  GroupCheck& groups;
  PoolCheck& pools;
  QueueChecks& queues;
  IdleCheck& idle;
  Random random;
  bool in_liveness_phase = false;  // set in the liveness phase, when no new work starts
  // The current candidates, keyed by election name and original session id.
  std::map<std::pair<std::string, int64_t>, const SessionOwner*> candidates;

  // Returns a random lock name. Some names are shared with clients of etcd's recipe, and some are nested in others.
  [[nodiscard]] std::string draw_lock();
  [[nodiscard]] std::string draw_election();
  // Prints a line to stderr if the run is verbose.
  void log_verbose(const std::string& what) const;
};

class SessionOwner final : public LayersCheck::ClientView, public PoolWorker::Owner {
 public:
  // The client process that the session belongs to.
  class Process {
   public:
    virtual ~Process() = default;
    [[nodiscard]] virtual Instant now() = 0;
    // Runs `what` once the process is not paused, then sends the resulting requests.
    virtual void step(const std::function<void()>& what) = 0;
    // Ends the process after the current step. It starts again without its sessions.
    virtual void crash() = 0;
  };

  SessionOwner(SessionContext& context, Process& process, Random random);
  ~SessionOwner() override;
  SessionOwner(const SessionOwner&) = delete;
  SessionOwner& operator=(const SessionOwner&) = delete;

  // --- LayersCheck::ClientView
  [[nodiscard]] bool is_safe() const override { return core_.is_safe(process_.now()); }
  [[nodiscard]] bool holds(const std::string& name, int64_t token) const override { return core_.holds(name, token); }

  [[nodiscard]] client::SessionCore& core() { return core_; }
  // Returns the session id. It changes with every attempt to open the session, until one succeeds.
  [[nodiscard]] int64_t id() const { return id_; }
  // Updates id(). Call this after anything that may have retried opening the session.
  void refresh_id();
  void handle_event(const client::SessionEvent& event);
  // Stops random operations, releases all locks, waits for pending operations, and acquires one final lock.
  void begin_liveness_phase();
  void close();

  [[nodiscard]] bool is_over() const;
  // Returns whether the session has ended and has nothing more to send to a server.
  [[nodiscard]] bool is_done() const;
  // Returns whether the session has acquired and released its final lock.
  [[nodiscard]] bool is_idle() const { return operations_.empty() && held_locks_.empty() && acquired_final_lock_; }
  [[nodiscard]] std::optional<client::HeldClaim> draw_held_claim();
  [[nodiscard]] std::string describe() const;
  // Describes a group membership that the client wrongly believes it has, or returns "".
  [[nodiscard]] std::string describe_stale_membership() const;

 private:
  using OperationSpec = LayersCheck::OperationSpec;
  struct HeldLock {
    int64_t token = 0;
    bool is_election = false;
  };

  // --- PoolWorker::Owner
  [[nodiscard]] client::SessionCore& session_core() override { return core_; }
  [[nodiscard]] Instant now() override { return process_.now(); }
  void schedule(Duration after, std::function<void()> step) override;
  void crash() override { process_.crash(); }
  void note_pool_operation(uint64_t operation, const std::string& name) override {
    record_operation(operation, {.kind = OperationSpec::Kind::kMember, .names = {name}});
  }

  void record_operation(uint64_t operation, OperationSpec spec);
  void do_random_action();
  void start_random_operation();
  void acquire();
  void acquire_many();
  void acquire_final_lock();
  void campaign();
  void cancel_random_operation();
  void observe_random_election();
  void proclaim_random_election();
  void join();
  void change_membership();
  void hold(const std::string& name, const HeldLock& held);
  void release_claim(const std::string& name, int64_t token);
  void on_release_requested(const client::ReleaseWanted& wanted);
  void transfer_leadership(const std::string& name, int64_t token);
  void on_operation_ended(const client::OperationEnded& ended);

  SessionContext& context_;
  Process& process_;
  Random random_;
  client::SessionCore core_;
  int64_t id_;
  std::shared_ptr<bool> alive_token_ = std::make_shared<bool>(true);
  std::map<uint64_t, OperationSpec> operations_;
  std::map<std::string, HeldLock> held_locks_;
  std::set<std::string> observed_elections_;
  std::map<std::string, int64_t> memberships_;  // keyed by SessionCore's name for the membership
  std::unique_ptr<PoolWorker> worker_;          // null if the run has no pools
  std::unique_ptr<QueueWorker> consumer_;       // null if the run has no queues
  bool acquired_final_lock_ = false;
  std::optional<Instant> ended_at_;  // when the session ended, in true time
};

}  // namespace conclave::sim
