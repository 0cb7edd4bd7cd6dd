// One replica of one group. It connects Raft, the write-ahead log and the keyspace: it accepts requests, proposes or
// forwards them, applies committed entries and responds. It owns no thread, clock, socket or disk. The host, which is
// the server or the simulator, provides those and may run any number of replicas in one process.
//
// In each turn of its event loop, the host delivers all pending input and then calls flush() once. Requests from one
// turn are batched, so no timer trades latency for batching.
//
// Every write gets exactly one outcome: applied, refused (certainly not applied) or unknown (docs/internals/safety.md,
// rule 4).
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "node/applier.h"
#include "node/common/applied_state.h"
#include "node/common/disk_budget.h"
#include "node/common/lease_clock.h"
#include "node/common/raft_driver.h"
#include "node/common/replica_context.h"
#include "node/common/snapshotter.h"
#include "node/health/digest_exchange.h"
#include "node/health/lag_monitor.h"
#include "node/health/wall_clocks.h"
#include "node/leases/lease_manager.h"
#include "node/membership/leadership_policy.h"
#include "node/membership/member_change_queue.h"
#include "node/membership/membership_controller.h"
#include "node/membership/placement.h"
#include "node/membership/preferred_leader.h"
#include "node/requests/forward_receiver.h"
#include "node/requests/read_queue.h"
#include "node/requests/write_queue.h"
#include "node/settings/cluster_settings.h"
#include "node/settings/history_compactor.h"
#include "node/settings/settings.h"
#include "node/storage/storage.h"

namespace conclave::node {

class Replica final : private RaftDriver::Listener {
 public:
  // `keyspace` holds the state of recovered.snapshot (empty if there is none).
  Replica(const ReplicaOptions& options, RecoveredState&& recovered, std::unique_ptr<keyspace::Keyspace> keyspace,
          ReplicaHost& host);
  // Must be called before any input. `clients` must outlive the replica.
  void set_clients(ReplicaClients& clients) { context_.clients = &clients; }
  Replica(const Replica&) = delete;
  Replica& operator=(const Replica&) = delete;

