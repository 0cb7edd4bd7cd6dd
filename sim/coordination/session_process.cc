#include "sim/coordination/session_process.h"

#include <algorithm>

#include "client/core/session_operations.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kMeanPause = milliseconds(400);
// Keep-alives that are due within this time are sent in the same batch.
constexpr Duration kKeepAliveBatchWindow = milliseconds(200);
// The delay before rechecking a deadline that has passed but is still pending.
constexpr Duration kRecheckDelay = microseconds(100);

// Returns whether a request is idempotent, so that a duplicate has the same result as the original.
bool is_idempotent(const v1::SessionRequest& request) {
  return request.has_release() || request.has_resign() || request.has_cancel();
}

// Returns a random clock drift within the supported bound.
int32_t draw_drift(Random& random) {
  return static_cast<int32_t>(random.below(2 * kDriftBoundPpm + 1)) - kDriftBoundPpm;
}

NodeClock draw_clock(const Scheduler& scheduler, Random& random) {
  // Draw in separate statements, because compilers evaluate arguments in different orders.
  const int32_t drift = draw_drift(random);
  const Instant zero(random.between(seconds(1), Duration(seconds(1'000'000))));
  return {scheduler, zero, drift};
}

}  // namespace

SessionProcess::SessionProcess(SessionContext& context, size_t number, Random random)
    : context_(context),
      process_index_(number),
      random_(random),
      clock_(draw_clock(context.world.scheduler(), random_)),
      response_timeout_(random_.between(milliseconds(300), Duration(seconds(3)))),
      late_copies_(context, random_.fork()) {}

void SessionProcess::start() {
  while (owners_.size() < context_.knobs.sessions_per_client) add_session();
  run_after(random_.exponential(kMeanPause), [this] { connect(); });
  schedule_fault();
}

void SessionProcess::begin_liveness_phase() {
  faults_stopped_ = true;
  unreachable_until_.clear();
  end_stall();
  resume();
  for (const auto& owner : owners_) owner->begin_liveness_phase();
  switch_server();
}

std::string SessionProcess::describe() const {
  return fmt::format("client {} of server {}{}", process_index_, server_, is_link_up_ ? "" : ", not connected");
}

void SessionProcess::run_after(Duration pause, std::function<void()> what) {
  context_.world.scheduler().schedule(context_.world.now() + pause, std::move(what));
}

void SessionProcess::step(const std::function<void()>& what) {
  if (is_paused_) {
    deferred_steps_.push_back(what);
    return;
  }
  what();
  flush_sessions();
}

// --- Sessions

SessionOwner* SessionProcess::find(int64_t session) {
  const auto found = std::ranges::find_if(owners_, [&](const auto& owner) { return owner->id() == session; });
  return found == owners_.end() ? nullptr : found->get();
}

void SessionProcess::add_session() {
  owners_.push_back(std::make_unique<SessionOwner>(context_, *this, random_.fork()));
  SessionOwner& owner = *owners_.back();
  context_.layers.note_session(owner.id(), owner);
  ++context_.result.counts["sessions"];
  if (is_link_up_) owner.core().on_connected(now());
}

void SessionProcess::replace_sessions() {
  const size_t before = owners_.size();
  std::erase_if(owners_, [&](const auto& owner) {
    if (!owner->is_done()) return false;
    context_.layers.note_session_forgotten(owner->id());
    return true;
  });
  for (size_t gone = owners_.size(); gone < before; ++gone) {
    run_after(random_.exponential(kMeanPause), [this] {
      if (context_.in_liveness_phase || owners_.size() >= context_.knobs.sessions_per_client) return;
      step([this] { add_session(); });
    });
  }
}

void SessionProcess::flush_sessions() {
  if (is_flushing_ || is_paused_) return;
  is_flushing_ = true;
  for (bool again = true; again;) {
    again = false;
    for (const auto& owner : owners_) {
      owner->refresh_id();
      // An operation that ends without a number lets the next one on its name go out at once. The checker must hear of
      // the end first, or it would take that request for a retry.
      const bool is_live = owner->core().state() < client::SessionState::kExpired;
      const auto is_noted_first = [is_live](const client::SessionEvent& event) {
        const auto* const ended = std::get_if<client::OperationEnded>(&event);
        return is_live && ended != nullptr &&
               (ended->outcome == client::Outcome::kCancelled || ended->outcome == client::Outcome::kNotApplied);
      };
      const std::vector<client::SessionEvent> events = owner->core().take_events();
      for (const client::SessionEvent& event : events) {
        if (is_noted_first(event)) context_.layers.note_received(owner->id(), event, context_.world.now());
      }
      for (const v1::SessionRequest& request : owner->core().take_requests()) send(request);
      for (const client::SessionEvent& event : events) {
        if (!is_noted_first(event)) context_.layers.note_received(owner->id(), event, context_.world.now());
        owner->handle_event(event);
        again = true;
      }
    }
  }
  for (const auto& owner : owners_) context_.layers.check_client_beliefs(owner->id(), context_.world.now());
  is_flushing_ = false;
  replace_sessions();
  arm_timer();
}

