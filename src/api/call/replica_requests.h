// Sends requests to the replica and finds the waiter of each result. A waiter registers before it sends its request,
// because the result may arrive before the sending function returns.
#pragma once

#include <cstdint>
#include <span>
#include <utility>
#include <vector>
#include "api/auth/gate.h"
#include "env/clock.h"
#include "keyspace/internal_command.h"
#include "node/replica.h"

namespace conclave::api {

// Receives exactly one result for each of its requests, possibly before the sending function returns.
class Waiter {
 public:
  virtual ~Waiter() = default;
  // The write was applied. During this call the keyspace is in the state right after its entry.
  virtual void on_applied(node::RequestId request_id, const keyspace::Reply& reply);
  // The read may proceed, because the keyspace is now as recent as the read requires.
  virtual void on_ready(node::RequestId request_id);
  virtual void on_keep_alive_done(node::RequestId request_id, std::span<const int64_t> ttl_ms);
  // The membership change has taken effect.
  virtual void on_change_done(node::RequestId request_id);
  // The request failed. With kTimeout, a write or membership change may still take effect.
  virtual void on_refused(node::RequestId request_id, keyspace::ErrorId error) = 0;
};

class ReplicaRequests {
 public:
  ReplicaRequests(node::Replica& replica, env::Clock& clock, const Gate& gate)
      : replica_(replica), clock_(clock), gate_(gate) {}

  [[nodiscard]] node::RequestId register_waiter(Waiter& waiter);
  // Discards the request's result. A write may still take effect.
  void forget(node::RequestId request_id);
  // Unregisters the request and returns its waiter, or null if forget() was called.
  [[nodiscard]] Waiter* take_waiter(node::RequestId request_id);
  void write(node::RequestId request_id, const Permit& permit, keyspace::CommandHeader header, ByteView body);
  // Proposes an internal command, which can also change system records.
  void write(node::RequestId request_id, const Permit& permit, const keyspace::InternalCommand& command);
  // Passes the reply to the request's waiter.
  void on_write_applied(node::RequestId request_id, const keyspace::Reply& reply);
  void read(node::RequestId request_id) { replica_.read(clock_.now(), request_id); }
  void read_local(node::RequestId request_id) { replica_.read_local(clock_.now(), request_id); }
  void read_at_least(node::RequestId request_id, Revision revision) {
    replica_.read_at_least(clock_.now(), request_id, revision);
  }
  void keep_alive(node::RequestId request_id, std::vector<LeaseId> leases) {
    replica_.keep_alive(clock_.now(), request_id, std::move(leases));
  }
  void lease_time_to_live(node::RequestId request_id, LeaseId lease) {
    replica_.lease_time_to_live(clock_.now(), request_id, lease);
  }
  void change_members(node::RequestId request_id, const node::MemberChange& change) {
    replica_.change_members(clock_.now(), request_id, change);
  }
  [[nodiscard]] size_t pending_count() const { return slots_.size() - free_slots_.size(); }

 private:
  struct Slot {
    Waiter* waiter = nullptr;
    uint32_t generation = 1;
    bool is_access_checked = false;  // the write's permit came from an access check
  };

  node::Replica& replica_;
  env::Clock& clock_;
  const Gate& gate_;
  std::vector<Slot> slots_;
  std::vector<uint32_t> free_slots_;
};

}  // namespace conclave::api
