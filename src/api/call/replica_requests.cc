#include "api/call/replica_requests.h"

#include <utility>

#include "base/assert.h"
#include "node/replica.h"

namespace conclave::api {

void Waiter::on_applied(node::RequestId, const keyspace::Reply&) {
  UNREACHABLE();
}
void Waiter::on_ready(node::RequestId) {
  UNREACHABLE();
}
void Waiter::on_keep_alive_done(node::RequestId, std::span<const int64_t>) {
  UNREACHABLE();
}
void Waiter::on_change_done(node::RequestId) {
  UNREACHABLE();
}

// An id combines a slot's index with its generation, so a late result never reaches the slot's next waiter.
node::RequestId ReplicaRequests::register_waiter(Waiter& waiter) {
  uint32_t at = 0;
  if (free_slots_.empty()) {
    at = static_cast<uint32_t>(slots_.size());
    slots_.emplace_back();
  } else {
    at = free_slots_.back();
    free_slots_.pop_back();
  }
  slots_[at].waiter = &waiter;
  return (uint64_t{slots_[at].generation} << 32) | at;
}

Waiter* ReplicaRequests::take_waiter(node::RequestId request_id) {
  const auto at = static_cast<uint32_t>(request_id);
  ASSERT_CMP(at, <, slots_.size());
  Slot& slot = slots_[at];
  if (slot.generation != request_id >> 32) return nullptr;
  Waiter* waiter = std::exchange(slot.waiter, nullptr);
  if (++slot.generation == 0) slot.generation = 1;
  free_slots_.push_back(at);
  return waiter;
}

void ReplicaRequests::forget(node::RequestId request_id) {
  if (request_id != 0) (void)take_waiter(request_id);
}

void ReplicaRequests::write(node::RequestId request_id, const Permit& permit, keyspace::CommandHeader header,
                            ByteView body) {
  slots_[static_cast<uint32_t>(request_id)].is_access_checked = permit.is_access_checked();
  permit.stamp(header, gate_.rules().version());
  gate_.on_write_begun(replica_.keyspace(), request_id, permit);
  fair_writes_.write(clock_.now(), request_id, permit.charge(), header, body);
}

void ReplicaRequests::refuse(uint64_t request_id, keyspace::ErrorId error) {
  gate_.on_write_ended(request_id);
  if (error == keyspace::ErrorId::kTooManyRequests && !replica_.raft().leader().is_set())
    error = keyspace::ErrorId::kNoLeader;
  if (Waiter* const waiter = take_waiter(request_id)) waiter->on_refused(request_id, error);
}

size_t ReplicaRequests::reply_bytes_max(uint64_t request) const {
  const node::RequestId request_id = replica_.id_of_write(request);
  if (request_id == 0 || !is_wanted(request_id)) return 0;
  return slots_[static_cast<uint32_t>(request_id)].waiter->reply_bytes_max();
}

void ReplicaRequests::on_write_applied(node::RequestId request_id, const keyspace::Reply& reply) {
  gate_.on_write_ended(request_id);
  fair_writes_.pay_for_kept_values(clock_.now(), request_id, replica_.keyspace().store());
  fair_writes_.on_finished(clock_.now(), request_id, true);
  const Slot& slot = slots_[static_cast<uint32_t>(request_id)];
  // A command that needs no permission can still fail if access control was first enabled while it was in flight.
  // Propose it again, now marked as exempt.
  if (reply.error == keyspace::ErrorId::kAuthOldRevision && slot.generation == request_id >> 32 &&
      !slot.is_access_checked) {
    write(request_id, Permit::of_cluster(), reply.header, reply.body);
  } else if (Waiter* const waiter = take_waiter(request_id)) {
    waiter->on_applied(request_id, reply);
  }
}

void ReplicaRequests::write(node::RequestId request_id, const Permit& permit,
                            const keyspace::InternalCommand& command) {
  std::string body;
  keyspace::encode(command, body);
  write(request_id, permit, {.kind = keyspace::CommandKind::kInternal}, body);
}

void ReplicaRequests::read(node::RequestId request_id) {
  replica_.read(clock_.now(), request_id);
}

void ReplicaRequests::read_local(node::RequestId request_id) {
  replica_.read_local(clock_.now(), request_id);
}

void ReplicaRequests::read_at_least(node::RequestId request_id, Revision revision) {
  replica_.read_at_least(clock_.now(), request_id, revision);
}

void ReplicaRequests::keep_alive(node::RequestId request_id, std::vector<LeaseId> leases) {
  replica_.keep_alive(clock_.now(), request_id, std::move(leases));
}

void ReplicaRequests::lease_time_to_live(node::RequestId request_id, LeaseId lease) {
  replica_.lease_time_to_live(clock_.now(), request_id, lease);
}

void ReplicaRequests::change_members(node::RequestId request_id, const node::MemberChange& change) {
  replica_.change_members(clock_.now(), request_id, change);
}

void ReplicaRequests::send(uint64_t request_id, const keyspace::CommandHeader& header, ByteView body) {
  replica_.write(clock_.now(), request_id, header, body);
}

}  // namespace conclave::api
