#include "coordination/sessions.h"

#include <algorithm>
#include <set>
#include <string>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "coordination/election/election_observers.h"
#include "coordination/election/election_operations.h"
#include "coordination/election/elections.h"
#include "coordination/election/name_watch.h"
#include "coordination/group/group_operations.h"
#include "coordination/group/session_members.h"
#include "coordination/lock/claim_record.h"
#include "coordination/lock/lock_operations.h"
#include "coordination/lock/session_claims.h"
#include "coordination/pool/pool_operations.h"
#include "coordination/pool/pools.h"
#include "coordination/pool/session_items.h"
#include "coordination/pool/worker_review.h"
#include "coordination/queue/queue_operations.h"
#include "coordination/queue/queues.h"
#include "coordination/recipe.h"
#include "coordination/session/operations.h"
#include "coordination/session/pending_requests.h"
#include "coordination/session/session_lifecycle.h"
#include "coordination/session/session_renewer.h"
#include "coordination/session/stream_registry.h"
#include "keyspace/clearance.h"
#include "keyspace/errors.h"

namespace conclave::coordination {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using enum keyspace::GrpcCode;

// Limits the unanswered Open, Attach and Observe requests of one stream.
constexpr size_t kRequestsInFlightMax = 32'768;
// A failed proposal is planned again after this delay.
constexpr Duration kRetryDelay = std::chrono::milliseconds(100);
// Limits the candidate records read per turn of the event loop while the election index is rebuilt.
constexpr size_t kRecordsPerTurn = 1024;

WorkerPermissionCheck make_permission_check(SessionsBackend& backend) {
  return [&backend](LeaseId lease, ByteView name) { return backend.may_work(session_of(lease), name); };
}
ProposalOutcome outcome_of(const RequestResult& answer) {
  if (answer.kind != RequestResult::Kind::kApplied) return ProposalOutcome::kRetryLater;
  return answer.reply->error == ErrorId::kNone ? ProposalOutcome::kDone : ProposalOutcome::kGuardFailed;
}

}  // namespace

// Owns the components and routes requests, applied entries and timers to them.
class Sessions::Impl {
 public:
  Impl(const SessionsOptions& options, SessionsBackend& backend);

  void request(Instant now, StreamId stream, const v1::SessionRequest& request);
  void on_applied(Instant now, const keyspace::Applied& applied);
  void before_state_replaced();
  void set_leading(Term term);
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  [[nodiscard]] bool has_work() const;
  void work(Instant now);

  [[nodiscard]] PendingRequests& pending() { return pending_; }
  [[nodiscard]] SessionRenewer& renewer() { return renewer_; }
  [[nodiscard]] StreamRegistry& registry() { return registry_; }
  [[nodiscard]] Operations& operations() { return operations_; }
  [[nodiscard]] WorkerReview& review() { return worker_review_; }
  [[nodiscard]] const SessionClaims& claims() const { return claims_; }
  [[nodiscard]] const Pools& pools() const { return pools_; }
  [[nodiscard]] const Queues& queues() const { return queues_; }
  [[nodiscard]] SessionLifecycle& lifecycle() { return lifecycle_; }

 private:
  // Returns whether any component needs to see an entry's events.
  [[nodiscard]] bool needs_events() {
    return claims_.needs_events() || members_.needs_events() || !operations_.parked().empty() || !watch_.empty();
  }
  void run_deferred(Instant now);
  void propose_election_commands();
  void update_pools_and_queues(const keyspace::Applied& applied, bool expired);
  void propose_pool_commands(Instant now);
  void propose_queue_command(Instant now);

  const SessionsOptions options_;
  SessionsBackend& backend_;
  PendingRequests pending_;
  StreamRegistry registry_;
  SessionRenewer renewer_;
  NameWatch watch_;
  SessionClaims claims_;
  SessionMembers members_;
  SessionItems items_;
  Operations operations_;
  Elections elections_{watch_};
  ElectionObservers observers_;
  SessionLifecycle lifecycle_{
      options_.redirects_per_second, backend_, pending_, registry_, operations_, claims_, members_, items_, observers_};
  Pools pools_{make_permission_check(backend_)};
  Queues queues_{make_permission_check(backend_)};
  WorkerReview worker_review_{pools_, queues_};

  std::set<std::pair<Instant, std::string>> election_retries_;
};

