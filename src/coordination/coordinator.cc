#include "coordination/coordinator.h"

#include <algorithm>
#include <utility>

#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "coordination/coordinator_impl.h"
#include "coordination/work/large_entry.h"
#include "keyspace/common/errors.h"

namespace conclave::coordination {
namespace {

using keyspace::CommandKind;
using enum keyspace::GrpcCode;

// Limits the unanswered Open, Attach and Observe requests of one stream.
constexpr size_t kRequestsInFlightMax = 32'768;

}  // namespace

Coordinator::Coordinator(const CoordinatorOptions& options, SessionsBackend& backend)
    : impl_(std::make_unique<Impl>(options, backend)) {
  impl_->timers.set_extension([this](ByteView key) { return impl_->queues.extension_of_timer(key); });
  for (Primitive* primitive : impl_->primitives) primitive->rebuild();
}
Coordinator::~Coordinator() = default;

// ---- Streams ----

void Coordinator::Impl::request(Instant now, StreamId id, v1::SessionRequest&& request) {
  const StreamRegistry::Stream* const stream = registry.find(id);
  if (stream == nullptr) return;
  using RequestKind = v1::SessionRequest::WhatCase;
  const SessionId session(static_cast<uint64_t>(request.session()));
  const RequestKind what = request.what_case();
  if ((what == RequestKind::kOpen || what == RequestKind::kAttach || what == RequestKind::kObserve) &&
      stream->requests_in_flight >= kRequestsInFlightMax) {
    const Refusal refusal{kResourceExhausted, reason::kOverloaded, "too many requests in flight"};
    if (request.has_observe()) return elections.observers().refuse(id, session, request.observe().name(), refusal);
    registry.refuse(id, session, request.sequence(), refusal);
    return;
  }
  // Observing an election does not require a session.
  const bool observes = what == RequestKind::kObserve || what == RequestKind::kStopObserving;
  if (what != RequestKind::kKeepAlive && request.session() <= (observes ? -1 : 0)) {
    registry.refuse(id, session, request.sequence(), invalid_request("a session id must be positive"));
    return;
  }
  const bool is_attached = registry.is_attached_to(id, session);
  switch (what) {
    case RequestKind::kOpen:
      lifecycle.open(id, request);
      return;
    case RequestKind::kAttach:
      lifecycle.attach(id, session, request.attach());
      return;
    case RequestKind::kKeepAlive:
      renewer.renew(id, request.keep_alive());
      return;
    case RequestKind::kDetach:
      if (is_attached) lifecycle.detach(id, session);
      return;
    case RequestKind::WHAT_NOT_SET:
      registry.refuse(id, session, request.sequence(), invalid_request("the request is empty"));
      return;
    default:
      break;
  }
  if (!is_attached && !(observes && request.session() == 0)) {
    registry.refuse(id, session, request.sequence(),
                    {kFailedPrecondition, reason::kNotAttached, "the session is not attached to this stream"});
    return;
  }
  switch (what) {
    case RequestKind::kClose:
      lifecycle.close(id, session);
      return;
    case RequestKind::kObserve:
      elections.observers().observe(id, session, request.observe());
      return;
    case RequestKind::kStopObserving:
      elections.observers().stop(id, session, request.stop_observing().name());
      return;
    default:
      busy_sessions.on_operation(now, session, request);
      operations.submit(now, id, std::move(request));
  }
}

void Coordinator::call(Instant now, StreamId stream, const v1::SessionIdentity& identity, v1::SessionRequest request) {
  open_stream(stream, true);
  impl_->lifecycle.attach_for_call(
      now, stream, identity, [this, stream, request = std::move(request)](Instant at) mutable {
        if (const std::optional<Refusal> refusal = impl_->backend.admit_call(stream, request)) {
          impl_->registry.refuse(stream, SessionId(static_cast<uint64_t>(request.session())), request.sequence(),
                                 *refusal);
        } else {
          impl_->request(at, stream, std::move(request));
        }
      });
}

void Coordinator::open_stream(StreamId stream, bool is_unary_call) {
  impl_->registry.open(stream, is_unary_call);
}
void Coordinator::close_stream(StreamId stream) {
  impl_->lifecycle.close_stream(stream);
}
void Coordinator::request(Instant now, StreamId stream, v1::SessionRequest request) {
  impl_->request(now, stream, std::move(request));
}
void Coordinator::withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence) {
  impl_->operations.withdraw(now, stream, session, sequence);
}

