#include "api/stream_call.h"

#include "base/mark.h"

namespace conclave::api {
namespace {

// As in etcd, a stream survives an election but not a lost quorum.
constexpr int kElectionTimeoutsWithoutLeader = 3;

}  // namespace

StreamCall::StreamCall(Context& context, net::ServerCall& wire, Method method) : Call(context, wire, method) {
  context.rules_listeners().add(*this);
  requires_leader_ = requires_leader();
  if (!requires_leader_) return;
  context.role().listeners().add(*this);
  end_unless_led();
}

void StreamCall::on_rules_changed() {
  if (may_go_on()) return;
  REACHED(access_stream_ended);
  fail(keyspace::ErrorId::kLeaderChanged);
}

void StreamCall::on_caller_checked() {
  const bool has_token = caller().kind == Caller::Kind::kLogin || caller().kind == Caller::Kind::kToken;
  if (!has_token || std::exchange(has_asked_to_settle_, true)) return;
  settling_.ticket = context().requests().issue(settling_);
  context().requests().read(settling_.ticket);
}

void StreamCall::Settling::on_ready(node::Ticket) {
  ticket = 0;
  if (call_.check_caller().rights() != nullptr) call_.caller().kind = Caller::Kind::kSettled;
}

// If the read round fails, the stream's next request starts another.
void StreamCall::Settling::on_refused(node::Ticket, keyspace::ErrorId) {
  ticket = 0;
  call_.has_asked_to_settle_ = false;
}

void StreamCall::on_role_changed() {
  end_unless_led();
}

// Always ends the call from a timer, because this also runs in the constructor, where a call cannot be finished.
void StreamCall::end_unless_led() {
  if (context().role().has_leader()) {
    context().timers().stop(*this);
    return;
  }
  const Duration patience = kElectionTimeoutsWithoutLeader * context().replica().raft().options().election_timeout;
  context().timers().set(*this, context().role().leaderless_since() + patience);
}

void StreamCall::on_time(Instant) {
  REACHED(stream_ended_without_leader);
  fail(keyspace::ErrorId::kNoLeader);
}

void ReaderPatience::on_time(Instant) {
  REACHED(history_reader_too_slow);
  runs_ = false;
  end_();
}

void StreamCall::on_closed() {
  context().rules_listeners().remove(*this);
  context().requests().forget(std::exchange(settling_.ticket, 0));
  if (!requires_leader_) return;
  context().role().listeners().remove(*this);
  context().timers().stop(*this);
}

}  // namespace conclave::api
