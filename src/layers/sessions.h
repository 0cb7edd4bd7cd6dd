// Sessions: what one server knows and does of sessions whose clients speak to it: opens and attaches them, renews them,
// does their operations on locks and elections, and tells them what happens to what they own. Values in, values out:
// the messages of conclave.v1 (session.proto) from streams and to them; commands, reads and keep-alives to the replica,
// and what became of each. Owns nothing that is replicated: a stream that ends, or this server, leaves all as it is,
// and the client attaches its sessions elsewhere.
//
// What is said here is proven (architecture section 1, rule 5). A grant follows from the applied state: once oldest, a
// claim stays oldest until it is deleted. All else is said of a session only after a round of reads begun after its
// attachment was asked for. One thread, the replica's.
//
// What becomes of an operation (rule 4): its command carries session, incarnation and sequence. Applied: it is answered
// from that entry; applied before: from the state. Refused: known not done, and the same sequence may be asked again.
// Unknown: said so, and to be asked again.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>

#include "base/time.h"
#include "base/types.h"
#include "conclave/v1/session.pb.h"
#include "keyspace/interface.h"
#include "layers/pools.h"
#include "layers/queues.h"
#include "layers/sessions_world.h"

namespace conclave::layers {

struct SessionsOptions {
  size_t sessions_per_stream_max = 16'384;
  // Operations under way of one session: the client's window (kSessionWindow) is the bound, and this checks it.
  size_t operations_per_session_max = 64;
  size_t claims_per_session_max = 1024;
  // Sessions whose renewal is asked of the replica at once: more wait here, rather than being refused there.
  size_t keep_alives_under_way_max = 16'384;
  // Keys of a session's lease looked through in one turn, to find its claims: it may have very many others. And claims
  // of a lock that several hold, to find out who does.
  size_t lease_keys_per_turn = 256;
  // Claims looked at again in one turn, where an entry had too many events to follow them one by one.
  size_t rechecks_per_turn = 256;
  size_t events_per_entry_max = 4096;
  // Of pools and queues more are followed, since a worker may have that many items; and so many keys are looked at in
  // one turn, of each of the two.
  size_t pool_events_per_entry_max = 65'536;
  size_t pool_keys_per_turn = 256;
  // Told to go to another server, of one that lags: each is attached there at the cost of an opening.
  size_t handed_over_per_second = 2000;
};

class Sessions {
 public:
  Sessions(const SessionsOptions& options, SessionsWorld& world);
  Sessions(const Sessions&) = delete;
  Sessions& operator=(const Sessions&) = delete;
  ~Sessions();

  // ---- Streams ----
  [[nodiscard]] StreamId open_stream();
  // Nothing more is sent to it. What is under way may still happen.
  void close_stream(StreamId stream);
  // Answered by send(), possibly before it returns; whatever is wrong with it is an answer too.
  void request(Instant now, StreamId stream, const v1::SessionRequest& request);
  // For one operation without a stream of its own: the stream speaks for the session from `attached` (without claims)
  // on, without a round where the session stands here. Others of the same incarnation are not disturbed.
  void introduce(Instant now, StreamId stream, const v1::SessionIdentity& identity);
  // The one who asked for this operation is gone: nothing of it is to stay. Of acquire and campaign; for a client that
  // cannot cancel any more. No answer.
  void withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence);

  // ---- Answers ----
  void on_written(Instant now, Ticket ticket, const keyspace::Reply& reply);  // the state is as right after the entry
  void on_write_refused(Instant now, Ticket ticket, NotDone reason);
  void on_write_unknown(Instant now, Ticket ticket);
  void on_read(Instant now, Ticket ticket);
  void on_read_refused(Instant now, Ticket ticket, NotDone reason);
  void on_kept_alive(Ticket ticket, std::span<const int64_t> ttl_ms);  // of each lease; zero: gone
  void on_keep_alive_refused(Ticket ticket);

  // ---- The state ----
  // After each entry, after its on_written.
  void on_applied(Instant now, const keyspace::Applied& applied);
  // The answers of SessionsWorld::may_work may have changed. Called before that entry's on_applied.
  void on_access_changed();
  // Another state took the place of the one before; all that streams speak for is attached again.
  void on_state_replaced(Instant now);
  // This server leads in `term`, and has applied the term's first entry; zero: it does not.
  void set_leading(Term term);
  // Whether this server lags behind its leader. From when it begins to, the streams that speak for sessions then
  // are handed over, by tick(): all sessions of one are told MOVED, and the next follows at the rate of the options.
  // Who attaches meanwhile stays: it found no better server, and what it was shown was as new as its asking.
  void set_lagging(Instant now, bool lagging);

  // ---- Time and work ----
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  // There is something to do at once, by work().
  [[nodiscard]] bool has_work() const;
  void work(Instant now);

  // For people and metrics.
  [[nodiscard]] size_t streams() const;
  [[nodiscard]] size_t attached() const;
  [[nodiscard]] uint64_t handed_over() const;  // sessions, in all
  [[nodiscard]] size_t waiters() const;        // claims and candidacies that wait, of sessions attached here
  [[nodiscard]] const Pools& pools() const;
  [[nodiscard]] const Queues& queues() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace conclave::layers
