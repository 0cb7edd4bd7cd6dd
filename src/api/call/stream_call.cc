#include "api/call/stream_call.h"

#include <algorithm>

#include "api/call/fail_fast.h"
#include "base/mark.h"
#include "node/replica.h"

namespace conclave::api {
namespace {

// A namespace may always have this much, however little memory is free.
constexpr size_t kTeamStreamBytesMin = size_t{8} << 20;
constexpr Duration kSurplusStreamLife = std::chrono::seconds(2);
// Some of etcd's clients reopen a stream without a pause, and may have no other server to go to.
constexpr Duration kStalledStreamLife = std::chrono::milliseconds(100);

size_t memory_of_stream(size_t watches, size_t key_bytes) {
  constexpr size_t kStreamBytes = 4096;
  constexpr size_t kWatchBytes = 512;
  // The registry of watchers has a copy of each key.
  return kStreamBytes + (watches * kWatchBytes) + (2 * key_bytes);
}

}  // namespace

StreamCall::StreamCall(Context& context, net::ServerCall& wire, const Method& method) : Call(context, wire, method) {
  context.rules_listeners().add(*this);
  if (context.accounts().has_namespaces()) {
    // A stream costs memory even if it never sends a request. Its credentials count only from the first one on.
    Caller unchecked = caller();
    const access::Check check = context.gate().check(context.keyspace(), unchecked);
    if (!check.is_root()) callers_team_ = check.namespace_id();
    if (callers_team_.is_set()) set_payer(callers_team_);
    set_watch_count(0);
    if (!has_stream_room()) context.timers().set(surplus_timer_, context.now() + kSurplusStreamLife);
  }
  if (!method.has(kOnLearners)) end_when_stalled();
  requires_leader_ = requires_leader();
  if (!requires_leader_) return;
  context.role().listeners().add(*this);
  update_no_leader_timer();
}

// A stream that opens on a server that is cut off already lasts for one election timeout. While no server has a leader,
// its client then does not reconnect in a tight loop, and can still read the history.
void StreamCall::end_when_cut_off() {
  if (std::exchange(requires_leader_, true)) return;
  context().role().listeners().add(*this);
  if (context().role().has_leader()) return;
  const Instant earliest = context().now() + context().replica().raft().options().election_timeout;
  context().timers().set(*this, std::max(context().cut_off_at(), earliest));
}

bool StreamCall::is_of_own_client() const {
  return method().is_native() || asks_to_fail_fast(wire());
}

void StreamCall::end_when_stalled() {
  if (!context().is_stalled()) return context().stall_listeners().add(stall_timer_);
  ignore_requests();
  context().timers().set(stall_timer_, context().now() + (is_of_own_client() ? Duration() : kStalledStreamLife));
}

// etcd's Go client gives up a watch after "no leader", but resumes it after this error.
void StreamCall::end_for_stall() {
  fail_before_handling(is_of_own_client() ? keyspace::ErrorId::kNoLeader : keyspace::ErrorId::kLeaderChanged);
}

void StreamCall::on_rules_changed() {
  if (!is_shut_out() && !is_login_revoked() && is_still_authorized()) return;
  REACHED(access_stream_ended);
  fail(keyspace::ErrorId::kLeaderChanged);
}

void StreamCall::on_namespaces_changed() {
  if (watch_count_ == 0) return;
  callers_team_ = {};
  find_payer();
  set_watch_count(watch_count_, key_bytes_);
}

bool StreamCall::add_watch() {
  Account& account = *context().accounts().of(payer());
  if (const uint64_t limit = account.record.limit(keyspace::Limit::kWatches);
      (limit != 0 && account.watches >= limit) || !has_stream_room()) {
    account.count_refusal(context().now(), keyspace::Limit::kWatches);
    return false;
  }
  set_watch_count(watch_count_ + 1, key_bytes_);
  return true;
}

void StreamCall::set_watch_count(size_t count, size_t key_bytes) {
  uncount();
  watch_account_ = context().accounts().of(team());
  watch_count_ = count;
  key_bytes_ = key_bytes;
  watch_account_->watches += count;
  watch_account_->stream_bytes += memory_of_stream(count, key_bytes);
}

void StreamCall::uncount() {
  if (const std::shared_ptr<Account> account = std::exchange(watch_account_, nullptr)) {
    account->watches -= watch_count_;
    account->stream_bytes -= memory_of_stream(watch_count_, key_bytes_);
  }
}

bool StreamCall::has_stream_room() {
  const Account& account = *context().accounts().of(team());
  return !account.record.id.is_set() ||
         account.stream_bytes <= std::max(context().gate().response_room(), kTeamStreamBytesMin);
}

void StreamCall::SurplusTimer::on_timer(Instant now) {
  if (call_.has_stream_room()) return;
  call_.watch_account_->count_refusal(now, keyspace::Limit::kWatches);
  call_.fail_before_handling(keyspace::ErrorId::kNamespaceWatches);
}

void StreamCall::on_role_changed() {
  update_no_leader_timer();
}

// Always ends the call from a timer, because this also runs in the constructor, where a call cannot be finished.
void StreamCall::update_no_leader_timer() {
  if (context().role().has_leader()) {
    context().timers().stop(*this);
    return;
  }
  context().timers().set(*this, context().cut_off_at());
}

void StreamCall::on_timer(Instant) {
  REACHED(stream_ended_without_leader);
  fail_before_handling(keyspace::ErrorId::kNoLeader);
}

void SlowReaderTimeout::on_timer(Instant) {
  REACHED(history_reader_too_slow);
  is_running_ = false;
  on_timeout_();
}

void StreamCall::on_closed() {
  uncount();
  context().timers().stop(surplus_timer_);
  context().timers().stop(stall_timer_);
  context().stall_listeners().remove(stall_timer_);
  context().rules_listeners().remove(*this);
  if (!requires_leader_) return;
  context().role().listeners().remove(*this);
  context().timers().stop(*this);
}

}  // namespace conclave::api