// --- The stream.

void SessionProcess::connect() {
  if (link_ != nullptr) return;
  server_ = returns_to_stalled_server_ ? stalled_link_->node() : context_.cluster.pick_server(server_);
  if (const size_t leader = context_.cluster.leader();
      std::exchange(moves_to_leader_, false) && !returns_to_stalled_server_ && leader != SIZE_MAX) {
    server_ = leader;
  }
  link_ = std::make_shared<SessionLink>(context_.world, context_.cluster, random_.fork(), server_, *this);
  connecting_since_ = now();
  link_->connect();
  arm_timer();
}

void SessionProcess::reconnect() {
  run_after(random_.between(milliseconds(5), Duration(milliseconds(300))), [this] { connect(); });
}

void SessionProcess::switch_server() {
  if (link_ != nullptr) link_->disconnect();
  link_.reset();
  handle_disconnect();
  reconnect();
}

void SessionProcess::handle_disconnect() {
  pending_keep_alives_.clear();
  unanswered_requests_.clear();
  if (!std::exchange(is_link_up_, false)) return;
  for (const auto& owner : owners_) owner->core().on_disconnected(now());
  flush_sessions();
}

void SessionProcess::on_link_up() {
  is_link_up_ = true;
  // The old requests reach the server during the read round with which the sessions attach there again.
  if (stalled_link_ != nullptr && stalled_link_->node() == server_)
    end_stall_after(random_.exponential(milliseconds(2)));
  for (const auto& owner : owners_) {
    context_.layers.note_connected(owner->id());
    owner->core().on_connected(now());
  }
  flush_sessions();
}

void SessionProcess::on_link_down() {
  link_.reset();
  handle_disconnect();
  reconnect();
}

Instant SessionProcess::unreachable_until(size_t node) const {
  const auto found = unreachable_until_.find(node);
  return found == unreachable_until_.end() ? Instant() : found->second;
}

void SessionProcess::on_link_response(const v1::SessionResponse& response) {
  for (const auto& owner : owners_) context_.layers.check_losses_were_reported(owner->id(), response);
  late_copies_.note_response(response);
  if (response.has_kept()) {
    handle_keep_alive_response(response);
  } else if (SessionOwner* owner = find(response.session())) {
    context_.log_verbose(fmt::format("{:x} < server {}: {}", owner->id(), server_, response.ShortDebugString()));
    unanswered_requests_.erase({response.session(), response.sequence()});
    context_.layers.note_response(owner->id(), response);
    context_.queues.note_response(owner->id(), response);
    for (NodeCheck::Observer* observer : context_.cluster.check().observers()) observer->on_response(response);
    // The core does not know of a copy, which may still take effect. So it must keep the number, as without a quorum.
    v1::SessionResponse shown = response;
    if (copied_requests_.contains({response.session(), response.sequence()}) &&
        client::is_transient(response.error().reason())) {
      shown.mutable_error()->set_reason("NO_QUORUM");
    }
    context_.layers.note_refusal(owner->id(), shown);
    owner->core().on_response(now(), shown);
  }
  flush_sessions();
  if (client::is_move_request(response)) {
    ++context_.result.counts["clients asked to move"];
    switch_server();
  } else if (response.has_busy() && injects_faults()) {
    // The libraries first let their operations end, but nothing may depend on that.
    ++context_.result.counts["busy clients that moved to the leader"];
    moves_to_leader_ = true;
    switch_server();
  }
}

// Occasionally modifies a request to cover options that other client libraries may use.
void SessionProcess::randomize_request(v1::SessionRequest& request) {
  if (!injects_faults()) return;
  if (request.has_acquire() && !request.acquire().try_() && random_.chance(1, 20)) {
    request.mutable_acquire()->set_up_to_ms(1 + random_.below(500));
  }
  if (request.has_attach()) request.mutable_attach()->set_can_move(true);
  // Claim to have seen a future index, as a client would after the cluster was restored from a backup.
  if (request.has_attach() && random_.chance(1, 100)) request.mutable_attach()->mutable_place()->set_index(UINT32_MAX);
}