Sessions::Impl::Impl(const SessionsOptions& options, SessionsBackend& backend)
    : options_(options),
      backend_(backend),
      registry_(options.sessions_per_stream_max, backend),
      renewer_(options.keep_alives_in_flight_max, backend, registry_),
      claims_(options.lease_keys_per_turn, backend, registry_),
      members_(backend, registry_),
      items_(backend, registry_),
      operations_({.per_session_max = options.operations_per_session_max,
                   .claims_per_session_max = options.claims_per_session_max},
                  backend, pending_, registry_, claims_),
      observers_(options.claims_per_session_max, backend, pending_, registry_, elections_, watch_) {
  claims_.set_operations(operations_);
  using RequestKind = v1::SessionRequest::WhatCase;
  operations_.add(RequestKind::kAcquire, std::make_unique<AcquireOperation>(backend, claims_));
  operations_.add(RequestKind::kRelease, std::make_unique<ReleaseOperation>(backend, claims_));
  operations_.add(RequestKind::kCampaign, std::make_unique<CampaignOperation>(backend, claims_));
  operations_.add(RequestKind::kProclaim, std::make_unique<ProclaimOperation>(backend));
  operations_.add(RequestKind::kResign, std::make_unique<ResignOrTransferOperation>(backend, claims_, elections_));
  operations_.add(RequestKind::kTransfer, std::make_unique<ResignOrTransferOperation>(backend, claims_, elections_));
  operations_.add(RequestKind::kJoin, std::make_unique<JoinOperation>(backend, members_));
  operations_.add(RequestKind::kUpdate, std::make_unique<UpdateMemberOperation>(backend, members_));
  operations_.add(RequestKind::kLeave, std::make_unique<LeaveOperation>(backend, members_));
  operations_.add(RequestKind::kServe, std::make_unique<ServeOperation>(backend, members_, items_));
  operations_.add(RequestKind::kStopServing, std::make_unique<StopServingOperation>(backend, members_));
  operations_.add(RequestKind::kGiveBack, std::make_unique<GiveBackOperation>(backend, items_));
  operations_.add(RequestKind::kConsume, std::make_unique<ConsumeOperation>(backend, items_));
  operations_.add(RequestKind::kDone, std::make_unique<EndTaskOperation>(backend, items_));
  operations_.add(RequestKind::kFailed, std::make_unique<EndTaskOperation>(backend, items_));
  operations_.add(RequestKind::kEnqueue, std::make_unique<EnqueueOperation>(backend));
  elections_.begin_rebuild();
  pools_.begin_rebuild();
  queues_.begin_rebuild();
}

// ---- Streams ----

void Sessions::Impl::request(Instant now, StreamId id, const v1::SessionRequest& request) {
  const StreamRegistry::Stream* const stream = registry_.find(id);
  if (stream == nullptr) return;
  using RequestKind = v1::SessionRequest::WhatCase;
  const SessionId session(static_cast<uint64_t>(request.session()));
  const RequestKind what = request.what_case();
  if ((what == RequestKind::kOpen || what == RequestKind::kAttach || what == RequestKind::kObserve) &&
      stream->requests_in_flight >= kRequestsInFlightMax) {
    registry_.refuse(id, session, request.sequence(),
                     {kResourceExhausted, "OVERLOADED", "too many requests in flight"});
    return;
  }
  // Observing an election does not require a session.
  const bool observes = what == RequestKind::kObserve || what == RequestKind::kStopObserving;
  if (what != RequestKind::kKeepAlive && request.session() <= (observes ? -1 : 0)) {
    registry_.refuse(id, session, request.sequence(), invalid_request("a session id must be positive"));
    return;
  }
  const bool is_attached = registry_.is_attached_to(id, session);
  switch (what) {
    case RequestKind::kOpen:
      lifecycle_.open(id, request);
      return;
    case RequestKind::kAttach:
      lifecycle_.attach(id, session, request.attach());
      return;
    case RequestKind::kKeepAlive:
      renewer_.renew(id, request.keep_alive());
      return;
    case RequestKind::kDetach:
      if (is_attached) lifecycle_.detach(id, session);
      return;
    case RequestKind::WHAT_NOT_SET:
      registry_.refuse(id, session, request.sequence(), invalid_request("the request is empty"));
      return;
    default:
      break;
  }
  if (!is_attached && !(observes && request.session() == 0)) {
    registry_.refuse(id, session, request.sequence(),
                     {kFailedPrecondition, "NOT_ATTACHED", "the session is not attached to this stream"});
    return;
  }
  switch (what) {
    case RequestKind::kClose:
      lifecycle_.close(id, session);
      return;
    case RequestKind::kObserve:
      observers_.observe(id, session, request.observe());
      return;
    case RequestKind::kStopObserving:
      observers_.stop(id, session, request.stop_observing().name());
      return;
    default:
      operations_.submit(now, id, request);
  }
}

