#include "api/cluster/alarm_keeper.h"

#include <algorithm>

#include "base/mark.h"

namespace conclave::api {
namespace {

// The alarm is cleared only when an eighth of the quota is free, so that it does not flap.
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
  if (alarms.take_quota_exceeded()) {
    REACHED(alarm_raised);
    const std::string key = alarm_record_key(AlarmKind::kNoSpace, context_.options().self);
    write({.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = key, .value = kRaisedByServer});
    return;
  }
  // The leader clears the alarm, because the server that raised it may be down.
  if (!context_.role().is_leader()) return;
  const uint64_t quota = alarms.quota_bytes();
  if (quota != 0 && live_bytes(context_.keyspace()) > quota - quota / kHeadroomDivisor) return;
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
}

void AlarmKeeper::on_applied(node::RequestId, const keyspace::Reply&) {
  request_id_ = 0;
}

// The next periodic check proposes the change again if it is still needed.
void AlarmKeeper::on_refused(node::RequestId, keyspace::ErrorId) {
  request_id_ = 0;
}

}  // namespace conclave::api