void SessionProcess::send(v1::SessionRequest request) {
  if (!is_link_up_) return;
  randomize_request(request);
  context_.log_verbose(fmt::format("{:x} > server {}: {}", request.session(), server_, request.ShortDebugString()));
  ++context_.result.operations_attempted;
  context_.layers.note_request(request.session(), request);
  context_.groups.note_request(request.session(), request);
  context_.pools.note_request(request.session(), request);
  context_.queues.history.note_request(request.session(), request);
  for (NodeCheck::Observer* observer : context_.cluster.check().observers()) observer->on_request(request);
  if (request.has_attach()) session_incarnations_[request.session()] = request.attach().incarnation();
  if (request.has_take()) return send_take(request);
  const bool claims = request.has_acquire() || request.has_campaign();
  if (claims && !request.again() && injects_faults() && random_.chance(1, is_stalled_server_behind() ? 2 : 30)) {
    send_as_unary_call(request);
    return;
  }
  if (injects_faults() && request.sequence() != 0) {
    late_copies_.note_request(identity_of(request), request);
    if (random_.chance(1, 100)) stall_stream();
  }
  link_->send(request);
  if (!is_idempotent(request)) return;
  if (request.sequence() != 0) unanswered_requests_[{request.session(), request.sequence()}] = request;
  if (random_.chance(1, 20)) send_copy(request);
}

void SessionProcess::send_copy(const v1::SessionRequest& request) {
  if (request.sequence() != 0) copied_requests_.emplace(request.session(), request.sequence());
  link_->send(request);
}

v1::SessionIdentity SessionProcess::identity_of(const v1::SessionRequest& request) {
  const auto known = session_incarnations_.find(request.session());
  v1::SessionIdentity identity;
  identity.set_session(request.session());
  identity.set_secret(find(request.session())->core().options().secret);
  identity.set_incarnation(known == session_incarnations_.end() ? 1 : known->second);
  identity.set_sequence(request.sequence());
  return identity;
}

// Sends the request as a unary call that is cancelled, and whose response only the checker reads. The server then
// withdraws the operation, while the client may already have retried it on the stream.
void SessionProcess::send_as_unary_call(const v1::SessionRequest& request) {
  size_t node = random_.coin() ? server_ : context_.cluster.pick_server(server_);
  // That server still tracks the claims that the session had there, and has yet to apply what became of them.
  if (is_stalled_server_behind()) node = stalled_link_->node();
  if (unreachable_until(node) > context_.world.now() || !context_.world.is_running(node)) {
    link_->send(request);
    return;
  }
  ++context_.result.counts["calls ended without an answer"];
  const v1::SessionIdentity identity = identity_of(request);
  const auto check_token = [this, session = request.session(), before = context_.layers.claims().revision()](
                               int64_t token) { context_.layers.check_token_is_new(session, token, before); };
  NodeCluster::CallId call = 0;
  if (request.has_acquire()) {
    v1::AcquireRequest unary;
    *unary.mutable_identity() = identity;
    *unary.mutable_acquire() = request.acquire();
    call = context_.cluster.call(node, "/conclave.v1.Locks/Acquire", unary, [check_token](const NodeResponse& answer) {
      if (!answer.is_ok()) return;
      const auto held = parse_answer<v1::LocksHeld>(answer.message);
      for (const v1::ClaimState& claim : held.claims()) check_token(claim.token());
    });
  } else {
    v1::CampaignRequest unary;
    *unary.mutable_identity() = identity;
    *unary.mutable_campaign() = request.campaign();
    call = context_.cluster.call(node, "/conclave.v1.Elections/Campaign", unary,
                                 [check_token](const NodeResponse& answer) {
                                   if (answer.is_ok()) check_token(parse_answer<v1::Elected>(answer.message).token());
                                 });
  }
  run_after(random_.exponential(milliseconds(100)), [this, call, identity] {
    context_.cluster.cancel(call);
    end_unary_call(identity, true);
  });
}

// Sends a Take as a unary call, which is cancelled if it takes too long. The worker learns of its tasks from the
// stream.
void SessionProcess::send_take(const v1::SessionRequest& request) {
  v1::TakeRequest unary;
  *unary.mutable_identity() = identity_of(request);
  *unary.mutable_take() = request.take();
  const auto is_answered = std::make_shared<bool>(false);
  const auto done = [this, is_answered, identity = unary.identity()](const NodeResponse& answer) {
    if (!answer.is_ok()) return;
    *is_answered = true;
    const auto taken = parse_answer<v1::TasksTaken>(answer.message);
    ++context_.result.counts[taken.tasks().empty() ? "takes without a task" : "takes with tasks"];
    context_.queues.ownership.note_taken(identity.session(), taken);
    end_unary_call(identity, false);
  };
  const size_t node = random_.coin() ? server_ : context_.cluster.pick_server(server_);
  const NodeCluster::CallId call = context_.cluster.call(node, "/conclave.v1.Queues/Take", unary, done);
  run_after(random_.exponential(milliseconds(500)), [this, call, is_answered, identity = unary.identity()] {
    if (*is_answered) return;
    ++context_.result.counts["takes given up"];
    context_.cluster.cancel(call);
    end_unary_call(identity, random_.chance(1, 4));
  });
}

