#include "api/cluster/alarm_keeper.h"

#include <algorithm>

#include "base/mark.h"

namespace conclave::api {
namespace {

// The alarm is cleared when the largest request fits again, so that it does not flap. A small quota needs an eighth
// free.
constexpr uint64_t kHeadroomBytesMax = uint64_t{4} << 20;
constexpr uint64_t kHeadroomDivisor = 8;

}  // namespace

AlarmKeeper::AlarmKeeper(Context& context) : context_(context) {
  context_.alarms().refresh(context_.keyspace());
  context_.timers().set(*this, context_.now() + kInternalRetryDelay);
}

AlarmKeeper::~AlarmKeeper() {
  context_.requests().forget(request_id_);
  context_.timers().stop(*this);
}

void AlarmKeeper::on_timer(Instant now) {
  if (request_id_ == 0 && context_.role().has_leader()) check_quota();
  context_.timers().set(*this, now + kInternalRetryDelay);
}

void AlarmKeeper::check_quota() {
  Alarms& alarms = context_.alarms();
  // The refusal is remembered until the proposal has ended, so that is_full() holds in between.
  if (alarms.is_full() && !alarms.is_active(AlarmKind::kNoSpace)) {
    REACHED(alarm_raised);
    const std::string key = alarm_record_key(AlarmKind::kNoSpace, context_.options().self);
    write({.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = key, .value = kRaisedByServer});
    return;
  }
  (void)alarms.take_quota_exceeded();
  // The leader clears the alarm, because the server that raised it may be down.
  if (!context_.role().is_leader()) return;
  const uint64_t quota = alarms.quota_bytes();
  const uint64_t headroom = std::min(quota / kHeadroomDivisor, kHeadroomBytesMax);
  if (quota != 0 && live_bytes(context_.keyspace()) + headroom > quota) return;
  const auto over = std::ranges::find_if(
      alarms.active(), [](const Alarm& alarm) { return alarm.kind == AlarmKind::kNoSpace && alarm.raised_by_server; });
  if (over == alarms.active().end()) return;
  REACHED(alarm_cleared);
  const std::string key = alarm_record_key(over->kind, over->member);
  write({.kind = keyspace::InternalOperation::Kind::kRecordDelete, .key = key});
}

void AlarmKeeper::write(const keyspace::InternalOperation& operation) {
  keyspace::InternalCommand command;
  command.operations.push_back(operation);
  request_id_ = context_.requests().register_waiter(*this);
  context_.requests().write(request_id_, Permit::of_cluster(), command);
  context_.request_turn();
}

void AlarmKeeper::on_applied(node::RequestId, const keyspace::Reply&) {
  request_id_ = 0;
  (void)context_.alarms().take_quota_exceeded();
}

// The next refused write raises the alarm again, and the next periodic check clears it again.
void AlarmKeeper::on_refused(node::RequestId, keyspace::ErrorId) {
  request_id_ = 0;
  (void)context_.alarms().take_quota_exceeded();
}

}  // namespace conclave::api
