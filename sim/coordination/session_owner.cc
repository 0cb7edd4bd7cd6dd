#include "sim/coordination/session_owner.h"

#include <algorithm>
#include <cstdio>

#include <fmt/ranges.h>

#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using client::AcquireOptions;
using client::Outcome;
using client::SessionState;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kMeanThinkTime = milliseconds(200);
constexpr Duration kMeanHoldTime = milliseconds(250);
constexpr size_t kOperationsMax = 5;
constexpr size_t kBurstOperations = 70;
// How long a closed session keeps trying to notify a server.
constexpr Duration kCloseTimeout = seconds(3);

}  // namespace

std::string SessionContext::draw_lock() {
  const uint64_t draw = random.below(16);
  if (draw == 0) return draw_election();
  if (draw < 3) return "lock0/1";
  if (draw < 8) return fmt::format("mutex{}", random.below(knobs.locks));
  return fmt::format("lock{}", random.below(knobs.locks));
}

std::string SessionContext::draw_election() {
  return fmt::format("election{}", random.below(knobs.elections));
}

void SessionContext::log_verbose(const std::string& what) const {
  if (!NodeServer::is_verbose()) return;
  const int64_t at = (world.now() - Scheduler::kStartTime).count() / 1000;
  std::string line = fmt::format("{:>12} {}\n", at, what);
  std::ranges::replace(line, '\0', '/');  // the name of a group membership contains a zero byte
  std::fputs(line.c_str(), stderr);
}

SessionOwner::SessionOwner(SessionContext& context, Process& process, Random random)
    : context_(context),
      process_(process),
      random_(random),
      core_({.id = static_cast<int64_t>(random_.below(INT64_MAX - 1) + 1),
             .secret = fmt::format("{:016x}", random_.next()),
             .ttl = random_.between(seconds(1), context_.knobs.session_ttl_max),
             .description = "simulated",
             .jeopardy_max = random_.between(seconds(1), Duration(seconds(10)))},
            process.now()),
      id_(core_.id()) {
  schedule(random_.exponential(kMeanThinkTime), [this] { do_random_action(); });
  if (context_.knobs.pools > 0)
    worker_ = std::make_unique<PoolWorker>(context_.world, context_.pools, *this, random_.fork());
  if (context_.knobs.queues > 0) {
    consumer_ = std::make_unique<QueueWorker>(context_.cluster, context_.knobs, context_.queues, *this, random_.fork());
  }
}

SessionOwner::~SessionOwner() {
  *alive_token_ = false;
  for (const auto& [number, spec] : operations_) context_.candidates.erase({spec.names.front(), core_.options().id});
}

void SessionOwner::refresh_id() {
  if (core_.id() == id_) return;
  context_.layers.note_session_id_changed(id_, core_.id());
  id_ = core_.id();
}

bool SessionOwner::is_over() const {
  return core_.state() == SessionState::kExpired || core_.state() == SessionState::kClosed;
}

bool SessionOwner::is_done() const {
  return ended_at_ && (!core_.wants_stream() || context_.world.now() >= *ended_at_ + kCloseTimeout);
}

std::string SessionOwner::describe() const {
  return fmt::format("session {:x} is {}, has {} operations in flight, holds {}", id(),
                     client::to_string(core_.state()), operations_.size(), held_locks_.size());
}

std::optional<client::HeldClaim> SessionOwner::draw_held_claim() {
  if (held_locks_.empty()) return std::nullopt;
  auto one = held_locks_.begin();
  std::advance(one, random_.below(held_locks_.size()));
  return client::HeldClaim{.name = one->first, .token = one->second.token};
}

void SessionOwner::schedule(Duration after, std::function<void()> step) {
  context_.world.scheduler().schedule(context_.world.now() + after,
                                      [this, lives = alive_token_, step = std::move(step)] {
                                        if (!*lives) return;
                                        process_.step([lives, step] {
                                          if (*lives) step();
                                        });
                                      });
}

void SessionOwner::record_operation(uint64_t operation, OperationSpec spec) {
  static constexpr std::string_view kKinds[] = {"acquire", "campaign", "release", "transfer", "proclaim", "group"};
  context_.log_verbose(fmt::format("{:x} begins {}: {} {}", id(), operation, kKinds[static_cast<size_t>(spec.kind)],
                                   fmt::join(spec.names, " ")));
  context_.layers.note_requested(id(), operation, spec);
  if (spec.kind == OperationSpec::Kind::kCampaign) context_.candidates[{spec.names.front(), core_.options().id}] = this;
  operations_[operation] = std::move(spec);
}

