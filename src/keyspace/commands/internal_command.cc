#include "keyspace/commands/internal_command.h"

#include <algorithm>
#include <vector>

#include "base/key_strings.h"
#include "keyspace/common/conflicts.h"
#include "keyspace/common/limits.h"

namespace conclave::keyspace {
namespace {

uint64_t to_unsigned(LeaseId lease) {
  return static_cast<uint64_t>(lease.value());
}
LeaseId lease_of(uint64_t raw) {
  return LeaseId(static_cast<int64_t>(raw));
}

// Reads a duration, and rejects the input if it exceeds the largest TTL.
[[gnu::always_inline]] inline int64_t read_milliseconds(ByteReader& reader) {
  uint64_t value = reader.varint();
  if (value > static_cast<uint64_t>(kLeaseTtlMsMax)) reader.reject();
  return static_cast<int64_t>(value);
}

LeaseId read_lease(ByteReader& reader) {
  LeaseId lease = lease_of(reader.varint());
  if (!lease.is_set()) reader.reject();
  return lease;
}

// Returns whether a key is put twice, or both put and deleted.
bool has_conflict(const std::vector<InternalOperation>& operations) {
  using enum InternalOperation::Kind;
  // Most commands only delete, or write one key.
  const auto put_count = std::ranges::count(operations, kPut, &InternalOperation::kind);
  if (put_count == 0 || operations.size() == 1) return false;

  std::vector<ByteView> puts;
  puts.reserve(static_cast<size_t>(put_count));
  DeletedKeys deleted;
  for (const InternalOperation& operation : operations) {
    if (operation.kind == kPut) puts.push_back(operation.key);
    if (operation.kind == kDelete) deleted.add(KeyRange::of(operation.key, operation.range_end));
  }
  std::ranges::sort(puts, KeyLess());
  return std::ranges::adjacent_find(puts) != puts.end() ||
         std::ranges::any_of(puts, [&deleted](ByteView key) { return deleted.contains(key); });
}

}  // namespace

void encode(const SessionOpen& open, std::string& out) {
  ByteWriter writer(out);
  writer.varint(open.session.value());
  writer.varint(to_unsigned(open.lease));
  writer.varint(static_cast<uint64_t>(open.ttl_ms));
  writer.raw(open.secret_hash);
  writer.sized(open.description);
}

bool decode(ByteView bytes, SessionOpen& out) {
  ByteReader reader(bytes);
  out.session = SessionId(reader.varint());
  out.lease = read_lease(reader);
  out.ttl_ms = read_milliseconds(reader);
  out.secret_hash = reader.raw(kSecretHashBytes);
  out.description = reader.sized();
  return reader.finished() && out.session.is_set() && out.description.size() <= kSessionDescriptionBytesMax;
}

void encode_expire(const std::vector<LeaseId>& leases, std::string& out) {
  ByteWriter writer(out);
  writer.varint(leases.size());
  for (LeaseId lease : leases) writer.varint(to_unsigned(lease));
}

bool decode_expire(ByteView bytes, std::vector<LeaseId>& out) {
  out.clear();
  ByteReader reader(bytes);
  uint64_t count = reader.varint();
  if (count > kExpireLeasesMax) return false;
  for (uint64_t i = 0; i < count && reader.ok(); ++i) out.push_back(read_lease(reader));
  return reader.finished();
}

void encode(const InternalCommand& command, std::string& out) {
  ByteWriter writer(out);
  writer.varint(command.guards.size());
  for (const Guard& guard : command.guards) {
    writer.fixed(static_cast<uint8_t>(guard.kind));
    writer.sized(guard.key);
    writer.varint(guard.number);
  }
  writer.varint(command.operations.size());
  for (const InternalOperation& operation : command.operations) {
    writer.fixed(static_cast<uint8_t>(operation.kind));
    writer.fixed(static_cast<uint8_t>(operation.ignore_value ? 1 : 0));
    writer.sized(operation.key);
    writer.sized(operation.range_end);
    writer.sized(operation.value);
    writer.varint(to_unsigned(operation.lease));
    writer.varint(static_cast<uint64_t>(operation.milliseconds));
  }
}

ErrorId decode(ByteView bytes, InternalCommand& out) {
  out.clear();
  ByteReader reader(bytes);
  uint64_t guards = reader.varint();
  if (guards > kInternalGuardsMax) return ErrorId::kTooManyOperations;
  for (uint64_t i = 0; i < guards && reader.ok(); ++i) {
    Guard& guard = out.guards.emplace_back();
    uint8_t kind = reader.fixed<uint8_t>();
    guard.key = reader.sized();
    guard.number = reader.varint();
    if (kind < 1 || kind > static_cast<uint8_t>(Guard::Kind::kNoPlainChild)) reader.reject();
    if (kind >= static_cast<uint8_t>(Guard::Kind::kNoNewerClaim) && !guard.key.ends_with('/')) reader.reject();
    if (!reader.ok()) return ErrorId::kMalformed;
    guard.kind = static_cast<Guard::Kind>(kind);
    if (guard.kind == Guard::Kind::kCompare) {
      ErrorId error = parse(guard.key, guard.compare);
      if (error != ErrorId::kNone) return error;
      if (guard.compare.key.empty()) return ErrorId::kEmptyKey;
    }
  }
  uint64_t operations = reader.varint();
  if (operations > kInternalOperationsMax) return ErrorId::kTooManyOperations;
  size_t record_operations = 0;
  for (uint64_t i = 0; i < operations && reader.ok(); ++i) {
    InternalOperation& operation = out.operations.emplace_back();
    uint8_t kind = reader.fixed<uint8_t>();
    uint8_t ignore_value = reader.fixed<uint8_t>();
    operation.ignore_value = ignore_value == 1;
    operation.key = reader.sized();
    operation.range_end = reader.sized();
    operation.value = reader.sized();
    operation.lease = lease_of(reader.varint());
    operation.milliseconds = read_milliseconds(reader);
    const bool is_known = kind >= 1 && kind <= static_cast<uint8_t>(InternalOperation::Kind::kNextRevision) &&
                          kind != static_cast<uint8_t>(InternalOperation::Kind::kLeaseRevoke) + 1;
    if (!is_known || ignore_value > 1) reader.reject();
    if (!reader.ok()) return ErrorId::kMalformed;
    operation.kind = static_cast<InternalOperation::Kind>(kind);
    switch (operation.kind) {
      case InternalOperation::Kind::kPut:
        if (operation.key.empty()) return ErrorId::kEmptyKey;
        if (operation.ignore_value && !operation.value.empty()) return ErrorId::kValueProvided;
        break;
      case InternalOperation::Kind::kDelete:
        if (operation.key.empty()) return ErrorId::kEmptyKey;
        break;
      case InternalOperation::Kind::kRecordPut:
      case InternalOperation::Kind::kRecordPutWithRevision:
      case InternalOperation::Kind::kRecordDelete:
        if (operation.key.empty()) return ErrorId::kEmptyKey;
        if (operation.key.size() > kRecordKeyBytesMax) return ErrorId::kMalformed;
        if (++record_operations > kInternalRecordOperationsMax) return ErrorId::kTooManyOperations;
        break;
      case InternalOperation::Kind::kLeaseGrant:
      case InternalOperation::Kind::kLeaseRevoke:
        if (!operation.lease.is_set()) return ErrorId::kMalformed;
        break;
      case InternalOperation::Kind::kRaiseRevision: {
        ByteReader value(operation.value);
        if (value.varint() > kRaisedRevisionMax || !value.finished() || operations != 1) return ErrorId::kMalformed;
        break;
      }
      case InternalOperation::Kind::kNextRevision:
        break;
    }
  }
  if (!reader.finished()) return ErrorId::kMalformed;
  return has_conflict(out.operations) ? ErrorId::kDuplicateKey : ErrorId::kNone;
}

}  // namespace conclave::keyspace
