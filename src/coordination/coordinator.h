// The server side of the session protocol (conclave/v1/session.proto). It opens, attaches and renews sessions, runs
// their operations, and notifies clients of changes to what they own. It does no I/O and runs on the replica's thread.
//
// None of its own state is replicated. If a stream or this server fails, the client attaches its sessions elsewhere and
// loses nothing. Two rules of docs/internals/safety.md apply: a retried operation takes effect at most once (rule 4),
// and a loss is reported only from a state that a read round has confirmed since the session attached (rule 5).
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "base/time.h"
#include "base/types.h"
#include "conclave/v1/session.pb.h"
#include "coordination/common/coordinator_options.h"
#include "coordination/common/sessions_backend.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class Elections;
class Pools;
class Queues;
class Timers;

class Coordinator {
 public:
  Coordinator(const CoordinatorOptions& options, SessionsBackend& backend);
  Coordinator(const Coordinator&) = delete;
  Coordinator& operator=(const Coordinator&) = delete;
  ~Coordinator();

  // ---- Streams ----
  // The caller chooses the id, which must be new.
  void open_stream(StreamId stream, bool is_unary_call = false);
  // Operations of the stream that are in flight may still take effect.
  void close_stream(StreamId stream);
  // The response, including any error, goes to SessionsBackend::send(), possibly before this function returns.
  void request(Instant now, StreamId stream, v1::SessionRequest request);
  // Opens the stream of a unary call, attaches the session to it and runs the request. Unlike Attach, it lists no
  // claims, and it needs no read round if this server already knows the session. Other streams of the same incarnation
  // stay attached.
  void call(Instant now, StreamId stream, const v1::SessionIdentity& identity, v1::SessionRequest request);
  // Ends the wait of an operation whose client has disconnected, and removes what it has queued. No response is sent.
  void withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence);

  // ---- Results from the replica ----
  void on_write_refused(Instant now, BackendRequestId request_id, keyspace::ErrorId reason);
  void on_write_unknown(Instant now, BackendRequestId request_id);
  void on_read(Instant now, BackendRequestId request_id);
  void on_read_refused(Instant now, BackendRequestId request_id, keyspace::ErrorId reason);
  void on_keep_alive_done(BackendRequestId request_id,
                          std::span<const int64_t> ttl_ms);  // a TTL of zero means that the lease has ended
  void on_keep_alive_refused(BackendRequestId request_id);

  // ---- State changes ----
  // Call this for every applied entry. `request_id` is that of the write that proposed it, or zero.
  void on_applied(Instant now, const keyspace::Applied& applied, BackendRequestId request_id);
  // Call this before on_applied() if the entry may have changed the results of SessionsBackend::may_work().
  void on_access_changed();
  // Call this when a snapshot has replaced the keyspace. All clients are asked to attach their sessions again.
  void before_state_replaced(Instant now);
  // Pass the current term once this server is the leader and has applied the term's first entry. Otherwise pass zero.
  void set_leading(Term term);
  // Call this when a new term has begun or this server has stalled. Clients may have been unable to reach the cluster
  // until now, so the sessions that end next are not to blame.
  void on_outage(Instant now);
  // Call this on the leader when its term begins, when another voter has returned, and while it shuts down.
  void hasten_clock_ticks(Instant now);
  // When this server starts to lag behind the leader, tick() sends MOVED to the sessions attached at that moment, one
  // stream at a time. Sessions that attach later stay, because their clients found no better server.
  void set_lagging(Instant now, bool lagging);

  // ---- Timers and background work ----
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  // Returns whether work() should be called without delay.
  [[nodiscard]] bool has_work() const;
  void work(Instant now);

  // ---- Status and metrics ----
  [[nodiscard]] size_t streams() const;
  [[nodiscard]] size_t attached() const;
  [[nodiscard]] uint64_t redirected_sessions() const;  // the total number of sessions redirected to other servers
  [[nodiscard]] size_t waiters() const;                // the number of waiting claims of attached sessions
  // Counts the waiting claims and the candidates of attached sessions whose keys begin with `prefix`.
  [[nodiscard]] size_t waiters_below(const std::string& prefix) const;
  [[nodiscard]] const Elections& elections() const;
  [[nodiscard]] const Pools& pools() const;
  [[nodiscard]] const Queues& queues() const;
  [[nodiscard]] const Timers& timers() const;
  [[nodiscard]] bool has_schedules() const;
  // Appends the metrics of all primitives.
  void add_metrics(const keyspace::Store& store, Instant now, std::string& out) const;

  // ---- For tests ----
  // Compares each primitive that has no work pending with the keyspace and with itself, and returns the first
  // disagreement. It changes nothing, but reads all of their state, so a production server never calls it.
  [[nodiscard]] std::optional<std::string> find_disagreement() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace conclave::coordination