// --- Random actions

void SessionOwner::do_random_action() {
  if (is_over()) return;
  if (!context_.in_liveness_phase) {
    start_random_operation();
  } else if (!acquired_final_lock_ && operations_.empty() && held_locks_.empty()) {
    acquire_final_lock();
  }
  schedule(random_.exponential(kMeanThinkTime), [this] { do_random_action(); });
}

void SessionOwner::start_random_operation() {
  if (worker_ && random_.chance(1, 4)) {
    if (operations_.size() < kOperationsMax) worker_->do_random_action(context_.knobs.pools);
    return;
  }
  if (consumer_ && random_.chance(1, 4)) {
    if (operations_.size() < kOperationsMax) consumer_->do_random_action();
    return;
  }
  if (context_.knobs.groups > 0 && random_.chance(1, 3)) {
    if (memberships_.empty() || random_.coin()) {
      if (operations_.size() < kOperationsMax) join();
    } else {
      change_membership();
    }
    return;
  }
  const uint64_t draw = random_.below(64);
  const bool able = operations_.size() < kOperationsMax;
  if (draw < 24) {
    if (able) acquire();
  } else if (draw < 36) {
    if (able) campaign();
  } else if (draw < 42) {
    cancel_random_operation();
  } else if (draw < 48) {
    proclaim_random_election();
  } else if (draw < 52) {
    observe_random_election();
  } else if (draw == 52) {
    core_.close(process_.now());
  } else if (draw == 53 && random_.chance(1, 8) && context_.knobs.replica.writes_pending_max > kBurstOperations) {
    acquire_many();
  }
}

void SessionOwner::acquire() {
  AcquireOptions options;
  const size_t count = random_.chance(1, 6) ? 2 + random_.below(2) : 1;
  std::set<std::string> names;
  for (size_t i = 0; i < count; ++i) names.insert(context_.draw_lock());
  options.names.assign(names.begin(), names.end());
  options.while_holding = random_.chance(3, 4);
  const uint64_t waits = random_.below(4);
  options.try_once = waits == 0;
  if (waits == 1) options.timeout = random_.exponential(milliseconds(500)) + milliseconds(1);
  if (random_.chance(1, 3)) options.lock_delay = random_.between(milliseconds(1), Duration(seconds(3)));
  if (random_.coin()) options.note = "for a test";
  if (context_.knobs.shared_percent > 0 && random_.chance(context_.knobs.shared_percent, 100)) {
    const uint64_t draw = random_.below(4);
    options.at_once = draw < 2 ? UINT32_MAX : static_cast<uint32_t>(draw);
  }
  // Round to milliseconds, the resolution of the protocol.
  options.lock_delay = milliseconds(to_milliseconds(options.lock_delay));
  OperationSpec spec{.names = options.names, .try_once = options.try_once, .lock_delay = options.lock_delay};
  record_operation(core_.acquire(process_.now(), std::move(options)), std::move(spec));
}

// Starts more operations than a session may have in flight.
void SessionOwner::acquire_many() {
  for (size_t i = 0; i < kBurstOperations; ++i) {
    const std::string name = fmt::format("many{}", i);
    record_operation(core_.acquire(process_.now(), {.names = {name}, .try_once = true}),
                     {.names = {name}, .try_once = true});
  }
}

void SessionOwner::acquire_final_lock() {
  acquired_final_lock_ = true;
  const std::string name = context_.draw_lock();
  record_operation(core_.acquire(process_.now(), {.names = {name}}), {.names = {name}});
}

void SessionOwner::campaign() {
  const std::string name = context_.draw_election();
  const std::string value = NodeCheck::kRepeatableValuePrefix + context_.cluster.next_value();
  // Make equal priorities common, so that age also decides elections, and include a negative priority.
  const int32_t priority = random_.coin() ? 0 : static_cast<int32_t>(random_.below(5)) - 1;
  record_operation(core_.campaign(process_.now(), name, value, priority),
                   {.kind = OperationSpec::Kind::kCampaign, .names = {name}, .value = value, .priority = priority});
}

