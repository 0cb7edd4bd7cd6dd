#include "api/cluster/alarms.h"

#include <algorithm>
#include <charconv>

#include <fmt/format.h>

#include "api/cluster/growth.h"
#include "base/mark.h"
#include "keyspace/limits.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;

constexpr std::string_view kNoSpaceRecordPrefix = "alarm/nospace/";
constexpr std::string_view kCorruptRecordPrefix = "alarm/corrupt/";

template <class Number>
bool parse_number(std::string_view text, int base, Number& number) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, base);
  return error == std::errc() && end == text.data() + text.size();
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
  const keyspace::Tables& tables = keyspace.tables();
  return keyspace.store().live_bytes() + tables.record_bytes() + tables.records().size() * kRecordOverheadBytes +
         (tables.leases().size() + tables.sessions().size()) * kLeaseOverheadBytes;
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

bool Alarms::fits_quota(const keyspace::Keyspace& keyspace, size_t bytes, QuotaClass quota_class) const {
  const uint64_t reserve = quota_class == QuotaClass::kCoordination       ? kCoordinationReserveBytes
                           : quota_class == QuotaClass::kRootCoordination ? kRootReserveBytes
                                                                          : 0;
  return quota_bytes_ == 0 || live_bytes(keyspace) + bytes <= quota_bytes_ + reserve;
}

ErrorId Alarms::refusal_of(const keyspace::Keyspace& keyspace, CommandKind kind, ByteView canonical,
                           QuotaClass quota_class) {
  // Fast path: with no alarm and plenty of room, the command need not be parsed.
  const size_t at_most = canonical.size() + keyspace::kTxnOperationsAndComparesMax * kRecordOverheadBytes;
  if (active_.empty() && fits_quota(keyspace, at_most, QuotaClass::kData)) return ErrorId::kNone;
  if (is_active(AlarmKind::kCorrupt)) return ErrorId::kCorrupt;
  const Growth growth = estimate_growth(keyspace, kind, canonical);
  if (growth.adds_user_data) quota_class = QuotaClass::kData;
  // As in etcd, a client's alarm stops all puts of data. A server's alarm only reports, so deleting makes room at once.
  const bool is_stopped = growth.has_puts && quota_class == QuotaClass::kData &&
                          std::ranges::any_of(active_, [](const Alarm& alarm) { return !alarm.raised_by_server; });
  if (!is_stopped && (growth.bytes <= 0 || fits_quota(keyspace, static_cast<size_t>(growth.bytes), quota_class)))
    return ErrorId::kNone;
  REACHED(quota_refused);
  quota_exceeded_ = quota_exceeded_ || !is_active(AlarmKind::kNoSpace);
  return ErrorId::kNoSpace;
}

}  // namespace conclave::api