// ---- State changes ----

void Sessions::Impl::on_applied(Instant now, const keyspace::Applied& applied) {
  // A lease that the leader ends on its own initiative has expired. Only the leader's own commands carry a term.
  const keyspace::CommandHeader& header = applied.reply.header;
  const bool expired = header.term != Term() || header.kind == CommandKind::kLeaseExpire;
  for (const LeaseId lease : applied.effects.leases_ended) {
    const SessionId session = session_of(lease);
    if (!registry_.is_attached(session)) continue;
    lifecycle_.end_session(session, expired ? v1::SessionEnded::EXPIRED : v1::SessionEnded::CLOSED);
  }
  if (applied.event_count > options_.events_per_entry_max) {
    REACHED(sessions_recheck);
    claims_.on_too_many_events();
    members_.on_too_many_events();
    operations_.wake(now, operations_.parked().all_keys());
    elections_.on_all_changed();
    observers_.on_all_changed();
  } else if (applied.event_count > 0 && needs_events()) {
    applied.events([this](const keyspace::Version& event) {
      claims_.on_event(event);
      members_.on_event(event);
      operations_.parked().on_event(event);
      watch_.on_event(event);
    });
    claims_.finish_entry();
    members_.finish_entry();
    operations_.wake(now, operations_.parked().take_deleted_keys());
    const std::vector<NameWatch::Change> changes = watch_.take_changes();
    for (const NameWatch::Change& change : changes) elections_.on_claims_changed(change.name);
    observers_.on_changes(changes);
  }
  for (const keyspace::RecordChange& change : applied.effects.records) {
    std::string name;
    SessionId candidate;
    if (change.key.starts_with(kCandidateRecordPrefix)) {
      elections_.on_record(backend_.view(), change.key);
      if (!decode_candidate_key(change.key, name, candidate)) continue;
      observers_.on_candidates_changed(name);
      claims_.on_candidate_record(candidate, name);
    } else if (change.key.starts_with(kReleaseRequestRecordPrefix) && !change.deleted) {
      claims_.on_release_request_record(change.key);
    } else if (change.key.starts_with(keyspace::kSessionUserRecordPrefix)) {
      const keyspace::Record* const user = backend_.view().system_record(change.key);
      if (user != nullptr) worker_review_.review_session(now, backend_.view(), user->lease);
    } else if (change.key.starts_with(kWorkerRecordPrefix)) {
      pools_.on_record(now, backend_.view(), change.key);
    } else {
      queues_.on_record(backend_.view(), change.key);
    }
  }
  queues_.record_revision_time(now, backend_.view().revision());
  update_pools_and_queues(applied, expired);
  run_deferred(now);
  propose_election_commands();
  pools_.after_entry(now, backend_.view(), options_.pool_keys_per_turn);
  queues_.after_entry(backend_.view(), options_.pool_keys_per_turn);
  propose_pool_commands(now);
  propose_queue_command(now);
}

// Passes the entry's events to pools and queues. If there are none, only internal commands matter: they can create one.
void Sessions::Impl::update_pools_and_queues(const keyspace::Applied& applied, bool expired) {
  if (applied.event_count == 0) return;
  const bool needs_events = pools_.needs_events() || queues_.needs_events();
  if (!needs_events && applied.reply.header.kind != CommandKind::kInternal) return;
  if (applied.event_count > options_.pool_events_per_entry_max) {
    REACHED(pools_read_again);
    pools_.begin_rebuild();
    queues_.begin_rebuild();
    items_.on_too_many_events();
    return;
  }
  const bool ended = !applied.effects.leases_ended.empty();
  applied.events([this, expired, ended](const keyspace::Version& event) {
    pools_.on_event(event, expired && ended);
    queues_.on_event(event, ended);
    items_.on_event(event);
  });
  items_.finish_entry();
}

