#include "api/native/sessions_host.h"

#include <openssl/evp.h>

#include "api/admission/limiter.h"
#include "api/common/limits.h"
#include "api/common/status.h"
#include "api/gate/check_keys.h"
#include "base/assert.h"
#include "base/mark.h"
#include "coordination/work/queue_records.h"
#include "keyspace/common/limits.h"
#include "keyspace/tables/clearance.h"

namespace conclave::api {

using keyspace::ErrorId;

// A server that works has a turn at least once a second. After a longer gap, its process or machine was frozen.
constexpr Duration kStallThreshold = std::chrono::milliseconds(1500);

SessionsHost::SessionsHost(Context& context) : context_(context), coordinator_(context.options().sessions, *this) {
  context_.role().listeners().add(*this);
}

SessionsHost::~SessionsHost() {
  for (const auto& [request_id, asked] : pending_) context_.requests().forget(request_id);
  context_.role().listeners().remove(*this);
}

// ---- Streams ----

template <class Step>
void SessionsHost::call_into_sessions(Step step) {
  ++call_depth_;
  step(context_.now());
  --call_depth_;
  if (call_depth_ == 0) streams_.deliver();
}

std::optional<SessionsHost::StreamId> SessionsHost::add_stream(Listener& listener, Call& call) {
  if (streams_.size() >= kSessionStreamsMax) {
    REACHED(session_streams_refused);
    return std::nullopt;
  }
  streams_.add(++last_stream_id_, listener, call);
  return last_stream_id_;
}

void SessionsHost::close(StreamId stream) {
  streams_.remove(stream);
  call_into_sessions([this, stream](Instant) { coordinator_.close_stream(stream); });
}

void SessionsHost::request(StreamId stream, v1::SessionRequest&& request) {
  const bool noted = streams_.track_request(stream, request);
  call_into_sessions([this, stream, &request, noted](Instant now) {
    if (noted) {
      coordinator_.request(now, stream, std::move(request));
      return;
    }
    v1::SessionResponse response;
    response.set_session(request.session());
    response.set_sequence(request.sequence());
    response.mutable_place()->set_index(view().index().value());
    response.mutable_place()->set_revision(view().revision().value());
    *response.mutable_error() = native_error(ErrorId::kTooManyRequests);
    send(stream, std::move(response));
  });
}

void SessionsHost::call(StreamId stream, const v1::SessionIdentity& identity, v1::SessionRequest request) {
  call_into_sessions([&](Instant now) { coordinator_.call(now, stream, identity, std::move(request)); });
}

std::optional<coordination::Refusal> SessionsHost::admit_call(StreamId stream, const v1::SessionRequest& request) {
  streams_.add_session(stream, request.session());
  std::optional<coordination::Refusal> refusal = streams_.listener_of(stream).check_attached_call();
  // The stream has only this request, so it cannot have too many.
  if (!refusal) (void)streams_.track_request(stream, request);
  return refusal;
}

void SessionsHost::withdraw(StreamId stream, SessionId session, uint64_t sequence) {
  call_into_sessions(
      [this, stream, session, sequence](Instant now) { coordinator_.withdraw(now, stream, session, sequence); });
}

// ---- State changes and timers ----

void SessionsHost::on_entry_applied() {
  update_leader_term();
  call_into_sessions([this](Instant now) {
    const keyspace::Applied applied = keyspace::last_applied_changes(context_.keyspace());
    awaited_keys_.on_applied(now, applied, context_.timers());
    coordinator_.on_applied(now, applied, std::exchange(applied_request_, 0));
  });
}

// This cannot wait for the end of the turn, because the reads that waited for the snapshot use the indexes at once.
void SessionsHost::on_state_loaded() {
  call_into_sessions([this](Instant now) { coordinator_.before_state_replaced(now); });
}

// The server acts as the leader only after applying its term's first entry, when it has seen all earlier decisions.
void SessionsHost::update_leader_term() {
  detect_outage(context_.now());
  const Term term = context_.role().status().term;
  const bool leads =
      context_.role().is_leader() && context_.replica().applied_term() == term && !context_.replica().is_below_floor();
  const Term leading = leads ? term : Term();
  if (leading == leader_term_) return;
  leader_term_ = leading;
  coordinator_.hasten_clock_ticks(context_.now());
  call_into_sessions([this](Instant) { coordinator_.set_leading(leader_term_); });
}

void SessionsHost::detect_outage(Instant now) {
  const Term term = context_.replica().applied_term();
  const bool has_stalled = now - std::exchange(last_turn_at_, now) > kStallThreshold;
  if (term == std::exchange(applied_term_, term) && !has_stalled) return;
  call_into_sessions([this](Instant at) { coordinator_.on_outage(at); });
}

void SessionsHost::turn_end(Instant now) {
  update_leader_term();
  node::Replica& replica = context_.mutable_replica();
  has_backlog_ = has_entries_to_apply();
  replica.wall_clocks().set_reading(context_.now(), wall_milliseconds(), coordinator_.has_schedules());
  coordinator_.set_lagging(now, replica.is_lagging(now) || replica.is_removed());
  if (leader_term_ != Term() && (returning_voters_.poll(now, replica.raft()) || replica.is_shutting_down()))
    coordinator_.hasten_clock_ticks(now);
  if (coordinator_.next_deadline() <= now) {
    call_into_sessions([this](Instant at) { coordinator_.tick(at); });
  }
  if (coordinator_.has_work()) {
    call_into_sessions([this](Instant at) { coordinator_.work(at); });
  }
}

// ---- Requests to the replica and their results ----

node::RequestId SessionsHost::track_request(coordination::BackendRequestId request_id, PendingRequest::Kind kind) {
  const node::RequestId issued = context_.requests().register_waiter(*this);
  pending_.emplace(issued, PendingRequest{.request_id = request_id, .kind = kind});
  return issued;
}

coordination::BackendRequestId SessionsHost::complete_request(node::RequestId request_id) {
  const auto found = pending_.find(request_id);
  ASSERT(found != pending_.end());
  const coordination::BackendRequestId asked = found->second.request_id;
  pending_.erase(found);
  return asked;
}

void SessionsHost::write(coordination::BackendRequestId request_id, const keyspace::CommandHeader& header,
                         ByteView body) {
  // Only commands that the leader issues itself carry a term. They act on requests that passed access control earlier.
  const bool is_decision = header.term.value() != 0;
  // All other commands here close a session or withdraw an operation, which needs no permission.
  Gate& gate = context_.gate();
  propose(request_id,
          is_decision ? gate.admit_server_decision()
                      : gate.admit_unchecked(
                            context_.keyspace(),
                            {.kind = header.kind, .canonical = body, .quota_class = QuotaClass::kCoordination}),
          header, body);
}

// The primitive has checked its users' permissions. The limits are those of the keys, even if a user is root.
void SessionsHost::write_for_users(coordination::BackendRequestId request_id, const keyspace::CommandHeader& header,
                                   ByteView body) {
  access::Check check;
  const Proposal proposal{.kind = header.kind, .canonical = body, .quota_class = QuotaClass::kDecision};
  propose(request_id, context_.gate().admit(context_.keyspace(), check, proposal), header, body);
}

void SessionsHost::write_checked(StreamId stream, coordination::BackendRequestId request_id,
                                 const keyspace::CommandHeader& header, ByteView body) {
  access::Check check = check_caller(stream);
  // The stream may have closed while its operation was in progress.
  const Call* const call = streams_.call_of(stream);
  const QuotaClass quota_class = call == nullptr ? QuotaClass::kCoordination : call->method().quota_class;
  Gate::Admission admission = context_.gate().admit(
      context_.keyspace(), check, {.kind = header.kind, .canonical = body, .quota_class = quota_class});
  Charge unused;
  stack_traces_.add_growth_to(admission ? admission->charge() : unused);
  propose(request_id, admission, header, body);
}

void SessionsHost::propose(coordination::BackendRequestId request_id, const Gate::Admission& admission,
                           const keyspace::CommandHeader& header, ByteView body) {
  if (!admission) {
    const keyspace::ErrorId why = admission.error();
    call_into_sessions([this, request_id, why](Instant now) { coordinator_.on_write_refused(now, request_id, why); });
    return;
  }
  context_.requests().write(track_request(request_id, PendingRequest::Kind::kWrite), *admission, header, body);
}

void SessionsHost::read(coordination::BackendRequestId request_id) {
  context_.requests().read(track_request(request_id, PendingRequest::Kind::kRead));
}

void SessionsHost::keep_alive(coordination::BackendRequestId request_id, std::vector<LeaseId> leases) {
  context_.requests().keep_alive(track_request(request_id, PendingRequest::Kind::kKeepAlive), std::move(leases));
}

bool SessionsHost::is_quota_full(ByteView queue) const {
  return cluster_quota().is_full || is_namespace_full(context_.keyspace(), context_.accounts(), queue);
}

coordination::ClusterQuota SessionsHost::cluster_quota() const {
  const auto quota = static_cast<int64_t>(std::min<uint64_t>(context_.alarms().quota_bytes(), INT64_MAX));
  const auto stored = static_cast<int64_t>(live_bytes(context_.keyspace()));
  // The alarm comes only with the first refused write, so a quota that was lowered shows only in the usage.
  return {.quota_bytes = quota,
          .stored_bytes = stored,
          .is_full = context_.alarms().is_full() || (quota != 0 && stored >= quota)};
}

bool SessionsHost::has_room_below(ByteView name, size_t bytes) const {
  return context_.alarms().has_room_for_data(context_.keyspace(), bytes) &&
         has_namespace_room(context_.keyspace(), name, bytes);
}

// The last room on the disks and in memory belongs to the reports themselves.
bool SessionsHost::is_out_of_room() const {
  return context_.gate().memory_pressure() != MemoryPressure::kNone || context_.replica().takes_only_releases();
}

bool SessionsHost::admit_stack_trace(const coordination::TaskName& task, size_t bytes) {
  return !is_out_of_room() && !cluster_quota().is_full &&
         stack_traces_.admit(context_.keyspace(),
                             {.queue = task.queue, .name_bytes = task.task.size(), .text_bytes = bytes});
}

bool SessionsHost::is_up_to_date(Instant now) const {
  // It exceeds a failover, and is little beside the minute by which attempts are counted.
  constexpr Duration kLagMax = std::chrono::seconds(10);
  return !context_.ages().is_catching_up() && context_.replica().lag(now) <= kLagMax;
}

bool SessionsHost::may_queue_claim(StreamId stream, SessionId session, ByteView name) {
  return !context_.accounts().has_namespaces() || check_caller(stream).is_root() ||
         admit_waiter(context_.keyspace(), context_.accounts(), name, LeaseId(static_cast<int64_t>(session.value())));
}

// on_entry_applied() follows, and passes the entry on together with its request.
void SessionsHost::on_applied(node::RequestId request_id, const keyspace::Reply&) {
  ASSERT(applied_request_ == 0);
  applied_request_ = complete_request(request_id);
}

void SessionsHost::on_ready(node::RequestId request_id) {
  const coordination::BackendRequestId asked = complete_request(request_id);
  call_into_sessions([this, asked](Instant now) { coordinator_.on_read(now, asked); });
}

void SessionsHost::on_keep_alive_done(node::RequestId request_id, std::span<const int64_t> ttl_ms) {
  const coordination::BackendRequestId asked = complete_request(request_id);
  call_into_sessions([this, asked, ttl_ms](Instant) { coordinator_.on_keep_alive_done(asked, ttl_ms); });
}

void SessionsHost::on_refused(node::RequestId request_id, ErrorId error) {
  const PendingRequest::Kind kind = pending_.at(request_id).kind;
  const coordination::BackendRequestId asked = complete_request(request_id);
  call_into_sessions([this, kind, asked, error](Instant now) {
    if (kind == PendingRequest::Kind::kRead) {
      coordinator_.on_read_refused(now, asked, error);
    } else if (kind == PendingRequest::Kind::kKeepAlive) {
      coordinator_.on_keep_alive_refused(asked);
    } else if (error == ErrorId::kTimeout) {
      coordinator_.on_write_unknown(now, asked);
    } else {
      coordinator_.on_write_refused(now, asked, error);
    }
  });
}

// ---- Access control ----

access::Check SessionsHost::check_caller(StreamId stream) {
  if (!context_.gate().rules().enabled() && !context_.accounts().has_namespaces()) return {};
  if (Call* const call = streams_.call_of(stream)) return call->check_caller();
  Caller nobody;
  return context_.gate().check(context_.keyspace(), nobody);
}

std::optional<coordination::Refusal> SessionsHost::check_access(StreamId stream, SessionId session,
                                                                const Requirements& requirements,
                                                                bool is_state_current) {
  access::Check check = check_caller(stream);
  if (!check.allows_everything()) requirements(check);
  if (context_.keyspace().namespaces().has_closed()) (void)check_keys(context_.keyspace(), check, requirements);
  if (!check.allows()) {
    if (Call* const call = streams_.call_of(stream); call != nullptr && is_state_current) call->record_denial(check);
    return coordination::refusal_of(check.error());
  }
  // The caller may become the session's user, because a request gets here only after the session's secret was verified.
  if (check.rights() != nullptr && session != SessionId()) adoptions_.adopt_if_unowned(session, check.rights()->user);
  return std::nullopt;
}

bool SessionsHost::may_renew(StreamId stream, SessionId session) {
  const access::Rules& rules = context_.gate().rules();
  if (!rules.enabled()) return true;
  const access::UserId owner = keyspace::user_of_session(context_.keyspace().tables(), session);
  if (owner != 0) return rules.rights(owner) != nullptr && !rules.rights(owner)->is_namespace_closed;
  if (const access::Rights* const rights = check_caller(stream).rights())
    adoptions_.adopt_if_unowned(session, rights->user);
  return true;
}

bool SessionsHost::may_work(SessionId session, ByteView name) {
  const keyspace::Namespace* const space = context_.keyspace().namespaces().of_name(name);
  if (space != nullptr && (space->is_closed || space->move.blocks_writes())) return false;
  const access::Rules& rules = context_.gate().rules();
  if (!rules.enabled()) return true;
  const keyspace::Tables& tables = context_.keyspace().tables();
  access::Check check(tables, rules.rights(keyspace::user_of_session(tables, session)));
  return check.require_read_write_below(name).allows();
}

bool SessionsHost::may_put_tasks(std::string_view user, ByteView queue) const {
  if (!has_access_control()) return true;
  access::Check check = check_user(user);
  return check.require_write_below(queue).allows() &&
         (check.rights() == nullptr || !check.rights()->is_namespace_closed);
}

bool SessionsHost::has_access_control() const {
  return context_.gate().rules().enabled();
}

access::Check SessionsHost::check_user(std::string_view user) const {
  // The users count even while access control is off. Otherwise a revoked user would get the copies that are made
  // during a repair, and could read them after it.
  const access::Rules& rules = context_.gate().rules();
  if (!rules.enabled() && rules.user(access::kRoot) == nullptr) return {};
  return {context_.keyspace().tables(), rules.rights(user)};
}

// ---- The remaining functions of SessionsBackend ----

const keyspace::View& SessionsHost::view() const {
  return view_.emplace(context_.keyspace());
}

bool SessionsHost::has_entries_to_apply() const {
  return context_.replica().applied() < context_.replica().raft().commit();
}

std::string SessionsHost::hash_of(ByteView secret) const {
  std::array<unsigned char, keyspace::kSecretHashBytes> hash{};
  unsigned size = 0;
  ASSERT(EVP_Digest(secret.data(), secret.size(), hash.data(), &size, EVP_sha256(), nullptr) == 1);
  ASSERT_CMP(size, ==, hash.size());
  return {reinterpret_cast<const char*>(hash.data()), hash.size()};
}

void SessionsHost::send(StreamId stream, v1::SessionResponse&& response) {
  // A worker that lost its read permission still learns which items it must give back, but not their values.
  const auto may_read = [&](const std::string& name) { return check_caller(stream).require_read_below(name).allows(); };
  const auto hide_value = [](v1::OwnedItem& item) {
    item.clear_value();
    item.set_large(true);
  };
  if (response.has_items() && !may_read(response.items().pool())) {
    std::ranges::for_each(*response.mutable_items()->mutable_yours(), hide_value);
  } else if (response.has_tasks_taken()) {
    for (v1::TakenTask& taken : *response.mutable_tasks_taken()->mutable_tasks()) {
      if (!may_read(taken.queue())) hide_value(*taken.mutable_task());
    }
  }
  if (Call* const call = response.has_error() ? streams_.call_of(stream) : nullptr)
    call->count_if_limit(response.error());
  streams_.queue_response(stream, std::move(response));
}

}  // namespace conclave::api