// Joins a group under one of a few member names, so that members often replace each other.
void SessionOwner::join() {
  const std::string group = fmt::format("group{}", random_.below(context_.knobs.groups));
  const std::string member = fmt::format("m{}", random_.below(4));
  const std::string value = NodeCheck::kRepeatableValuePrefix + context_.cluster.next_value();
  record_operation(core_.join(process_.now(), group, member, value, random_.coin()),
                   {.kind = OperationSpec::Kind::kMember, .names = {client::member_name(group, member)}});
}

void SessionOwner::change_membership() {
  auto one = memberships_.begin();
  std::advance(one, random_.below(memberships_.size()));
  const auto [name, token] = *one;
  if (random_.coin()) {
    const std::string value = NodeCheck::kRepeatableValuePrefix + context_.cluster.next_value();
    record_operation(core_.update_member(process_.now(), name, value),
                     {.kind = OperationSpec::Kind::kMember, .names = {name}});
  } else {
    memberships_.erase(one);
    record_operation(core_.leave(process_.now(), name, token), {.kind = OperationSpec::Kind::kMember, .names = {name}});
  }
}

std::string SessionOwner::describe_stale_membership() const {
  for (const auto& [name, token] : memberships_) {
    const std::optional<v1::Membership> membership = client::parse_member_name(name);
    if (context_.groups.lease_of(membership->group(), membership->member()) == id()) continue;
    return fmt::format("session {:x} is not {} of {} any more, and does not know", id(), membership->member(),
                       membership->group());
  }
  return {};
}

void SessionOwner::cancel_random_operation() {
  std::vector<uint64_t> able;
  for (const auto& [number, spec] : operations_) {
    if (spec.creates_claim() || spec.kind == OperationSpec::Kind::kMember) able.push_back(number);
  }
  if (able.empty()) return;
  ++context_.result.counts["cancellations"];
  core_.cancel(process_.now(), able[random_.below(able.size())]);
}

void SessionOwner::observe_random_election() {
  const std::string name = random_.chance(3, 4) ? context_.draw_election() : context_.draw_lock();
  if (observed_elections_.erase(name) == 1) {
    context_.layers.note_stopped_observing(id(), name);
    core_.stop_observing(process_.now(), name);
  } else {
    observed_elections_.insert(name);
    context_.layers.note_observing(id(), name);
    core_.observe(process_.now(), name);
  }
}

void SessionOwner::proclaim_random_election() {
  for (const auto& [name, held] : held_locks_) {
    if (!held.is_election || random_.coin()) continue;
    const std::string value = NodeCheck::kRepeatableValuePrefix + context_.cluster.next_value();
    record_operation(core_.proclaim(process_.now(), name, held.token, value),
                     {.kind = OperationSpec::Kind::kProclaim, .names = {name}, .value = value});
    return;
  }
}

void SessionOwner::hold(const std::string& name, const HeldLock& held) {
  held_locks_[name] = held;
  schedule(random_.exponential(kMeanHoldTime), [this, name, token = held.token] { release_claim(name, token); });
}

void SessionOwner::release_claim(const std::string& name, int64_t token) {
  const auto held = held_locks_.find(name);
  if (is_over() || held == held_locks_.end() || held->second.token != token) return;
  const bool is_election = held->second.is_election;
  held_locks_.erase(held);
  if (is_election && random_.chance(1, 3)) {
    transfer_leadership(name, token);
  } else if (is_election) {
    record_operation(core_.resign(process_.now(), name, token),
                     {.kind = OperationSpec::Kind::kRelease, .names = {name}, .token = token});
  } else {
    record_operation(core_.release(process_.now(), name, token),
                     {.kind = OperationSpec::Kind::kRelease, .names = {name}, .token = token});
  }
}

// Honours a release request half of the time, since a holder may ignore it.
void SessionOwner::on_release_requested(const client::ReleaseWanted& wanted) {
  ++context_.result.counts["owners asked to release"];
  if (random_.coin()) return;
  schedule(random_.exponential(kMeanThinkTime),
           [this, name = wanted.name, token = wanted.token] { release_claim(name, token); });
}