// The events between the old state and the snapshot were never seen here, so all sessions must attach again.
void Sessions::Impl::before_state_replaced() {
  REACHED(sessions_state_replaced);
  for (const SessionId session : registry_.all_sessions()) lifecycle_.end_session(session, v1::SessionEnded::MOVED);
  claims_.before_state_replaced();
  observers_.before_state_replaced();
  elections_.begin_rebuild();
  pools_.begin_rebuild();
  queues_.begin_rebuild();
}

void Sessions::Impl::set_leading(Term term) {
  if (term == elections_.term()) return;
  pools_.set_leader_term(term);
  queues_.set_leader_term(term);
  if (term == Term()) {
    elections_.step_down();
  } else {
    elections_.set_leader_term(term);
  }
  // Elections that were waiting for a retry can be planned again immediately.
  for (const auto& [at, name] : std::exchange(election_retries_, {})) elections_.on_proposal_finished(name);
}

void Sessions::Impl::propose_election_commands() {
  if (!backend_.is_readable()) return;
  while (std::optional<Elections::Decision> decision = elections_.next_proposal(backend_.view())) {
    const BackendRequestId request_id =
        pending_.add([this, name = decision->name](Instant now, BackendRequestId, const RequestResult& answer) {
          if (answer.kind == RequestResult::Kind::kApplied) {
            elections_.on_proposal_finished(name);
          } else {
            election_retries_.emplace(now + kRetryDelay, name);
          }
        });
    backend_.write(request_id, {.kind = CommandKind::kInternal, .term = elections_.term()}, decision->command);
  }
}

void Sessions::Impl::propose_pool_commands(Instant now) {
  if (!backend_.is_readable() || worker_review_.is_running()) return;
  while (std::optional<Pools::Decision> decision = pools_.next_proposal(now, backend_.view())) {
    const BackendRequestId request_id = pending_.add([this, pool = decision->pool, number = decision->number](
                                                         Instant at, BackendRequestId, const RequestResult& answer) {
      pools_.on_proposal_finished(at, pool, number, outcome_of(answer));
    });
    backend_.write(request_id, {.kind = CommandKind::kInternal, .term = pools_.term()}, decision->command);
  }
}

void Sessions::Impl::propose_queue_command(Instant now) {
  if (!backend_.is_readable() || worker_review_.is_running()) return;
  const std::optional<Queues::Decision> decision = queues_.next_proposal(now, backend_.view());
  if (!decision) return;
  const BackendRequestId request_id =
      pending_.add([this, number = decision->number](Instant at, BackendRequestId, const RequestResult& answer) {
        queues_.on_proposal_finished(at, number, outcome_of(answer));
      });
  backend_.write(request_id, {.kind = CommandKind::kInternal, .term = queues_.term()}, decision->command);
}

// ---- Timers and background work ----

void Sessions::Impl::tick(Instant now) {
  if (pools_.next_deadline() <= now) propose_pool_commands(now);
  if (queues_.next_deadline() <= now) propose_queue_command(now);
  operations_.tick(now);
  lifecycle_.redirect_due_sessions(now);
  observers_.tick(now);
  while (!election_retries_.empty() && election_retries_.begin()->first <= now) {
    elections_.on_proposal_finished(election_retries_.begin()->second);
    election_retries_.erase(election_retries_.begin());
  }
}

Instant Sessions::Impl::next_deadline() const {
  Instant next = std::min({operations_.next_deadline(), observers_.next_deadline(), pools_.next_deadline(),
                           queues_.next_deadline(), lifecycle_.next_deadline()});
  if (!election_retries_.empty()) next = std::min(next, election_retries_.begin()->first);
  return next;
}

bool Sessions::Impl::has_work() const {
  if (renewer_.has_work()) return true;
  if (!backend_.is_readable()) return false;
  return claims_.has_work() || members_.has_work() || elections_.is_rebuilding() || elections_.has_decisions() ||
         operations_.has_deferred() || observers_.has_deferred() || lifecycle_.has_deferred() || items_.has_work() ||
         pools_.has_work() || pools_.has_decisions() || queues_.has_work() || queues_.has_decisions() ||
         worker_review_.is_running();
}

