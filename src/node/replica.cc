#include "node/replica.h"

#include <algorithm>
#include <variant>

#include "base/overloaded.h"
#include "raft/codec.h"

namespace conclave::node {

namespace {

// How often pending requests are checked for timeouts.
constexpr Duration kTimeoutCheckInterval = std::chrono::milliseconds(100);

}  // namespace

Replica::Replica(const ReplicaOptions& options, RecoveredState&& recovered,
                 std::unique_ptr<keyspace::Keyspace> keyspace, ReplicaHost& host)
    : context_{.options = options, .host = host},
      driver_(context_, std::move(recovered), *this),
      state_(context_, driver_, std::move(keyspace)),
      settings_(context_, driver_, state_),
      snapshotter_(context_, driver_, state_, disk_budget_),
      write_queue_(context_, driver_, state_, snapshotter_),
      forward_receiver_(context_, driver_),
      lease_manager_(context_, driver_, state_),
      read_queue_(context_, driver_, state_, settings_, lease_manager_),
      membership_controller_(context_, driver_, state_, restarts_),
      member_changes_(context_, driver_, state_, membership_controller_),
      leadership_policy_(context_, driver_),
      preferred_leader_(driver_, state_),
      compactor_(context_, driver_, state_),
      digest_exchange_(context_, driver_, state_),
      lag_monitor_(driver_, state_),
      applier_(context_, driver_, state_, settings_, write_queue_, lease_manager_, member_changes_, snapshotter_,
               digest_exchange_) {}

void Replica::start(Instant now) {
  read_queue_.start(now);
  restarts_.start(now);
  driver_.step(now, raft::Start{});
  settings_.reload(now);
}

void Replica::on_frame(Instant now, NodeId from, ByteView frame) {
  // The process may have stalled since its turn began, and the frame may have been sent in the meantime. By the older
  // time, a promise not to vote would end early, and a clock lease that has run out would still answer a read.
  now = context_.host.refresh_time(now);
  if (!frame.empty() && frame.front() == static_cast<char>(FrameKind::kConsensus)) {
    driver_.on_message(now, from, frame);
    return;
  }
  const Result<Frame> decoded = decode_frame(frame);
  if (!decoded) {
    ++context_.counters.frames_refused;
    return;
  }
  std::visit(Overloaded{
                 [&](const ForwardRequest& body) { forward_receiver_.on(now, from, body); },
                 [&](const ForwardReply& body) { write_queue_.on(now, from, body); },
                 [&](const KeepAlive& body) { read_queue_.on(now, from, body); },
                 [&](const KeepAliveReply& body) { read_queue_.on(now, from, body); },
                 [&](const ChangeRequest& body) { member_changes_.on(now, from, body); },
                 [&](const ChangeReply& body) { member_changes_.on(now, from, body); },
                 [&](const ChangeBlockers& body) { member_changes_.on(body); },
                 [&](const RestartQuery& body) { restarts_.on(now, from, body); },
                 [&](const RestartReply& body) { restarts_.on(now, from, body); },
                 [&](const FeatureQuery& body) { settings_.on(now, from, body); },
                 [&](const FeatureReply& body) { settings_.on(now, from, body); },
                 [&](const StateDigest& body) { digest_exchange_.on(now, from, body); },
                 [&](const LeaderAppliedIndex& body) { lag_monitor_.on(now, from, body); },
                 [&](const LeaderEligibility& body) {
                   membership_controller_.on_heard(from);
                   leadership_policy_.on(now, from, body);
                 },
                 [&](const WallClockQuery& body) { wall_clocks_.on(now, from, body); },
                 [&](const WallClockReply& body) { wall_clocks_.on(now, from, body); },
             },
             *decoded);
}

void Replica::on_link_up(Instant now, NodeId peer) {
  leadership_policy_.on_link_up(peer);
  driver_.step(now, raft::LinkUp{.peer = peer});
}

void Replica::on_link_broken(Instant now, NodeId peer) {
  driver_.set_condition(now, peer, std::nullopt);  // the peer announces it again when it reconnects
  driver_.step(now, raft::LinkBroken{.peer = peer});
}

void Replica::on_storage(Instant now, StorageResult result) {
  std::visit(Overloaded{
                 [&](const SnapshotContentWritten& body) { snapshotter_.on(now, body); },
                 [&](const SnapshotStored& body) { snapshotter_.on(now, body); },
                 [&](const SnapshotNotStored& body) { snapshotter_.on(now, body); },
                 [&](const SnapshotVerified& body) { snapshotter_.on(now, body); },
                 [&](const SpaceMeasured& body) {
                   disk_budget_.on(now, body);
                   snapshotter_.on(body);
                 },
                 [&](ChunkRead& body) { snapshotter_.on(now, body); },
                 [&](const ChunkStored& body) { snapshotter_.on(now, body); },
                 [&](StateLoaded& body) { applier_.on(now, body); },
                 [&](const LogStateChanged& body) {
                   disk_budget_.on(body);
                   announce_condition(now);
                 },
                 [&](const WritePersisted& body) {
                   leadership_policy_.warn_leader_if_lacking_space();
                   driver_.on(now, body);
                   snapshotter_.on_persisted(body);
                 },
             },
             result);
}

void Replica::tick(Instant now) {
  if (driver_.raft().next_deadline() <= now) driver_.step(now, raft::Tick{});
}

void Replica::flush(Instant now) {
  context_.needs_flush = false;
  expire_requests(now);
  const bool was_below_floor = state_.is_below_floor();
  applier_.apply_committed(now);
  if (lease_manager_.is_loading()) {
    lease_manager_.load_next_batch(now);
    if (!lease_manager_.is_loading()) read_queue_.schedule_retry(now);
  }
  // Work is done in priority order: membership, renewals and reads, expiries, writes, background tasks.
  member_changes_.flush(now);
  read_queue_.flush(now);
  lease_manager_.expire_due_leases(now);
  lease_manager_.checkpoint_due_leases(now);
  write_queue_.flush(now);
  compactor_.compact_if_due(now);
  settings_.raise_feature_level(now);
  lag_monitor_.announce_if_due(now);
  membership_controller_.run_if_due(now);
  announce_condition(now);
  leadership_policy_.announce_if_due(now);
  leadership_policy_.transfer_if_due(now);
  wall_clocks_.flush(now);
  // A server with a wrong clock would only hand the leadership back.
  preferred_leader_.transfer_if_due(now, [&](NodeId peer) { return !wall_clocks_.far_offset_of(now, peer); });
  // Apply again in case the steps above committed entries, as can happen in a single-server cluster.
  applier_.apply_committed(now);
  if (was_below_floor && !state_.is_below_floor()) {
    // The requests that have waited for the floor may go now.
    read_queue_.schedule_retry(now);
    context_.needs_flush = true;
  }
  read_queue_.recheck_unknown_leases(now);
  read_queue_.serve_ready_reads();
  if (is_stalled(now)) read_queue_.refuse_reads_that_need_entries();
  disk_budget_.measure_if_due(now);
  snapshotter_.start_if_due(now);
  snapshotter_.write_next_slice();
  driver_.persist_commit_index(now);
}

Instant Replica::next_deadline() const {
  Instant deadline = std::min({driver_.next_deadline(), write_queue_.next_deadline(), read_queue_.next_deadline(),
                               lease_manager_.next_deadline(), member_changes_.next_deadline(),
                               settings_.next_deadline(), leadership_policy_.next_deadline(),
                               compactor_.next_deadline(), lag_monitor_.next_deadline(), wall_clocks_.next_deadline()});
  if (write_queue_.size() > 0 || !read_queue_.empty()) {
    deadline = std::min(deadline, timeouts_checked_at_ + kTimeoutCheckInterval);
  }
  return deadline;
}

bool Replica::has_work() const {
  return context_.needs_flush || lease_manager_.is_loading() || snapshotter_.has_work() || applier_.has_work();
}

void Replica::on_role_changed(Instant now) {
  if (!driver_.is_leader()) lease_manager_.stop_leading();
  leadership_policy_.on_role_changed(now);
  preferred_leader_.on_role_changed(now);
  restarts_.on_role_changed();
  membership_controller_.on_role_changed(now);
  read_queue_.on_role_changed(now);
  context_.clients->on_role_changed(driver_.raft().status());
}

void Replica::announce_condition(Instant now) {
  // A full log must admit deletions and open its reserve, also on a server that has lost its snapshot.
  const StorageState storage = disk_budget_.is_log_full() ? StorageState::kLogFull : disk_budget_.state_of_files();
  leadership_policy_.set_condition(now, storage,
                                   membership_controller_.record().permit_of(context_.options.raft.self) != nullptr);
}

void Replica::expire_requests(Instant now) {
  if (state_.is_removed()) {
    timeouts_checked_at_ = now;
    // A removed server receives no more entries, so its pending requests can never complete.
    write_queue_.expire(kNever);
    read_queue_.expire(kNever);
    return;
  }
  if (now < timeouts_checked_at_ + kTimeoutCheckInterval) return;
  timeouts_checked_at_ = now;
  write_queue_.expire(now);
  read_queue_.expire(now);
}

}  // namespace conclave::node