// Transfers leadership to a known candidate, or to a session that does not exist.
void SessionOwner::transfer_leadership(const std::string& name, int64_t token) {
  int64_t to = static_cast<int64_t>(random_.below(1000) + 1);
  for (const auto& [candidacy, candidate] : context_.candidates) {
    if (candidacy.first == name && candidate != this && random_.coin()) to = candidate->id();
  }
  ++context_.result.counts["transfers asked of leaders"];
  record_operation(core_.transfer(process_.now(), name, token, to),
                   {.kind = OperationSpec::Kind::kTransfer, .names = {name}, .token = token});
}

// --- Session events

void SessionOwner::handle_event(const client::SessionEvent& event) {
  if (worker_) worker_->handle_event(event);
  if (consumer_) consumer_->handle_event(event);
  if (const auto* state = std::get_if<client::StateChanged>(&event)) {
    context_.log_verbose(fmt::format("{:x} is {} {}", id(), client::to_string(state->state), state->reason));
    if (state->state == SessionState::kJeopardy) ++context_.result.counts["sessions in jeopardy"];
    if (state->state == SessionState::kExpired) ++context_.result.counts["sessions expired"];
    if (!is_over() || ended_at_) return;
    ended_at_ = context_.world.now();
    schedule(kCloseTimeout, [] {});
  } else if (const auto* ended = std::get_if<client::OperationEnded>(&event)) {
    on_operation_ended(*ended);
  } else if (const auto* lost = std::get_if<client::ClaimLost>(&event)) {
    ++context_.result.counts["claims lost"];
    held_locks_.erase(lost->name);
    if (memberships_.erase(lost->name) > 0 && !PoolWorker::is_worker_claim(lost->name))
      context_.groups.note_membership_lost(id(), lost->name);
  } else if (const auto* wanted = std::get_if<client::ReleaseWanted>(&event)) {
    on_release_requested(*wanted);
  }
}

void SessionOwner::on_operation_ended(const client::OperationEnded& ended) {
  const auto found = operations_.find(ended.operation);
  if (found == operations_.end()) return;  // LayersCheck has already reported this
  const OperationSpec spec = std::move(found->second);
  operations_.erase(found);
  context_.log_verbose(
      fmt::format("{:x} has ended {}: {} {}", id(), ended.operation, client::to_string(ended.outcome), ended.reason));
  ++context_.result.operations_acknowledged;
  ++context_.result.counts[fmt::format("session operations {}", client::to_string(ended.outcome))];
  if (spec.kind == OperationSpec::Kind::kCampaign) context_.candidates.erase({spec.names.front(), core_.options().id});
  if (spec.kind == OperationSpec::Kind::kMember && PoolWorker::is_worker_claim(spec.names.front())) return;
  if (spec.kind == OperationSpec::Kind::kMember) {
    for (const client::HeldClaim& joined : ended.claims) memberships_[joined.name] = joined.token;
  } else if (spec.creates_claim() && ended.outcome == Outcome::kDone) {
    for (const client::HeldClaim& claim : ended.claims) {
      hold(claim.name, {.token = claim.token, .is_election = spec.kind == OperationSpec::Kind::kCampaign});
    }
  } else if (spec.kind == OperationSpec::Kind::kTransfer && ended.outcome != Outcome::kDone &&
             ended.outcome != Outcome::kUnknown && !is_over()) {
    // The transfer did not succeed, so the session still leads.
    hold(spec.names.front(), {.token = spec.token, .is_election = true});
  } else if (spec.creates_claim() && context_.in_liveness_phase && operations_.empty()) {
    acquired_final_lock_ = false;  // an earlier manual deletion removed the claim, so try again
  }
}

// --- Liveness phase

void SessionOwner::begin_liveness_phase() {
  // Cancel pending joins. No member leaves from now on, so a join that waits for a name would never finish.
  const std::map<uint64_t, OperationSpec> in_flight = operations_;
  for (const auto& [number, spec] : in_flight) {
    if (spec.kind == OperationSpec::Kind::kMember) core_.cancel(process_.now(), number);
  }
  const std::map<std::string, HeldLock> held = held_locks_;
  for (const auto& [name, one] : held) hold(name, one);
  if (worker_) worker_->begin_liveness_phase();
  if (consumer_) consumer_->begin_liveness_phase();
}

void SessionOwner::close() {
  if (!is_over()) core_.close(process_.now());
}

}  // namespace conclave::sim
