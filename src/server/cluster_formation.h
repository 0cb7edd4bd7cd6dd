// ClusterFormation is the world in which a real server's Formation runs: its directory, its links and its log. It also
// explains why an init has failed. The class is used on the loop's thread.
#pragma once

#include <atomic>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "env/random.h"
#include "node/repair_evidence.h"
#include "server/data/local_storage.h"
#include "server/formation/formation.h"
#include "server/peers/peer_network.h"

namespace conclave::server {

class ClusterFormation final : private FormationHost {
 public:
  using StartReplica = std::function<node::Replica&(node::RecoveredReplica, Duration sole_voter_wait)>;
  // All references must outlive the ClusterFormation.
  struct Dependencies {
    const ServerOptions& options;
    const StartupPlan& plan;
    net::Loop& loop;
    env::Clock& clock;
    env::Random& random;
    LocalStorage& storage;
    PeerNetwork& peers;
    // Called at most once. Returns the replica that it started.
    StartReplica start_replica;
    // Runs a step that may start the replica, at once or as soon as the client port is open.
    std::function<void(std::function<void()>)> with_client_port;
    std::function<void()> stop_removed;
    std::function<void(BootNumber)> start_again_above;
    RequestedIdentity requested_identity;
  };
  // `directory` describes the data directory as it was opened.
  ClusterFormation(Dependencies dependencies, const DirectoryContents& directory);
  ClusterFormation(const ClusterFormation&) = delete;
  ClusterFormation& operator=(const ClusterFormation&) = delete;

  // Called in the first turn of the loop.
  void start();
  // Called periodically. Logs what the server waits for, whenever that changes.
  void log_wait();
  // Until the replica has started, storage results are reported to this function.
  void on_storage_result(const node::StorageResult& result);
  // So are the frames for the replica.
  void on_replica_frame(NodeId from, ByteView frame);

  [[nodiscard]] Formation& core() { return core_; }
  [[nodiscard]] ClusterId cluster_id() const { return identity_.cluster; }
  // Returns whether the server knows that its cluster has other members. Safe to call from any thread.
  [[nodiscard]] bool has_recorded_peers() const { return has_recorded_peers_; }
  // Returns whether the replica cannot start without `conclave init` or other servers.
  [[nodiscard]] bool is_waiting() const;
  // Returns whether the server needs only its own disk for its next step.
  [[nodiscard]] bool is_preparing_directory() const;
  [[nodiscard]] StartupWait waits_for() const { return core_.waits_for(loop_.now()); }

  // Runs `conclave init`; see Bootstrap::init().
  void init(Instant deadline, std::function<void(const Bootstrap::Outcome&)> done);
  // Returns whether the cluster has a leader and all members have published their addresses.
  [[nodiscard]] bool is_complete() const;
  // Explains why the cluster is unusable although init() succeeded, or returns nothing if it is usable.
  [[nodiscard]] std::optional<std::string> init_failure(const Bootstrap::Outcome& outcome) const;

 private:
  // FormationHost
  void send(NodeId to, std::string frame) override { peers_.send_control_frame(to, std::move(frame)); }
  std::vector<NodeId> peers() override;
  Bootstrap::LinkProblem link_problem(NodeId peer) override { return peers_.link_problem(peer); }
  std::string name_of(NodeId member) override { return peers_.directory().name_of(member); }
  uint64_t random() override { return random_.next(); }
  int64_t wall_microseconds() override { return clock_.wall_milliseconds() * 1000; }
  void save_generation(const GenerationRecord& record) override { storage_.save_generation(record); }
  void save_origin(const Origin& origin) override { storage_.save_origin(origin); }
  void reopen(ClusterId cluster, NodeId node) override;
  void read_again(bool may_give_up_data) override;
  void write_first_entry() override;
  void start_replica(Duration sole_voter_wait) override;
  ReplicaFacts replica() override;
  std::optional<DurableWatermark> watermark_of(NodeId member) override { return replica_->raft().watermark_of(member); }
  bool is_rolled_back(const DurableWatermark& own) override { return replica_->raft().is_rolled_back(own); }
  void report_rollback(const DurableWatermark& own) override { replica_->on_watermark(loop_.now(), own); }
  std::optional<LogIndex> no_member_since(NodeId id) override;
  void expect_peer(NodeId peer) override { peers_.directory().expect_peer(peer); }
  void stop_superseded(ClusterId cluster) override;
  void stop_removed() override { stop_removed_(); }
  void report(Event event, NodeId peer) override;

  [[nodiscard]] Formation::Options core_options() const;
  [[nodiscard]] bool does_directory_name_peers() const;
  // Returns whether the server created its cluster without --join, and now has a --join that names other servers.
  [[nodiscard]] bool is_standalone_despite_join() const;

  const ServerOptions& options_;
  const StartupPlan& plan_;
  net::Loop& loop_;
  env::Clock& clock_;
  env::Random& random_;
  LocalStorage& storage_;
  PeerNetwork& peers_;
  const StartReplica start_replica_;
  const std::function<void(std::function<void()>)> with_client_port_;
  const std::function<void()> stop_removed_;
  const std::function<void(BootNumber)> start_again_above_;
  const RequestedIdentity requested_identity_;
  const Identity& identity_ = storage_.identity();

  std::optional<node::RecoveredReplica> recovered_replica_;  // what start_replica() starts with
  const bool is_prepared_with_peers_;
  bool is_prepared_alone_;
  std::atomic<bool> has_recorded_peers_;
  bool is_writing_first_entry_ = false;
  std::pair<StartupWait, std::string> logged_wait_{StartupWait::kNothing, ""};  // with the error of a doubt
  std::optional<node::RepairEvidence> repair_evidence_;
  node::Replica* replica_ = nullptr;
  Formation core_;
};

}  // namespace conclave::server
