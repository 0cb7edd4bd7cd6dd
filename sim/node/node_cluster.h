// The servers and clients of one run of a node suite. NodeCluster starts and stops servers with their machines, drives
// key-value clients, lease holders and watchers, and routes the requests of lock and session clients. It also checks
// that leases expire on time and detects when the cluster has converged.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include <google/protobuf/message_lite.h>

#include "base/assert.h"
#include "sim/coordination/session_clients.h"
#include "sim/node/lease_lateness.h"
#include "sim/node/lock_clients.h"
#include "sim/node/node_check.h"
#include "sim/node/node_server.h"
#include "sim/node/service_host.h"
#include "sim/raft/membership_changes.h"
#include "sim/run/runner.h"
#include "sim/world/world.h"

namespace conclave::sim {

// What a client learns from a unary call.
struct NodeResponse {
  // A call that the state machine rejected counts as done. An error of conclave.v1 counts as unknown.
  NodeOutcome outcome = NodeOutcome::kUnknown;
  keyspace::ErrorId error = keyspace::ErrorId::kNone;  // an error of etcd's API
  std::string reason;                                  // the reason of an error of conclave.v1
  std::string message;

  [[nodiscard]] bool is_ok() const { return outcome == NodeOutcome::kDone && error == keyspace::ErrorId::kNone; }
};

// Parses a message that a simulated server sent.
template <class Message>
[[nodiscard]] Message parse_answer(const std::string& bytes) {
  Message message;
  ASSERT(message.ParseFromString(bytes));
  return message;
}

class NodeCluster final : public Host {
 public:
  using CallId = uint64_t;  // zero is no call
  using Request = google::protobuf::MessageLite;
  using Done = std::function<void(const NodeResponse&)>;

  // `is_fault_free` means that the run has no faults.
  NodeCluster(World& world, const NodeKnobs& knobs, bool is_fault_free, RunResult& result);
  ~NodeCluster() override;
  NodeCluster(const NodeCluster&) = delete;
  NodeCluster& operator=(const NodeCluster&) = delete;

  // Initializes every disk durably and starts every machine. This advances simulated time.
  void install();
  // Starts the workloads too.
  void start_clients();

  // --- The workloads of the knobs
  void start_workloads();
  void begin_liveness_phase_of_workloads();
  [[nodiscard]] std::string describe_pending_workload() const;
  // From then on they must begin no call, so that the cluster can be seen to come to rest.
  [[nodiscard]] bool are_workloads_done() const { return are_workloads_done_; }
  [[nodiscard]] bool has_own_clients() const { return !clients_.empty(); }
  // Returns true if there is no leader to say otherwise.
  [[nodiscard]] bool is_voter(size_t node);
  // Returns the smallest number of voters that a running server believes in.
  [[nodiscard]] size_t fewest_voters();

  // Makes the next start of a stopped machine pass for the process that ran there last.
  void repeat_boot_number(size_t node) { machines_[node].boot = machines_[node].boot.prev(); }

  // --- Host.
  void on_start(size_t node) override;
  void on_stop(size_t node) override;

  [[nodiscard]] const NodeKnobs& knobs() const { return knobs_; }
  [[nodiscard]] NodeCheck& check() { return check_; }
  // Chooses the machines to heal: a quorum of every configuration that may be in force, plus random others.
  // Administrative changes stop from here on.
  [[nodiscard]] std::vector<bool> choose_machines_to_heal();
  [[nodiscard]] NodeServer* server(size_t node) { return machines_[node].server.get(); }
  // Starts the liveness phase. Clients send a few more requests to the healed machines in `core` and stop renewing
  // leases.
  void begin_liveness_phase(const std::vector<bool>& core);
  // Estimates the time needed to send a full snapshot and the missing log entries to a lagging server.
  [[nodiscard]] Duration catch_up_time();
  [[nodiscard]] std::string why_not_converged();
  [[nodiscard]] std::string check_history();
  // Adds the counters of all running and stopped servers to `result`.
  void count(RunResult& result);

  // Returns the machine of the leader with the highest term, or SIZE_MAX if there is none.
  [[nodiscard]] size_t leader();
  // Returns the number of writes completed by the key-value clients.
  [[nodiscard]] uint64_t completed_write_count() const { return completed_write_count_; }
  // Returns the highest latency of the requests made after `since`. An unanswered request counts until now.
  [[nodiscard]] Duration max_latency(Instant since) const;

  // Picks a running member, from the healed machines once there are any. It avoids `except` if possible, and seldom
  // picks a learner, which refuses most calls.
  [[nodiscard]] size_t pick_server(size_t except = SIZE_MAX);

  // --- Calls with one request, which arrives after a network delay. No callback runs after cancel().
  // Opens a call whose answers are streamed. `on_end` runs when it ends for any reason, also if the server is down.
  CallId open_stream(size_t node, std::string_view path, const Request& request,
                     std::function<void(const std::string&)> on_message, std::function<void()> on_end);
  // Makes a unary call. `done` may be empty, and never runs if the server is down or stops.
  CallId call(size_t node, std::string_view path, const Request& request, Done done = {});
  void cancel(CallId id);
  // Later calls and session streams use these credentials.
  [[nodiscard]] Credentials& caller() { return caller_; }
  void set_client_reading(CallId id, bool is_reading);
  // These two are for a client that drives a stream of requests itself. service() is null if the server is down.
  [[nodiscard]] ServiceHost* service(size_t node);
  [[nodiscard]] CallId next_call_id() { return ++last_call_id_; }

