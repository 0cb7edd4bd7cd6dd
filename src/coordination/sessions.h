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
#include <span>

#include "base/time.h"
#include "base/types.h"
#include "conclave/v1/session.pb.h"
#include "coordination/pool/pools.h"
#include "coordination/queue/queues.h"
#include "coordination/session/sessions_backend.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

struct SessionsOptions {
  size_t sessions_per_stream_max = 16'384;
  // Limits a session's operations in flight. A correct client never exceeds kSessionDedupWindow.
  size_t operations_per_session_max = 64;
  size_t claims_per_session_max = 1024;
  // Renewals beyond this limit wait here, so that the replica does not refuse them.
  size_t keep_alives_in_flight_max = 16'384;
  // Limits the keys scanned per turn of the event loop when loading a session's claims or a shared lock's queue.
  size_t lease_keys_per_turn = 256;
  // Limits the claims rechecked per turn after an entry with more than events_per_entry_max events.
  size_t rechecks_per_turn = 256;
  size_t events_per_entry_max = 4096;
  // Pools and queues have a higher limit, because a single expired worker can release thousands of items.
  size_t pool_events_per_entry_max = 65'536;
  size_t pool_keys_per_turn = 256;
  // A lagging server redirects sessions at this rate, because each one costs the receiving server an attachment.
  size_t redirects_per_second = 2000;
};

class Sessions {
 public:
  Sessions(const SessionsOptions& options, SessionsBackend& backend);
  Sessions(const Sessions&) = delete;
  Sessions& operator=(const Sessions&) = delete;
  ~Sessions();

  // ---- Streams ----
  [[nodiscard]] StreamId open_stream();
  // Operations of the stream that are in flight may still take effect.
  void close_stream(StreamId stream);
  // The response, including any error, goes to SessionsBackend::send(), possibly before this function returns.
  void request(Instant now, StreamId stream, const v1::SessionRequest& request);
  // Attaches a session for the duration of one unary call. Unlike Attach, it lists no claims, and it needs no read
  // round if this server already knows the session. Other streams of the same incarnation stay attached.
  void attach_for_call(Instant now, StreamId stream, const v1::SessionIdentity& identity);
  // Removes the waiting claims of an Acquire or Campaign whose client has disconnected. No response is sent.
  void withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence);

  // ---- Results from the replica ----
  void on_written(Instant now, BackendRequestId request_id,
                  const keyspace::Reply& reply);  // call right after applying the entry
  void on_write_refused(Instant now, BackendRequestId request_id, keyspace::ErrorId reason);
  void on_write_unknown(Instant now, BackendRequestId request_id);
  void on_read(Instant now, BackendRequestId request_id);
  void on_read_refused(Instant now, BackendRequestId request_id, keyspace::ErrorId reason);
  void on_keep_alive_done(BackendRequestId request_id,
                          std::span<const int64_t> ttl_ms);  // a TTL of zero means that the lease has ended
  void on_keep_alive_refused(BackendRequestId request_id);

  // ---- State changes ----
  // Call this for every applied entry, after on_written() if this server proposed the entry.
  void on_applied(Instant now, const keyspace::Applied& applied);
  // Call this before on_applied() if the entry may have changed the results of SessionsBackend::may_work().
  void on_access_changed();
  // Call this when a snapshot has replaced the keyspace. All clients are asked to attach their sessions again.
  void before_state_replaced(Instant now);
  // Pass the current term once this server is the leader and has applied the term's first entry. Otherwise pass zero.
  void set_leading(Term term);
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
  [[nodiscard]] const Pools& pools() const;
  [[nodiscard]] const Queues& queues() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace conclave::coordination