void Sessions::Impl::work(Instant now) {
  renewer_.work();
  if (!backend_.is_readable()) return;
  run_deferred(now);
  if (elections_.is_rebuilding()) (void)elections_.rebuild(backend_.view(), kRecordsPerTurn);
  claims_.work(now, options_.rechecks_per_turn);
  members_.work(options_.rechecks_per_turn);
  items_.work();
  if (worker_review_.is_running()) worker_review_.work(now, backend_.view(), options_.pool_keys_per_turn);
  if (pools_.has_work()) pools_.work(now, backend_.view(), options_.pool_keys_per_turn);
  if (queues_.has_work()) queues_.work(backend_.view(), options_.pool_keys_per_turn);
  propose_election_commands();
  propose_pool_commands(now);
  propose_queue_command(now);
}

void Sessions::Impl::run_deferred(Instant now) {
  lifecycle_.run_deferred(now);
  observers_.run_deferred();
  operations_.run_deferred(now);
}

// ---- Public interface ----

Sessions::Sessions(const SessionsOptions& options, SessionsBackend& backend)
    : impl_(std::make_unique<Impl>(options, backend)) {}
Sessions::~Sessions() = default;
StreamId Sessions::open_stream() {
  return impl_->registry().open();
}
void Sessions::close_stream(StreamId stream) {
  impl_->lifecycle().close_stream(stream);
}
void Sessions::request(Instant now, StreamId stream, const v1::SessionRequest& request) {
  impl_->request(now, stream, request);
}
void Sessions::attach_for_call(Instant now, StreamId stream, const v1::SessionIdentity& identity) {
  impl_->lifecycle().attach_for_call(now, stream, identity);
}
void Sessions::withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence) {
  impl_->operations().withdraw(now, stream, session, sequence);
}
void Sessions::on_written(Instant now, BackendRequestId request_id, const keyspace::Reply& reply) {
  impl_->pending().answer(now, request_id, {.kind = RequestResult::Kind::kApplied, .reply = &reply});
}
void Sessions::on_write_refused(Instant now, BackendRequestId request_id, keyspace::ErrorId reason) {
  impl_->pending().answer(now, request_id, {.kind = RequestResult::Kind::kRefused, .reason = reason});
}
void Sessions::on_write_unknown(Instant now, BackendRequestId request_id) {
  impl_->pending().answer(now, request_id, {.kind = RequestResult::Kind::kUnknown});
}
void Sessions::on_read(Instant now, BackendRequestId request_id) {
  impl_->pending().answer(now, request_id, {.kind = RequestResult::Kind::kReady});
}
void Sessions::on_read_refused(Instant now, BackendRequestId request_id, keyspace::ErrorId reason) {
  impl_->pending().answer(now, request_id, {.kind = RequestResult::Kind::kRefused, .reason = reason});
}
void Sessions::on_keep_alive_done(BackendRequestId request_id, std::span<const int64_t> ttl_ms) {
  impl_->renewer().on_renewed(request_id, ttl_ms);
}
void Sessions::on_keep_alive_refused(BackendRequestId request_id) {
  impl_->renewer().on_renewal_failed(request_id);
}
void Sessions::on_applied(Instant now, const keyspace::Applied& applied) {
  impl_->on_applied(now, applied);
}
void Sessions::on_access_changed() {
  impl_->review().begin();
}
void Sessions::before_state_replaced(Instant) {
  impl_->before_state_replaced();
}
void Sessions::set_leading(Term term) {
  impl_->set_leading(term);
}
void Sessions::set_lagging(Instant now, bool lagging) {
  impl_->lifecycle().set_lagging(now, lagging);
}
void Sessions::tick(Instant now) {
  impl_->tick(now);
}
Instant Sessions::next_deadline() const {
  return impl_->next_deadline();
}
bool Sessions::has_work() const {
  return impl_->has_work();
}
void Sessions::work(Instant now) {
  impl_->work(now);
}
size_t Sessions::streams() const {
  return impl_->registry().streams().size();
}
size_t Sessions::attached() const {
  return impl_->registry().sessions();
}
uint64_t Sessions::redirected_sessions() const {
  return impl_->lifecycle().redirected_sessions();
}
const Pools& Sessions::pools() const {
  return impl_->pools();
}
const Queues& Sessions::queues() const {
  return impl_->queues();
}
size_t Sessions::waiters() const {
  return impl_->claims().waiting();
}

}  // namespace conclave::coordination
