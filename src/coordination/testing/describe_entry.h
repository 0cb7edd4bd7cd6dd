// Turns a log entry into lines of a scenario's trace: the guards of its command, and what it has changed.
#pragma once

#include <array>
#include <string>
#include <string_view>
#include <vector>

#include <fmt/format.h>

#include "base/assert.h"
#include "coordination/common/timer_record.h"
#include "coordination/work/queue_records.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// Writes the bytes that are not printable as \xNN, and zero as in "task/q\0a".
inline std::string printable(ByteView bytes) {
  std::string out;
  for (const unsigned char byte : bytes) {
    if (byte >= ' ' && byte <= '~') {
      out += static_cast<char>(byte);
    } else {
      out += byte == 0 ? "\\0" : fmt::format("\\x{:02x}", byte);
    }
  }
  return out;
}

inline std::string describe_lease(LeaseId lease) {
  return lease.is_set() ? fmt::format(" on lease {:x}", lease.value()) : "";
}

inline std::string describe_key(const keyspace::KeyValue& key) {
  return fmt::format("{} = \"{}\"{}", printable(key.key), printable(key.value), describe_lease(key.lease));
}

// Only the records whose numbers a reader needs are decoded. The others appear as their bytes.
inline std::string describe_record(ByteView key, const keyspace::Record& record) {
  std::string value = fmt::format("\"{}\"", printable(record.value));
  if (key == kClockRecordKey) {
    value = fmt::format("{}ms", to_milliseconds(decode_clock(record.value).value()));
  } else if (key.starts_with(kTimerRecordPrefix)) {
    const TimerRecord timer = decode_timer(record.value).value();
    value = fmt::format("{} {}ms \"{}\"", timer.is_started ? "due at" : "lasts", to_milliseconds(timer.time),
                        printable(timer.payload));
  } else if (TaskRecord task; key.starts_with(kTaskRecordPrefix) && decode(record.value, task)) {
    value += fmt::format(" (attempts: {}{})", task.attempts, task.is_postponed ? ", postponed" : "");
  }
  return fmt::format("record {} = {}{}", printable(key), value, describe_lease(record.lease));
}

inline std::string describe_guard(const keyspace::Guard& guard) {
  constexpr std::array<std::string_view, 5> kTargets{"version", "create", "mod", "value", "lease"};
  constexpr std::array<std::string_view, 4> kResults{"=", ">", "<", "!="};
  using Kind = keyspace::Guard::Kind;
  const keyspace::Compare& compare = guard.compare;
  switch (guard.kind) {
    case Kind::kCompare:
      return fmt::format("{}({}{}{}) {} {}", kTargets.at(static_cast<size_t>(compare.target)), printable(compare.key),
                         compare.range_end.empty() ? "" : " .. ", printable(compare.range_end),
                         kResults.at(static_cast<size_t>(compare.result)),
                         compare.target == keyspace::CompareTarget::kValue ? printable(compare.expected_value())
                                                                           : std::to_string(compare.expected_number()));
    case Kind::kRecordVersion:
      // With the log index, one more entry would change the whole rest of a trace.
      return fmt::format("record {} is {}", printable(guard.key), guard.number == 0 ? "absent" : "unchanged");
    case Kind::kLease:
      return fmt::format("lease {:x} exists", guard.number);
    case Kind::kLeaseAbsent:
      return fmt::format("lease {:x} is absent", guard.number);
    case Kind::kSession:
      return fmt::format("session {} exists", guard.number);
    case Kind::kNoPlainChild:
      return fmt::format("no plain key below {}", printable(guard.key));
    case Kind::kNoNewerClaim:
      return fmt::format("{} has no claim after {}", printable(guard.key), guard.number);
    case Kind::kNoGroup:
      return fmt::format("{} is no group", printable(guard.key));
  }
  UNREACHABLE();
}

// `view` is the state right after the entry.
inline std::vector<std::string> describe_entry(const keyspace::View& view, ByteView body,
                                               const keyspace::Applied& applied) {
  std::vector<std::string> lines;
  if (keyspace::InternalCommand command; applied.reply.header.kind == keyspace::CommandKind::kInternal &&
                                         keyspace::decode(body, command) == keyspace::ErrorId::kNone) {
    for (const keyspace::Guard& guard : command.guards) lines.push_back("if " + describe_guard(guard));
  }
  if (applied.reply.error != keyspace::ErrorId::kNone) {
    lines.push_back(fmt::format("fails: {}", keyspace::error_text(applied.reply.error)));
  }
  for (const LeaseId lease : applied.effects.leases_started) {
    lines.push_back(fmt::format("grant lease {:x} for {}ms", lease.value(), view.lease(lease).value().ttl_ms));
  }
  for (const keyspace::Version* const event : applied.events) {
    lines.push_back(event->is_tombstone()
                        ? fmt::format("delete {} at {}", printable(event->key->bytes()), event->mod)
                        : fmt::format("put {} at {}", describe_key(keyspace::key_value_of(*event)), event->mod));
  }
  for (const keyspace::RecordChange& change : applied.effects.records) {
    const keyspace::Record* const record = change.deleted ? nullptr : view.system_record(change.key);
    lines.push_back(record == nullptr ? "delete record " + printable(change.key)
                                      : "put " + describe_record(change.key, *record));
  }
  for (const LeaseId lease : applied.effects.leases_ended)
    lines.push_back(fmt::format("end lease {:x}", lease.value()));
  return lines;
}

}  // namespace conclave::coordination