// ---- Results from the replica ----

void Coordinator::on_write_refused(Instant now, BackendRequestId request_id, keyspace::ErrorId reason) {
  impl_->pending.answer(now, request_id, {.kind = RequestResult::Kind::kRefused, .reason = reason});
}
void Coordinator::on_write_unknown(Instant now, BackendRequestId request_id) {
  impl_->pending.answer(now, request_id, {.kind = RequestResult::Kind::kUnknown});
}
void Coordinator::on_read(Instant now, BackendRequestId request_id) {
  impl_->pending.answer(now, request_id, {.kind = RequestResult::Kind::kReady});
}
void Coordinator::on_read_refused(Instant now, BackendRequestId request_id, keyspace::ErrorId reason) {
  impl_->pending.answer(now, request_id, {.kind = RequestResult::Kind::kRefused, .reason = reason});
}
void Coordinator::on_keep_alive_done(BackendRequestId request_id, std::span<const int64_t> ttl_ms) {
  impl_->renewer.on_renewed(request_id, ttl_ms);
}
void Coordinator::on_keep_alive_refused(BackendRequestId request_id) {
  impl_->renewer.on_renewal_failed(request_id);
}
// ---- State changes ----

void Coordinator::on_applied(Instant now, const keyspace::Applied& applied, BackendRequestId request_id) {
  if (request_id != 0)
    impl_->pending.answer(now, request_id, {.kind = RequestResult::Kind::kApplied, .reply = &applied.reply});
  for (const LeaseId lease : applied.effects.leases_ended) {
    const SessionId session = session_of(lease);
    if (!impl_->registry.is_attached(session)) continue;
    impl_->lifecycle.end_session(session, is_expiry(applied) ? v1::SessionEnded::EXPIRED : v1::SessionEnded::CLOSED);
  }
  if (applied.events.size() > impl_->options.pool_events_per_entry_max) {
    impl_->follow_large_entry(now, applied);
  } else {
    for (Primitive* primitive : impl_->primitives) primitive->on_applied(now, applied);
  }
  impl_->wake_parked_operations(now, applied);
  impl_->run_deferred(now);
  // Most primitives have one command in flight at a time. If that were made after the first of several entries, what
  // the others bring would wait for a further commit.
  if (!impl_->backend.has_entries_to_apply()) impl_->propose(now);
}

void Coordinator::Impl::follow_large_entry(Instant now, const keyspace::Applied& applied) {
  const std::array<Primitive*, 3> of_work{&pools, &queues, &task_cleanup};
  std::optional<SiftedEntry> sifted = sift_large_entry(applied, options.pool_events_per_entry_max, [&](ByteView name) {
    return pools.pools().contains(name) || queues.queues().contains(name) || task_cleanup.has_records_in(name);
  });
  if (!sifted || !sifted->flooded.empty()) pools.items().on_too_many_events();
  if (!sifted) {
    for (Primitive* primitive : of_work) primitive->rebuild();
    sifted.emplace();
  }
  for (const ByteView name : sifted->flooded) {
    REACHED(pools_read_again);
    pools.reload(now, name);
    queues.reload(name);
    task_cleanup.reload(name);
  }
  const keyspace::Applied rest{.reply = applied.reply, .effects = applied.effects, .events = sifted->events};
  for (Primitive* primitive : primitives)
    primitive->on_applied(now, std::ranges::count(of_work, primitive) > 0 ? rest : applied);
}

void Coordinator::Impl::wake_parked_operations(Instant now, const keyspace::Applied& applied) {
  ParkedOperations& parked = operations.parked();
  if (applied.events.empty() || parked.empty()) return;
  if (applied.events.size() > options.events_per_entry_max) return operations.wake(now, parked.all_keys());
  for (const keyspace::Version* const event : applied.events) parked.on_event(*event);
  operations.wake(now, parked.take_deleted_keys());
}

void Coordinator::on_access_changed() {
  for (Primitive* primitive : impl_->primitives) primitive->on_access_changed();
}

