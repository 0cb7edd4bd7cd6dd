#include "api/admission/alarms.h"

#include <algorithm>
#include <charconv>

#include <fmt/format.h>

#include "base/mark.h"
#include "keyspace/common/limits.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::kRecordOverheadBytes;

constexpr std::string_view kNoSpaceRecordPrefix = "alarm/nospace/";
constexpr std::string_view kCorruptRecordPrefix = "alarm/corrupt/";

template <class Number>
bool parse_number(std::string_view text, int base, Number& number) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, base);
  return error == std::errc() && end == text.data() + text.size();
}

uint64_t reserve_for(QuotaClass quota_class) {
  if (quota_class == QuotaClass::kRootCoordination) return kRootReserveBytes;
  return quota_class == QuotaClass::kCoordination ? kCoordinationReserveBytes : 0;
}

}  // namespace

std::string_view to_string(AlarmKind kind) {
  return kind == AlarmKind::kNoSpace ? "NOSPACE" : "CORRUPT";
}

std::string alarm_record_key(AlarmKind kind, NodeId member) {
  return fmt::format("{}{:016x}", kind == AlarmKind::kNoSpace ? kNoSpaceRecordPrefix : kCorruptRecordPrefix,
                     member.value());
}

uint64_t live_bytes(const keyspace::Keyspace& keyspace) {
  return keyspace.store().live_bytes() + keyspace.table_bytes();
}

uint64_t quota_bytes(const keyspace::Keyspace& keyspace) {
  const keyspace::Record* quota = keyspace.system_record(kQuotaRecordKey);
  uint64_t bytes = 0;
  return quota != nullptr && parse_number(quota->value, 10, bytes) ? bytes : kQuotaBytesDefault;
}

void Alarms::refresh(const keyspace::Keyspace& keyspace) {
  active_.clear();
  const auto& records = keyspace.tables().records();
  const auto take = [&](AlarmKind kind, std::string_view prefix) {
    for (auto at = records.lower_bound(prefix); at != records.end() && at->first.starts_with(prefix); ++at) {
      uint64_t member = 0;
      if (!parse_number(std::string_view(at->first).substr(prefix.size()), 16, member)) continue;
      active_.push_back(
          {.member = NodeId(member), .kind = kind, .raised_by_server = at->second.value == kRaisedByServer});
    }
  };
  take(AlarmKind::kNoSpace, kNoSpaceRecordPrefix);
  take(AlarmKind::kCorrupt, kCorruptRecordPrefix);
  quota_bytes_ = api::quota_bytes(keyspace);
}

bool Alarms::is_active(AlarmKind kind) const {
  return std::ranges::any_of(active_, [kind](const Alarm& alarm) { return alarm.kind == kind; });
}

bool Alarms::is_stopped_by_client() const {
  return std::ranges::any_of(active_, [](const Alarm& alarm) { return !alarm.raised_by_server; });
}

bool Alarms::fits_quota(const keyspace::Keyspace& keyspace, size_t bytes, uint64_t reserve) const {
  return quota_bytes_ == 0 || live_bytes(keyspace) + bytes <= quota_bytes_ + reserve;
}

bool Alarms::admits_any(const keyspace::Keyspace& keyspace, size_t command_bytes, Charge& charge) const {
  constexpr size_t kOperationBytesMin = 7;
  const size_t keys_max =
      std::min<size_t>(1 + (command_bytes / kOperationBytesMin), keyspace::kTxnOperationsAndComparesMax);
  const auto at_most = static_cast<int64_t>(command_bytes + (keys_max * kRecordOverheadBytes));
  // Such estimates are far too high, and must not get a write refused that fits. So they may take little of the room.
  const auto needed = static_cast<size_t>(16 * (account_->pending.stored_bytes + at_most));
  if (!active_.empty() || !fits_quota(keyspace, needed, 0)) return false;
  charge.growth.emplace_back(account_, keyspace::Usage{.stored_bytes = at_most});
  return true;
}

ErrorId Alarms::refusal_of(const keyspace::Keyspace& keyspace, const Classification& command, Charge& charge) {
  if (admits_any(keyspace, command.canonical().size(), charge)) return ErrorId::kNone;
  if (is_active(AlarmKind::kCorrupt)) return ErrorId::kCorrupt;
  const Growth growth = command.growth();
  const QuotaClass quota_class = growth.adds_user_data ? QuotaClass::kData : command.quota_class();
  const uint64_t reserve =
      command.is_completion() ? completion_share_of(kCoordinationReserveBytes) : reserve_for(quota_class);
  // As in etcd, a client's alarm stops all puts of data. A server's alarm only reports, so deleting makes room at once.
  const bool is_stopped = command.adds() && quota_class == QuotaClass::kData && is_stopped_by_client();
  const int64_t wanted = growth.bytes + command.credits_in_flight().lost_bytes();
  if (!is_stopped && (growth.bytes <= 0 || fits_quota(keyspace, static_cast<size_t>(wanted), reserve))) {
    if (growth.bytes <= 0) return ErrorId::kNone;
    // The writes in flight may fail or replace each other, so they are no evidence that the quota is used up.
    if (!fits_quota(keyspace, static_cast<size_t>(wanted + account_->pending.stored_bytes), reserve))
      return ErrorId::kTooManyRequests;
    charge.growth.emplace_back(account_, keyspace::Usage{.stored_bytes = growth.bytes});
    return ErrorId::kNone;
  }
  if (command.repeats_completion()) return ErrorId::kTooManyRequests;
  REACHED(quota_refused);
  quota_exceeded_ = quota_exceeded_ || !is_active(AlarmKind::kNoSpace);
  return ErrorId::kNoSpace;
}

}  // namespace conclave::api
