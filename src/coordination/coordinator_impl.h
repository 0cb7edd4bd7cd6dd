// The parts of a Coordinator. Only coordinator.cc and the checks of tests include this.
#pragma once

#include <array>

#include "coordination/coordinator.h"
#include "coordination/election/election_primitive.h"
#include "coordination/group/group_primitive.h"
#include "coordination/lock/lock_primitive.h"
#include "coordination/lock/revoked_waiters.h"
#include "coordination/pool/pool_primitive.h"
#include "coordination/queue/old_delays.h"
#include "coordination/queue/queue_primitive.h"
#include "coordination/queue/task_cleanup.h"
#include "coordination/schedule/schedules.h"
#include "coordination/session/busy_sessions.h"
#include "coordination/session/session_lifecycle.h"
#include "coordination/session/session_renewer.h"
#include "coordination/timer/timers.h"
#include "coordination/work/away_marks.h"

namespace conclave::coordination {

// Owns the primitives and what they share, and routes requests, applied entries and timers to them.
class Coordinator::Impl {
 public:
  Impl(const CoordinatorOptions& limits, SessionsBackend& server) : options(limits), backend(server) {}

  void request(Instant now, StreamId id, v1::SessionRequest&& request);
  void follow_large_entry(Instant now, const keyspace::Applied& applied);
  void wake_parked_operations(Instant now, const keyspace::Applied& applied);
  void run_deferred(Instant now);
  void propose(Instant now);

  const CoordinatorOptions options;
  SessionsBackend& backend;
  PendingRequests pending;
  StreamRegistry registry{options.sessions_per_stream_max, backend};
  SessionRenewer renewer{options.keep_alives_in_flight_max, backend, registry};
  SessionClaims claims{options.lease_keys_per_turn, backend, registry};
  Operations operations{
      {.per_session_max = options.operations_per_session_max, .claims_per_session_max = options.claims_per_session_max},
      backend,
      pending,
      registry,
      claims};
  const SessionParts parts{options, backend, pending, registry, operations};

  // A primitive may build on those before it, and sees each entry after them.
  Timers timers{parts};
  LockPrimitive locks{parts, claims};
  ElectionPrimitive elections{parts, claims};
  GroupPrimitive groups{parts};
  PoolPrimitive pools{parts, groups.members(), timers};
  QueuePrimitive queues{parts, pools.items()};
  TaskCleanup task_cleanup{parts, queues.queues(), timers};
  OldDelays old_delays{parts};
  RevokedWaiters revoked_waiters{parts, claims};
  Schedules schedules{parts};
  AwayMarks away_marks{parts};
  BusySessions busy_sessions{parts};
  const std::array<Primitive*, 12> primitives{&timers,          &locks,     &elections,    &groups,
                                              &pools,           &queues,    &task_cleanup, &old_delays,
                                              &revoked_waiters, &schedules, &away_marks,   &busy_sessions};
  // The decisions of these drain what is full, so they must not wait for room. All others meet their users' limits.
  const std::array<Primitive*, 8> draining{&timers, &locks,        &elections,  &pools,
                                           &queues, &task_cleanup, &old_delays, &revoked_waiters};

  SessionLifecycle lifecycle{parts, claims, primitives};
  Term leader_term;
};

}  // namespace conclave::coordination
