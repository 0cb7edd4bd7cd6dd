// A simulated server process: the real Replica, Storage and api::Service, driven as in production. It is built from the
// disk when its machine starts and destroyed when the machine stops. Scheduler events replace the threads; a "turn" is
// one iteration of the server's event loop. Clients reach it only through service().
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "api/common/options.h"
#include "coordination/common/coordinator_options.h"
#include "env/testing/obscured_disk.h"
#include "node/repair_evidence.h"
#include "node/replica.h"
#include "node/storage/storage.h"
#include "sim/node/node_check.h"
#include "sim/node/workload.h"
#include "sim/world/world.h"

namespace conclave::sim {

class ServiceHost;

inline constexpr ClusterId kNodeClusterId{77};

// These return the peer address and the member id of a machine's server. As in production, the id is derived from the
// address. machine_of() maps it back, so the id's last two decimal digits are the server's number in messages.
[[nodiscard]] const std::string& peer_address_of(size_t node);
[[nodiscard]] NodeId member_id_of(size_t node);

struct NodeKnobs {
  node::ReplicaOptions replica;  // identity and seed are set for each start
  node::StorageOptions storage;
  coordination::CoordinatorOptions sessions;
  std::vector<decltype(sessions.rules_of_zone)> time_zone_rules;  // which the machines take in turn, or empty
  node::WriteWindow::Options fair_window = api::ServiceOptions().fair_window;
  uint64_t clients = 8;
  uint64_t lease_clients = 4;
  bool grants_leases_again = false;  // holders revoke a lease as it falls due, and grant it again under its id
  uint64_t lock_clients = 4;
  uint64_t locks = 2;
  uint64_t session_clients = 0;
  uint64_t sessions_per_client = 2;
  uint64_t elections = 0;
  uint64_t shared_percent = 0;  // the percentage of lock requests that are shared
  uint64_t groups = 0;
  uint64_t group_watchers = 0;
  uint64_t pools = 0;
  uint64_t items = 0;  // items per pool
  Duration pool_delay{};
  Duration pool_rejoin_delay{};
  uint64_t queues = 0;
  uint64_t tasks = 0;             // distinct task names per queue
  bool changes_settings = false;  // operators change the settings of pools and queues
  bool fills_quota = false;
  bool has_crashing_task = false;
  uint64_t timeline_bytes = 0;  // zero switches the timeline off
  size_t timeline_pending_bytes = 0;
  Duration session_ttl_max = std::chrono::seconds(5);
  // The mean time between the faults injected into a session client. Zero disables these faults.
  Duration client_fault_interval = std::chrono::seconds(4);
  uint64_t watchers = 2;
  uint64_t keys = 8;
  uint64_t value_bytes = 8;
  Duration mean_think_time = std::chrono::milliseconds(60);
  Duration operation_timeout = std::chrono::seconds(2);
  uint64_t read_percent = 40;
  // Percentages of the operations that are not reads.
  uint64_t swap_percent = 0;
  uint64_t delete_percent = 0;
  // The probability of each administrative action per administrator tick.
  uint32_t compact_per_thousand = 0;
  uint32_t clock_lease_per_thousand = 0;
  uint32_t transfer_per_thousand = 0;
  uint32_t membership_per_thousand = 0;
  uint32_t namespace_per_thousand = 0;
  uint32_t election_timeout_per_thousand = 0;
  bool adds_replicas = false;          // spare machines join as replicas
  size_t preferred_leader = SIZE_MAX;  // the machine that has a priority
  // Until this time the servers play a release from below the floor. Then all are stopped at once, and upgraded.
  Duration upgrade_of_all_after{};
  // A first member that starts within this time plays the previous release. Then all are restarted in turn.
  Duration rolling_upgrade_after{};
  std::vector<std::string> zones;  // by machine, or empty
  std::vector<bool> is_spare;      // machines outside the first configuration
  std::vector<WorkloadFactory> workloads;
  // If set, it is called at each boot, and may obscure files until the replica starts.
  std::function<void(size_t node, env::ObscuredDisk& disk)> obscure_files;
};
using ChangeKnobs = std::function<void(NodeKnobs&)>;

class NodeServer final : public env::NetworkReceiver, private node::ReplicaHost {
 public:
  // `boot` is the machine's counter. A server that has waited for its data takes the next number, as a real one does.
  NodeServer(World& world, NodeCheck& check, const NodeKnobs& knobs, size_t node, BootNumber& boot);
  ~NodeServer() override;