  // --- Calls that several kinds of client make
  void put(size_t node, const std::string& key, const std::string& value, LeaseId lease = {}, Done done = {});
  void erase(size_t node, const std::string& key, Done done = {});
  void grant(size_t node, LeaseId lease, Duration ttl, Done done);
  void revoke(size_t node, LeaseId lease);
  void keep_alive(size_t node, LeaseId lease, Done done);
  // Asks the leader on `node` to hand over to a random voter.
  void move_leader(size_t node);
  CallId change_members(size_t node, const node::MemberChange& change, Done done = {});
  // Returns the TTL that a lease gets if its client asks for `requested`.
  [[nodiscard]] Duration granted_ttl(Duration requested) const;

  // These return values and lease ids that are unique within the run.
  [[nodiscard]] std::string next_value() { return fmt::format("{}", ++value_counter_); }
  [[nodiscard]] LeaseId next_lease() { return LeaseId(++last_lease_id_); }
  // Returns whether the server has caught up with the leader, if there is one.
  [[nodiscard]] bool is_caught_up(size_t node);

 private:
  struct MachineState {
    BootNumber boot;
    std::unique_ptr<NodeServer> server;
    KnownMembership last_membership;  // the server's membership when it last stopped
    // The lease expiry checker while this server is the leader, and the term that it belongs to.
    std::optional<LeaseLatenessCheck> lateness_check;
    Term leader_term;
  };
  struct Client {
    size_t server = 0;
    size_t operation = SIZE_MAX;  // the index of the operation in flight, or SIZE_MAX
    uint64_t operations_since_heal = 0;
    int consecutive_rejections = 0;                   // consecutive rejected requests
    std::map<std::string, int64_t> newest_revisions;  // the newest revision that the client has seen of each key
  };
  // A client that repeatedly grants a lease, renews it for a while, and then revokes it or lets it expire.
  struct LeaseHolder {
    LeaseId lease;  // zero while the client has no lease
    Duration ttl{};
    Instant sent{};               // when the request in flight was sent
    uint64_t request_number = 0;  // counts requests, so that late responses can be recognized
    int renewals_left = 0;
    size_t server = 0;
  };
  class Watcher;

  // Returns false if the server is down.
  bool start_call(size_t node, CallId id, ServiceCall call, const Request& request);
  // Runs `step` after a network delay, unless the server is down by then.
  void run_on_service(size_t node, std::function<void(ServiceHost&)> step);
  void schedule_operation(size_t client, Duration after);
  void begin_operation(size_t client);
  void send_operation(size_t node, const NodeOperation& operation, Done done);
  void handle_response(size_t client, size_t operation, const NodeResponse& answer);
  void end_operation(size_t client, NodeOutcome outcome, Duration pause);
  void schedule_lease_holder(size_t holder, Duration after);
  void step_lease_holder(size_t holder);
  // Returns the time until the leader lets the lease expire, or nullopt if there is no leader or it has no timer for
  // it.
  [[nodiscard]] std::optional<Duration> time_until_expiry(LeaseId lease);
  // Returns false if the holder's lease is not suited to being granted again.
  bool schedule_second_grant(size_t holder);
  void reconnect_stranded_clients();
  void handle_lease_response(size_t holder, uint64_t request_number, bool grants, const NodeResponse& answer);
  void run_admin_action();
  void schedule_rolling_upgrade();
  void schedule_upgrade_of_all();
  void change_settings();
  void change_namespaces();
  void change_election_timeout();
  void add_spare_as_replica();
  [[nodiscard]] bool is_replica(size_t node);
  void change_membership(size_t leads);
  void check_membership_change(size_t answered, const node::MemberChange& change);
  // Returns false if the node is not in the leader's membership.
  [[nodiscard]] bool is_member(size_t node);
  void check_lease_expiry();
  void check_lease_expiry_on(size_t node);
  void add_server_counters(NodeServer& server);

  World& world_;
  const NodeKnobs knobs_;
  RunResult& result_;
  NodeCheck check_;
  Random random_;
  std::vector<MachineState> machines_;
  std::vector<NodeId> node_ids_;  // the node id of each machine
  std::vector<Client> clients_;
  std::vector<LeaseHolder> lease_holders_;
  std::set<LeaseId> leases_granted_again_;
  std::vector<std::unique_ptr<Watcher>> watchers_;
  std::vector<NodeOperation> operations_;
  LockClients lock_clients_;
  SessionClients session_clients_;
  std::vector<std::unique_ptr<Workload>> workloads_;
  bool are_workloads_done_ = false;
  std::vector<bool> healed_machines_;  // the healed machines; empty before the liveness phase
  // No new membership change starts before this time, because an unanswered one may still take effect.
  Instant next_membership_change_at_{};
  std::map<CallId, size_t> open_calls_;  // the machine of each call whose client still waits
  Credentials caller_ = root_credentials();
  CallId last_call_id_ = 0;
  uint64_t completed_write_count_ = 0;
  uint64_t value_counter_ = 0;
  int64_t last_lease_id_ = 0;
};

}  // namespace conclave::sim