void SessionProcess::end_unary_call(const v1::SessionIdentity& identity, bool retries) {
  step([this, identity, retries] {
    SessionOwner* owner = find(identity.session());
    if (owner == nullptr) return;
    v1::SessionResponse response;
    response.set_session(identity.session());
    response.set_sequence(identity.sequence());
    if (retries) response.mutable_error()->set_reason("UNKNOWN_OUTCOME");
    owner->core().on_response(now(), response);
  });
}

void SessionProcess::resend_request() {
  if (!is_link_up_ || unanswered_requests_.empty()) return;
  auto one = unanswered_requests_.begin();
  std::advance(one, random_.below(unanswered_requests_.size()));
  send_copy(one->second);
  ++context_.result.counts["requests sent again"];
}

void SessionProcess::send_keep_alives() {
  const auto is_due = [](Instant by) {
    return [by](const auto& owner) { return owner->core().keep_alive_at() <= by; };
  };
  if (!is_link_up_ || std::ranges::none_of(owners_, is_due(now()))) return;
  v1::SessionRequest request;
  v1::KeepSessions& keep = *request.mutable_keep_alive();
  keep.set_id(++last_keep_alive_id_);
  SentKeepAlive& sent = pending_keep_alives_[last_keep_alive_id_];
  sent.sent = now();
  for (const auto& owner : owners_) {
    if (!is_due(now() + kKeepAliveBatchWindow)(owner)) continue;
    keep.add_sessions(owner->id());
    sent.sessions.push_back(owner->id());
    owner->core().on_keep_alive_sent(now());
  }
  link_->send(request);
}

void SessionProcess::handle_keep_alive_response(const v1::SessionResponse& response) {
  const auto found = pending_keep_alives_.find(response.kept().id());
  if (found == pending_keep_alives_.end()) return;
  const SentKeepAlive sent = std::move(found->second);
  pending_keep_alives_.erase(found);
  using KeepAliveResult = client::SessionCore::KeepAliveResult;
  const auto names = [](const auto& sessions, int64_t id) { return std::ranges::find(sessions, id) != sessions.end(); };
  bool failed = false;
  for (const int64_t id : sent.sessions) {
    SessionOwner* owner = find(id);
    if (owner == nullptr) continue;
    KeepAliveResult kept = KeepAliveResult::kRenewed;
    if (names(response.kept().failed(), id)) kept = KeepAliveResult::kFailed;
    if (names(response.kept().gone(), id)) kept = KeepAliveResult::kGone;
    if (kept == KeepAliveResult::kGone) context_.layers.note_reported_gone(id);
    failed = failed || kept == KeepAliveResult::kFailed;
    owner->core().on_keep_alive_result(now(), sent.sent, kept);
  }
  // After a failure, sometimes try another server.
  if (failed && random_.chance(1, 3)) run_after(Duration(), [this] { switch_server(); });
}

// --- Timers

bool SessionProcess::has_timed_out() {
  if (link_ != nullptr && !is_link_up_ && now() >= connecting_since_ + response_timeout_) return true;
  return !pending_keep_alives_.empty() && now() >= pending_keep_alives_.begin()->second.sent + response_timeout_;
}

void SessionProcess::arm_timer() {
  context_.world.cancel(timer_);
  if (is_paused_) return;
  Instant next = kNever;
  for (const auto& owner : owners_) {
    next = std::min(next, owner->core().next_deadline());
    if (is_link_up_) next = std::min(next, owner->core().keep_alive_at());
  }
  if (link_ != nullptr && !is_link_up_) next = std::min(next, connecting_since_ + response_timeout_);
  if (!pending_keep_alives_.empty())
    next = std::min(next, pending_keep_alives_.begin()->second.sent + response_timeout_);
  if (next == kNever) return;
  const Instant at = std::max(clock_.to_true_time(next), context_.world.now() + kRecheckDelay);
  timer_ = context_.world.scheduler().schedule(at, [this] { on_timer(); });
}

