// ClusterFormation decides when the replica starts, and with which state. A server with data starts at once. An empty
// server either creates a new cluster (alone, or with its peers after `conclave init`), or waits until a leader
// contacts it. The class is used on the loop's thread.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "env/random.h"
#include "server/bootstrap.h"
#include "server/findings.h"
#include "server/generation.h"
#include "server/local_storage.h"
#include "server/peer_network.h"

namespace conclave::server {

class ClusterFormation {
 public:
  // All references must outlive the ClusterFormation.
  struct Dependencies {
    const ServerOptions& options;
    const StartupPlan& plan;
    net::Loop& loop;
    env::Random& random;
    LocalStorage& storage;
    PeerNetwork& peers;
    // Called at most once. Returns the replica that it started.
    std::function<const node::Replica&(node::RecoveredReplica)> start_replica;
  };
  // `generation` and `data_lost` describe the data directory as it was opened.
  ClusterFormation(Dependencies dependencies, const GenerationRecord& generation, bool data_lost);
  ClusterFormation(const ClusterFormation&) = delete;
  ClusterFormation& operator=(const ClusterFormation&) = delete;

  // Called in the first turn of the loop.
  void start();
  // Until the replica has started, storage results and contacts from a leader are reported to these two functions.
  void on_storage_result(const node::StorageResult& result);
  void on_leader_contact(NodeId leader);

  [[nodiscard]] Bootstrap& bootstrap() { return bootstrap_; }
  [[nodiscard]] Generation& generation() { return generation_; }
  [[nodiscard]] ClusterId cluster_id() const { return identity_.cluster; }
  // Returns whether the data directory shows that the cluster has other members. Safe to call from any thread.
  [[nodiscard]] bool has_recorded_peers() const { return was_added_to_cluster_ || recovered_with_peers_; }
  // Returns whether the replica cannot start without `conclave init` or a leader.
  [[nodiscard]] bool is_waiting() const { return has_no_state_ && (was_added_to_cluster_ || !options_.join.empty()); }
  [[nodiscard]] StartupWait waits_for() const;

  // Runs `conclave init`; see Bootstrap::init().
  void init(Instant deadline, std::function<void(const Bootstrap::Outcome&)> done);
  // Returns whether the cluster has a leader and all members have published their addresses.
  [[nodiscard]] bool is_complete() const;
  // Explains why the cluster is unusable although init() succeeded, or returns nothing if it is usable.
  [[nodiscard]] std::optional<std::string> init_failure(const Bootstrap::Outcome& outcome) const;

 private:
  [[nodiscard]] Bootstrap make_bootstrap();
  [[nodiscard]] Generation make_generation(const GenerationRecord& on_disk);
  [[nodiscard]] BootstrapState bootstrap_state() const;
  // Returns whether the server created its cluster without --join, and now has a --join that names other servers.
  [[nodiscard]] bool is_standalone_despite_join() const;
  void create_cluster(NodeId coordinator);
  void start_replica(node::RecoveredReplica state);

  const ServerOptions& options_;
  const StartupPlan& plan_;
  net::Loop& loop_;
  env::Random& random_;
  LocalStorage& storage_;
  PeerNetwork& peers_;
  const std::function<const node::Replica&(node::RecoveredReplica)> start_replica_;
  const Identity& identity_ = storage_.identity();

  std::optional<node::RecoveredReplica> recovered_replica_;  // consumed by start()
  const bool recovered_with_peers_;
  const bool was_added_to_cluster_;  // The server was added to a running cluster, so it never creates one.
  bool has_lost_data_;               // A server that lost its data never takes part in creating a cluster.
  bool has_no_state_;
  bool is_creating_cluster_ = false;
  bool is_joining_cluster_ = false;
  const node::Replica* replica_ = nullptr;
  Bootstrap bootstrap_;
  Generation generation_;
};

}  // namespace conclave::server