// The events between the old state and the snapshot were never seen here, so all sessions must attach again.
void Coordinator::before_state_replaced(Instant) {
  REACHED(sessions_state_replaced);
  for (const SessionId session : impl_->registry.all_sessions())
    impl_->lifecycle.end_session(session, v1::SessionEnded::MOVED);
  for (Primitive* primitive : impl_->primitives) primitive->rebuild();
}

void Coordinator::set_leading(Term term) {
  if (term == std::exchange(impl_->leader_term, term)) return;
  for (Primitive* primitive : impl_->primitives) primitive->set_leader_term(term);
}

void Coordinator::on_outage(Instant now) {
  for (Primitive* primitive : impl_->primitives) primitive->on_outage(now);
}

void Coordinator::hasten_clock_ticks(Instant now) {
  impl_->timers.hasten_ticks(now);
}

void Coordinator::set_lagging(Instant now, bool lagging) {
  impl_->lifecycle.set_lagging(now, lagging);
}

void Coordinator::Impl::propose(Instant now) {
  if (leader_term == Term() || !backend.is_readable()) return;
  for (Primitive* primitive : primitives) {
    while (std::optional<Proposal> proposal = primitive->next_proposal(now)) {
      const BackendRequestId request_id = pending.add(
          [on_finished = std::move(proposal->on_finished)](Instant at, BackendRequestId, const RequestResult& answer) {
            on_finished(at, outcome_of(answer));
          });
      const keyspace::CommandHeader header{.kind = CommandKind::kInternal, .term = leader_term};
      if (std::ranges::find(draining, primitive) != draining.end()) {
        backend.write(request_id, header, proposal->command);
      } else {
        backend.write_for_users(request_id, header, proposal->command);
      }
    }
  }
}

// ---- Timers and background work ----

void Coordinator::tick(Instant now) {
  for (Primitive* primitive : impl_->primitives) primitive->tick(now);
  impl_->propose(now);
  impl_->operations.tick(now);
  impl_->lifecycle.redirect_due_sessions(now);
}

Instant Coordinator::next_deadline() const {
  Instant next = std::min(impl_->operations.next_deadline(), impl_->lifecycle.next_deadline());
  for (const Primitive* primitive : impl_->primitives) next = std::min(next, primitive->next_deadline());
  return next;
}

bool Coordinator::has_work() const {
  if (impl_->renewer.has_work()) return true;
  if (!impl_->backend.is_readable()) return false;
  return impl_->operations.has_deferred() || impl_->lifecycle.has_deferred() ||
         std::ranges::any_of(impl_->primitives, &Primitive::has_work);
}

void Coordinator::work(Instant now) {
  impl_->renewer.work();
  if (!impl_->backend.is_readable()) return;
  impl_->run_deferred(now);
  for (Primitive* primitive : impl_->primitives) primitive->work(now);
  impl_->propose(now);
}

void Coordinator::Impl::run_deferred(Instant now) {
  if (lifecycle.has_deferred()) lifecycle.run_deferred(now);
  if (operations.has_deferred()) operations.run_deferred(now);
}

// ---- Status and metrics ----

size_t Coordinator::streams() const {
  return impl_->registry.streams().size();
}
size_t Coordinator::attached() const {
  return impl_->registry.sessions();
}
uint64_t Coordinator::redirected_sessions() const {
  return impl_->lifecycle.redirected_sessions();
}
size_t Coordinator::waiters_below(const std::string& prefix) const {
  return impl_->claims.waiting_below(prefix);
}
size_t Coordinator::waiters() const {
  return impl_->claims.waiting();
}
const Elections& Coordinator::elections() const {
  return impl_->elections.elections();
}
const Pools& Coordinator::pools() const {
  return impl_->pools.pools();
}
const Queues& Coordinator::queues() const {
  return impl_->queues.queues();
}
const Timers& Coordinator::timers() const {
  return impl_->timers;
}
bool Coordinator::has_schedules() const {
  return !impl_->schedules.empty();
}
void Coordinator::add_metrics(const keyspace::Store& store, Instant now, std::string& out) const {
  for (const Primitive* primitive : impl_->primitives) primitive->add_metrics(store, now, out);
}

}  // namespace conclave::coordination
