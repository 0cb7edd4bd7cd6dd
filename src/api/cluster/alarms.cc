#include "api/cluster/alarms.h"

#include <algorithm>
#include <charconv>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/mark.h"
#include "coordination/lock/claim_record.h"
#include "keyspace/limits.h"
#include "keyspace/requests.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;

// These are etcd's estimates for the memory overhead of a key and of a lease.
constexpr size_t kKeyOverheadBytes = 256;
constexpr size_t kLeaseOverheadBytes = 64;

constexpr std::string_view kNoSpaceRecordPrefix = "alarm/nospace/";
constexpr std::string_view kCorruptRecordPrefix = "alarm/corrupt/";

template <class Number>
bool parse_number(std::string_view text, int base, Number& number) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, base);
  return error == std::errc() && end == text.data() + text.size();
}

// A command that deletes a key while creating another, such as a leadership transfer, counts as no growth.
size_t internal_command_growth_bytes(ByteView body) {
  using Kind = keyspace::InternalOperation::Kind;
  keyspace::InternalCommand command;
  if (keyspace::decode(body, command) != ErrorId::kNone) return 0;
  size_t bytes = 0;
  for (const keyspace::InternalOperation& operation : command.operations) {
    if (operation.kind == Kind::kDelete) return 0;
    if (operation.kind != Kind::kPut && operation.kind != Kind::kRecordPut &&
        operation.kind != Kind::kRecordPutWithRevision) {
      continue;
    }
    bytes += operation.key.size() + operation.value.size() + kKeyOverheadBytes;
  }
  return bytes;
}

// Returns whether an internal command writes user data, such as a task, rather than only coordination state.
bool writes_user_data(ByteView internal) {
  keyspace::InternalCommand command;
  if (keyspace::decode(internal, command) != ErrorId::kNone) return false;
  return std::ranges::any_of(command.operations, [](const keyspace::InternalOperation& operation) {
    return operation.kind == keyspace::InternalOperation::Kind::kPut && !operation.lease.is_set() &&
           !operation.key.starts_with(coordination::kReservedKeyPrefix);
  });
}

// Returns an upper bound on the bytes that the command adds.
size_t estimate_growth_bytes(CommandKind kind, ByteView canonical) {
  switch (kind) {
    case CommandKind::kPut:
      return canonical.size() + kKeyOverheadBytes;
    case CommandKind::kLeaseGrant:
      return kLeaseOverheadBytes;
    case CommandKind::kTxn: {
      keyspace::ParsedTxn program;
      if (keyspace::parse(canonical, program) != ErrorId::kNone || program.puts.empty()) return 0;
      size_t bytes = 0;
      for (const keyspace::PutRequest& put : program.puts)
        bytes += put.key.size() + put.value.size() + kKeyOverheadBytes;
      return bytes;
    }
    case CommandKind::kSessionOpen:
      return canonical.size() + kLeaseOverheadBytes;
    case CommandKind::kInternal:
      return internal_command_growth_bytes(canonical);
    default:
      return 0;
  }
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
  return keyspace.store().live_bytes() + tables.record_bytes() + tables.records().size() * kKeyOverheadBytes +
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
  const uint64_t reserve = quota_class == QuotaClass::kCoordination ? kCoordinationReserveBytes : 0;
  return quota_bytes_ == 0 || live_bytes(keyspace) + bytes <= quota_bytes_ + reserve;
}

ErrorId Alarms::refusal_of(const keyspace::Keyspace& keyspace, CommandKind kind, ByteView canonical,
                           QuotaClass quota_class) {
  // Fast path: with no alarm and plenty of room, the command need not be parsed.
  const size_t at_most = canonical.size() + keyspace::kTxnOperationsAndComparesMax * kKeyOverheadBytes;
  if (active_.empty() && fits_quota(keyspace, at_most, QuotaClass::kData)) return ErrorId::kNone;
  if (is_active(AlarmKind::kCorrupt)) return ErrorId::kCorrupt;
  const size_t growth = estimate_growth_bytes(kind, canonical);
  if (growth == 0) return ErrorId::kNone;
  if (kind == CommandKind::kInternal && writes_user_data(canonical)) quota_class = QuotaClass::kData;
  // NOSPACE does not block writes that may use the reserve.
  if ((quota_class == QuotaClass::kCoordination || !is_active(AlarmKind::kNoSpace)) &&
      fits_quota(keyspace, growth, quota_class))
    return ErrorId::kNone;
  REACHED(quota_refused);
  quota_exceeded_ = quota_exceeded_ || !is_active(AlarmKind::kNoSpace);
  return ErrorId::kNoSpace;
}

}  // namespace conclave::api