  // Recovers from the disk. The replica starts once the simulated disk calls complete.
  void start();
  // Ends the fault of NodeKnobs::obscure_files.
  void reveal_files() { disk_.reveal(); }
  // No write of this process reaches the log any more. Snapshots go on, because a real server has a thread for them.
  void hang_log() { is_log_hung_ = true; }
  [[nodiscard]] bool is_in_doubt() const { return repair_evidence_.has_value(); }
  // Initializes the disks of all machines except the spares as one new cluster, then starts every machine.
  static void install_cluster(World& world, NodeCheck& check, const NodeKnobs& knobs);

  // --- env::NetworkReceiver
  void on_frame(NodeId from, ByteView frame) override;
  void on_frame_arriving(NodeId from) override;
  void on_link_up(NodeId peer) override;
  void on_link_broken(NodeId peer) override;

  // Begins a graceful shutdown.
  void retire();
  // Returns a random other voter whose machine runs, or this server if there is none. The server must have started.
  [[nodiscard]] NodeId draw_successor(Random& random) const;

  // Returns null until the server has started.
  [[nodiscard]] node::Replica* replica() { return replica_.get(); }
  // Returns null until the server has started, and after its disk has failed.
  [[nodiscard]] ServiceHost* service() { return is_dead_ ? nullptr : service_.get(); }
  [[nodiscard]] bool is_dead() const { return is_dead_; }
  [[nodiscard]] std::string describe() const;
  // Makes all servers in this process log their starts and recovered state to stderr.
  static void set_verbose(bool verbose);
  [[nodiscard]] static bool is_verbose();

 private:
  // Initializes the disk of a member of a new cluster. No server may be running on the machine.
  static void initialize_disk(World& world, NodeCheck& check, const NodeKnobs& knobs, size_t node,
                              const Membership& membership);
  void log_verbose(const std::string& what) const;

  // node::ReplicaHost
  void store(node::StorageJob job) override;
  void send(NodeId to, env::Lane lane, std::string frame) override;
  void on_diverged(LogIndex index) override;
  void on_unsupported_feature_level(uint64_t level) override;
  Instant refresh_time(Instant /*now*/) override { return now(); }

  [[nodiscard]] Instant now() { return world_.machine(node_).clock.now(); }
  // Returns the time that a real server passes to the replica with an event.
  [[nodiscard]] Instant turn_began_at() { return world_.machine(node_).stalled_turn_began_at.value_or(now()); }
  void check_forwarded_writes(ByteView frame);
  void crash_and_restart(CrashMode mode = CrashMode::kPowerLoss);
  bool continue_or_crash(const Error& error);
  void open_storage();
  void wait_in_doubt(const Error& error);
  void attach_to_network();
  void start_replica(node::RecoveredReplica found);
  void start_timeline();
  void schedule_turn(Duration after = {});
  void run_loop_turn();
  void arm_timer();
  [[nodiscard]] Instant next_deadline() const;
  void run_storage_jobs();
  void on_disk_jobs_done(std::vector<node::StorageResult> results);
  void schedule_idle_work(Duration after);

  World& world_;
  NodeCheck& check_;
  const NodeKnobs& knobs_;
  const size_t node_;
  const NodeId id_;  // the number under which the network and the checkers know the server
  BootNumber& boot_;
  bool is_dead_ = false;
  bool is_attached_ = false;
  std::set<NodeId> linked_peers_;

  env::ObscuredDisk disk_;
  std::optional<node::RepairEvidence> repair_evidence_;  // set while the data is in doubt
  bool may_give_up_data_ = false;
  std::unique_ptr<node::Storage> storage_;
  std::vector<node::StorageJob> pending_jobs_;  // jobs that wait for the disk to become idle
  bool disk_busy_ = false;
  bool is_log_hung_ = false;
  bool idle_work_scheduled_ = false;
  uint64_t storage_run_count_ = 0;
  std::unique_ptr<node::Replica> replica_;
  std::unique_ptr<ServiceHost> service_;

  bool turn_scheduled_ = false;
  bool is_ending_stalled_turn_ = false;
  EventHandle deadline_event_;
  Instant deadline_at_ = kNever;
};

}  // namespace conclave::sim
