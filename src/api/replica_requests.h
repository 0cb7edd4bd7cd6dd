// Sends requests to the replica and finds the waiter of each result. A waiter registers before it sends its request,
// because the result may arrive before the sending function returns.
#pragma once

#include <cstdint>
#include <span>
#include <utility>
#include <vector>
#include "api/gate.h"
#include "env/clock.h"
#include "keyspace/internal_command.h"
#include "node/replica.h"

namespace conclave::api {

// Receives exactly one result for each of its requests, possibly before the sending function returns.
class Waiter {
 public:
  virtual ~Waiter() = default;
  // The write was applied. During this call the keyspace is in the state right after its entry.
  virtual void on_applied(node::Ticket ticket, const keyspace::Reply& reply);
  // The read may proceed, because the keyspace is now as recent as the read requires.
  virtual void on_ready(node::Ticket ticket);
  virtual void on_kept_alive(node::Ticket ticket, std::span<const int64_t> ttl_ms);
  // The membership change has taken effect.
  virtual void on_change_done(node::Ticket ticket);
  // The request failed. With kTimeout, a write or membership change may still take effect.
  virtual void on_refused(node::Ticket ticket, keyspace::ErrorId error) = 0;
};

class ReplicaRequests {
 public:
  ReplicaRequests(node::Replica& replica, env::Clock& clock, const Gate& gate)
      : replica_(replica), clock_(clock), gate_(gate) {}

  [[nodiscard]] node::Ticket issue(Waiter& waiter);
  // Discards the request's result. A write may still take effect.
  void forget(node::Ticket ticket);
  // Unregisters the request and returns its waiter, or null if forget() was called.
  [[nodiscard]] Waiter* redeem(node::Ticket ticket);
  void write(node::Ticket ticket, const Permit& permit, keyspace::CommandHeader header, ByteView body);
  // Proposes an internal command, which can also change system records.
  void write(node::Ticket ticket, const Permit& permit, const keyspace::InternalCommand& command);
  // Passes the reply to the request's waiter.
  void on_write_applied(node::Ticket ticket, const keyspace::Reply& reply);
  void read(node::Ticket ticket) { replica_.read(clock_.now(), ticket); }
  void read_here(node::Ticket ticket) { replica_.read_here(clock_.now(), ticket); }
  void read_at_least(node::Ticket ticket, Revision revision) { replica_.read_at_least(clock_.now(), ticket, revision); }
  void keep_alive(node::Ticket ticket, std::vector<LeaseId> leases) {
    replica_.keep_alive(clock_.now(), ticket, std::move(leases));
  }
  void lease_time(node::Ticket ticket, LeaseId lease) { replica_.lease_time(clock_.now(), ticket, lease); }
  void administer(node::Ticket ticket, const node::MemberChange& change) {
    replica_.administer(clock_.now(), ticket, change);
  }
  [[nodiscard]] size_t tickets_out() const { return slots_.size() - free_slots_.size(); }

 private:
  struct Slot {
    Waiter* waiter = nullptr;
    uint32_t generation = 1;
    bool is_checked = false;  // the write's permit came from an access check
  };

  node::Replica& replica_;
  env::Clock& clock_;
  const Gate& gate_;
  std::vector<Slot> slots_;
  std::vector<uint32_t> free_slots_;
};

}  // namespace conclave::api