  // ---- Events from the host. `now` may be the time at which the turn began, except in flush(). ----
  void start(Instant now);
  void on_frame(Instant now, NodeId from, ByteView frame);
  void on_link_up(Instant now, NodeId peer);
  void on_link_broken(Instant now, NodeId peer);
  void on_frame_arriving(Instant now, NodeId peer) { driver_.step(now, raft::FrameArriving{.peer = peer}); }
  void on_watermark(Instant now, const DurableWatermark& own) { driver_.step(now, raft::WatermarkReported{own}); }
  void on_storage(Instant now, StorageResult result);
  void on_tls_checked(Instant now, bool is_usable) { restarts_.on_tls_checked(now, is_usable); }
  // Says whether memory allows keeping a longer log, which saves snapshots.
  void set_memory_ample(bool is_ample) { snapshotter_.set_memory_ample(is_ample); }
  // Must be called when next_deadline() is reached.
  void tick(Instant now);
  // Processes the input of this turn. Must be called at the end of every turn, with a time read after that input.
  void flush(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  // Returns true if the host should run another turn immediately.
  [[nodiscard]] bool has_work() const;

  // ---- Client requests. Each gets one callback, which for a refusal may run before the call returns. ----
  // The caller sets the kind, session and lease in `header`, and the replica sets the origin. The body must be
  // canonical (keyspace/commands/validate.h).
  void write(Instant now, RequestId request_id, keyspace::CommandHeader header, ByteView body) {
    if (is_stalled(now)) return context_.clients->on_write_refused(request_id, RequestRefusal::kNoLeader);
    write_queue_.write(now, request_id, header, body);
  }
  void read(Instant now, RequestId request_id) {
    if (is_stalled(now)) return context_.clients->on_read_refused(request_id, RequestRefusal::kNoLeader);
    read_queue_.read(now, request_id);
  }
  // Starts a local read after a restart. The read waits until the state includes everything that this server served
  // before the restart. If no leader confirms that within two seconds, the read uses the commit index on disk, which
  // lags by at most 100 ms. Once has_caught_up() is true, callers read the keyspace directly.
  void read_local(Instant now, RequestId request_id) { read_queue_.read_local(now, request_id); }
  [[nodiscard]] bool has_caught_up() const { return read_queue_.has_caught_up(); }
  // Waits until the local state includes `revision`. The read is not linearizable.
  void read_at_least(Instant now, RequestId request_id, Revision revision) {
    read_queue_.read_at_least(now, request_id, revision);
  }
  // Renews the leases as one batch with one response.
  void keep_alive(Instant now, RequestId request_id, std::vector<LeaseId> leases) {
    read_queue_.add_lease_request(now, request_id, std::move(leases), true);
  }
  // Requests the lease's remaining time from the leader. It shares its callbacks and limits with keep_alive().
  void lease_time_to_live(Instant now, RequestId request_id, LeaseId lease) {
    read_queue_.add_lease_request(now, request_id, {lease}, false);
  }

  // ---- Operators ----
  // Starts a leadership transfer. Returns kNone on success.
  [[nodiscard]] raft::Refusal transfer(Instant now, NodeId to) { return driver_.transfer(now, to); }
  // Prepares for shutdown: transfers leadership and announces that this server no longer wants to lead.
  void prepare_shutdown(Instant now) { leadership_policy_.prepare_shutdown(now); }
  [[nodiscard]] bool takes_only_releases() const { return driver_.takes_only_releases(); }
  [[nodiscard]] bool is_shutting_down() const { return leadership_policy_.is_shutting_down(); }
  // Returns true if this server is the leader and a peer is able to take over.
  [[nodiscard]] bool can_transfer_leadership() const { return driver_.raft().can_transfer(); }
  // Requests a membership change, on any server. The result arrives through ReplicaClients.
  void change_members(Instant now, RequestId request_id, const MemberChange& change) {
    member_changes_.add(now, request_id, change);
  }
  // Says who stood in the way of a change. It is valid during ReplicaClients::on_change_refused().
  [[nodiscard]] const std::vector<Blocker>& change_blockers() const { return member_changes_.blockers(); }

  [[nodiscard]] const raft::Raft& raft() const { return driver_.raft(); }
  // The reference is valid until ReplicaClients::before_state_replaced().
  [[nodiscard]] keyspace::Keyspace& keyspace() { return state_.keyspace(); }
  [[nodiscard]] const keyspace::Keyspace& keyspace() const { return state_.keyspace(); }
  [[nodiscard]] LogIndex applied() const { return state_.applied(); }
  [[nodiscard]] Term applied_term() const { return state_.applied_term(); }
  [[nodiscard]] const LeaseClock& lease_clock() const { return lease_manager_.clock(); }
  [[nodiscard]] WallClocks& wall_clocks() { return wall_clocks_; }
  [[nodiscard]] const WallClocks& wall_clocks() const { return wall_clocks_; }
  [[nodiscard]] const ReplicaCounters& counters() const { return context_.counters; }
  [[nodiscard]] uint64_t feature_level() const { return state_.feature_level(); }
  // Until the cluster has reached the floor (features.h), writes and linearizable reads wait.
  [[nodiscard]] bool is_below_floor() const { return state_.is_below_floor(); }
  // Returns true if this server follows a leader of the previous release that does not raise the level to the floor.
  [[nodiscard]] bool is_stuck_below_floor(Instant now) const {
    return is_below_floor() && !driver_.is_leader() && lag(now) != Duration::max();
  }
  [[nodiscard]] std::optional<uint64_t> feature_level_raised_from() const { return settings_.raised_from(); }
  [[nodiscard]] size_t writes_pending() const { return write_queue_.size(); }
  // Returns the size of the bulk writes that wait for their window, and the size of that window (write_window.h).
  [[nodiscard]] size_t bulk_write_bytes_waiting() const { return write_queue_.bulk_bytes_waiting(); }
  [[nodiscard]] RequestId id_of_write(uint64_t request) { return write_queue_.request_id_of(request); }
  [[nodiscard]] size_t write_window_bytes(Instant now) const { return write_queue_.window_bytes(now); }
  // Returns true if this follower is behind the index that the leader had applied a second ago.
  [[nodiscard]] bool is_lagging(Instant now) const { return lag_monitor_.is_lagging(now); }
  // Returns true if this server cannot store, and the cluster has gone on without it. It could pass a write on, but
  // would learn neither its outcome nor any other change, so its clients must go elsewhere. A leader never lags, so
  // one server still takes deletions when all disks are full.
  [[nodiscard]] bool is_stalled(Instant now) const { return disk_budget_.cannot_store(now) && is_lagging(now); }
  // Returns how long ago this server's state was last known to be the leader's.
  [[nodiscard]] Duration lag(Instant now) const { return lag_monitor_.lag(now); }
  // Returns whether the member serves clients but does not vote (placement.h).
  [[nodiscard]] bool is_serving_replica(NodeId id) const {
    return raft().membership().has_role(id, MemberRole::kLearner) && is_marked_as_replica(keyspace(), id);
  }
  // Returns whether the member is a replica that can become a voter. A replaced voter is one only once it is back.
  [[nodiscard]] bool is_spare(NodeId id) const {
    return is_serving_replica(id) && is_marked_as_spare(keyspace(), id) &&
           membership_controller_.record().replacement_of(id) == nullptr;
  }
  [[nodiscard]] MemberStatus status_of(Instant now, NodeId member) const { return driver_.status_of(now, member); }
  [[nodiscard]] StorageState storage_state(Instant now) const { return disk_budget_.storage_state(now); }
  [[nodiscard]] const DiskBudget& disk_budget() const { return disk_budget_; }
  [[nodiscard]] const MembershipController& membership_controller() const { return membership_controller_; }
  // Returns true if this server was removed from the cluster while running. It then refuses all requests.
  [[nodiscard]] bool is_removed() const { return state_.is_removed(); }
  // Returns true while a snapshot from a peer is being loaded.
  [[nodiscard]] bool is_installing() const { return snapshotter_.is_installing(); }

 private:
  void on_snapshot_received(const raft::Output& output) override { snapshotter_.on_snapshot_data_received(output); }
  void on_chunk_needed(const raft::Message& message) override { snapshotter_.send_chunk(message); }
  void on_read_result(Instant now, const raft::ReadResult& result) override { read_queue_.on_read_result(now, result); }
  void on_role_changed(Instant now) override;

  void announce_condition(Instant now);
  void expire_requests(Instant now);

  // Each component refers only to components that are declared before it.
  ReplicaContext context_;
  RaftDriver driver_;
  AppliedState state_;
  ClusterSettings settings_;
  DiskBudget disk_budget_{context_, driver_, state_};
  Snapshotter snapshotter_;
  WriteQueue write_queue_;
  ForwardReceiver forward_receiver_;
  LeaseManager lease_manager_;
  ReadQueue read_queue_;
  RestartExchange restarts_{context_, driver_.raft()};
  MembershipController membership_controller_;
  MemberChangeQueue member_changes_;
  LeadershipPolicy leadership_policy_;
  PreferredLeader preferred_leader_;
  HistoryCompactor compactor_;
  DigestExchange digest_exchange_;
  LagMonitor lag_monitor_;
  WallClocks wall_clocks_{context_, driver_};
  Applier applier_;
  Instant timeouts_checked_at_{};
};

}  // namespace conclave::node