void SessionProcess::on_timer() {
  if (is_paused_) return;
  for (const auto& owner : owners_) {
    if (owner->core().next_deadline() <= now()) owner->core().tick(now());
  }
  send_keep_alives();
  if (has_timed_out()) {
    if (injects_faults() && random_.coin()) stall_stream();
    switch_server();
  }
  flush_sessions();
}

// --- Fault injection

bool SessionProcess::injects_faults() const {
  return !faults_stopped_ && context_.knobs.client_fault_interval != Duration();
}

void SessionProcess::schedule_fault() {
  if (context_.knobs.client_fault_interval == Duration()) return;
  run_after(random_.exponential(context_.knobs.client_fault_interval), [this] {
    if (faults_stopped_) return;
    inject_fault();
    schedule_fault();
  });
}

void SessionProcess::inject_fault() {
  switch (random_.below(12)) {
    case 0:
    case 1:
      pause(random_.exponential(milliseconds(300)));
      break;
    case 2:
      pause(random_.exponential(seconds(4)));
      break;
    case 3:
      for (size_t node = 0; node < context_.world.size(); ++node) cut_off_from_server(node);
      break;
    case 4:
      for (size_t node = 0; node < context_.world.size(); ++node) {
        if (random_.coin()) cut_off_from_server(node);
      }
      break;
    case 5:
    case 6:
      ++context_.result.counts["streams broken"];
      if (link_ != nullptr) link_->break_connection();
      break;
    case 7:
    case 8:
      ++context_.result.counts["clients moved"];
      if (!is_paused_) switch_server();
      break;
    case 9:
      restart();
      break;
    case 10:
      clock_.set_drift(draw_drift(random_));
      arm_timer();
      break;
    default:
      resend_request();
  }
}

void SessionProcess::cut_off_from_server(size_t node) {
  ++context_.result.counts["clients cut off from a server"];
  unreachable_until_[node] = context_.world.now() + random_.exponential(seconds(2));
}

// The server stops reading the stream. The client goes on at another server, and later comes back.
void SessionProcess::stall_stream() {
  if (!is_link_up_ || stalled_link_ != nullptr) return;
  ++context_.result.counts["streams stalled"];
  stalled_link_ = link_;
  link_->stall();
  const Duration patience = random_.exponential(milliseconds(400));
  run_after(patience, [this, stalled = link_] {
    if (link_ == stalled && !is_paused_) switch_server();
  });
  run_after(patience + milliseconds(300) + random_.exponential(milliseconds(700)), [this, stalled = link_] {
    if (stalled_link_ == stalled) return_to_stalled_server();
  });
}

bool SessionProcess::is_stalled_server_behind() const {
  return stalled_link_ != nullptr && !context_.cluster.is_caught_up(stalled_link_->node());
}

void SessionProcess::return_to_stalled_server() {
  if (is_paused_) return end_stall();
  returns_to_stalled_server_ = true;
  switch_server();
  // That server may be down or out of reach.
  end_stall_after(seconds(1));
}

void SessionProcess::end_stall_after(Duration time) {
  run_after(time, [this, stalled = stalled_link_] {
    if (stalled_link_ == stalled) end_stall();
  });
}

void SessionProcess::end_stall() {
  returns_to_stalled_server_ = false;
  if (const std::shared_ptr<SessionLink> link = std::exchange(stalled_link_, nullptr)) link->end_stall();
}

void SessionProcess::pause(Duration time) {
  if (std::exchange(is_paused_, true)) return;
  ++context_.result.counts["clients paused"];
  arm_timer();
  run_after(time, [this, number = ++pause_count_] {
    if (number == pause_count_) resume();
  });
}

// Ends a pause. Expired timers and received messages are handled in either order.
void SessionProcess::resume() {
  if (!std::exchange(is_paused_, false)) return;
  ++pause_count_;
  if (random_.coin()) on_timer();
  if (const std::shared_ptr<SessionLink> link = link_) link->deliver_arrived();
  for (const std::function<void()>& what : std::exchange(deferred_steps_, {})) what();
  on_timer();
}

void SessionProcess::crash() {
  ++context_.result.counts["clients crashed by a task"];
  run_after(Duration(), [this] {
    if (!faults_stopped_) restart();
  });
}

// Restarts the process, which forgets all its sessions.
void SessionProcess::restart() {
  ++context_.result.counts["clients begun anew"];
  is_paused_ = false;
  ++pause_count_;
  deferred_steps_.clear();
  for (const auto& owner : owners_) context_.layers.note_session_forgotten(owner->id());
  owners_.clear();
  if (link_ != nullptr) link_->disconnect();
  link_.reset();
  handle_disconnect();
  while (owners_.size() < context_.knobs.sessions_per_client) add_session();
  reconnect();
}

}  // namespace conclave::sim
