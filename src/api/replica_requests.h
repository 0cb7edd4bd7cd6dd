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

// Hears what became of its tickets: each is answered once, possibly before the function that asked returns.
class Waiter {
 public:
  virtual ~Waiter() = default;
  // The keyspace is as it is right after the entry.
  virtual void on_applied(node::Ticket ticket, const keyspace::Reply& reply);
  // The keyspace includes everything acknowledged before the read was asked for, or the revision it named.
  virtual void on_ready(node::Ticket ticket);
  virtual void on_kept_alive(node::Ticket ticket, std::span<const int64_t> ttl_ms);
  // The change of membership is made.
  virtual void on_change_done(node::Ticket ticket);
  // Not done; or, of a write or a change that timed out (kTimeout), not known.
  virtual void on_refused(node::Ticket ticket, keyspace::ErrorId error) = 0;
};

class ReplicaRequests {
 public:
  ReplicaRequests(node::Replica& replica, env::Clock& clock, const Gate& gate)
      : replica_(replica), clock_(clock), gate_(gate) {}

  [[nodiscard]] node::Ticket issue(Waiter& waiter);
  // Whatever the answer will be, nobody waits for it. A write may still happen.
  void forget(node::Ticket ticket);
  // Who waits for it, and no longer does; null if forgotten.
  [[nodiscard]] Waiter* redeem(node::Ticket ticket);
  void write(node::Ticket ticket, const Permit& permit, keyspace::CommandHeader header, ByteView body);
  // What is not etcd's: system records, and what is done in one entry with them.
  void write(node::Ticket ticket, const Permit& permit, const keyspace::InternalCommand& command);
  // Gives the reply to the ticket's waiter.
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
    bool is_checked = false;  // Permit::is_checked() of its write
  };

  node::Replica& replica_;
  env::Clock& clock_;
  const Gate& gate_;
  std::vector<Slot> slots_;
  std::vector<uint32_t> free_slots_;
};

}  // namespace conclave::api
