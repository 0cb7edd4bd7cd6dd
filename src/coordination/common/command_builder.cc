#include "coordination/common/command_builder.h"

#include "keyspace/commands/internal_command.h"
#include "keyspace/common/requests.h"
#include "keyspace/common/wire.h"

namespace conclave::coordination {
namespace {

using keyspace::append_bytes_field;
using keyspace::append_int64_field;
using keyspace::Guard;
using keyspace::InternalOperation;

// Field numbers of etcdserverpb.Compare.
constexpr uint32_t kResult = 1;
constexpr uint32_t kTarget = 2;
constexpr uint32_t kKey = 3;
constexpr uint32_t kCreateRevision = 5;
constexpr uint32_t kModRevision = 6;
constexpr uint32_t kValue = 7;
constexpr uint32_t kLease = 8;
constexpr uint32_t kRangeEnd = 64;

std::string compare_create(ByteView key, keyspace::CompareResult result, Revision create, ByteView range_end = {}) {
  std::string compare;
  append_int64_field(compare, kResult, static_cast<int64_t>(result));
  append_int64_field(compare, kTarget, static_cast<int64_t>(keyspace::CompareTarget::kCreate));
  append_bytes_field(compare, kKey, key);
  append_int64_field(compare, kCreateRevision, create.value());
  append_bytes_field(compare, kRangeEnd, range_end);
  return compare;
}

}  // namespace

void CommandBuilder::append_guard(uint8_t kind, ByteView key, uint64_t number) {
  ByteWriter writer(guards_);
  writer.fixed(kind);
  writer.sized(key);
  writer.varint(number);
  ++guard_count_;
}

CommandBuilder& CommandBuilder::if_create_revision(ByteView key, Revision create) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kCompare),
               compare_create(key, keyspace::CompareResult::kEqual, create), 0);
  return *this;
}
CommandBuilder& CommandBuilder::if_attached_to_lease(ByteView key, LeaseId lease) {
  std::string compare;
  append_int64_field(compare, kTarget, static_cast<int64_t>(keyspace::CompareTarget::kLease));
  append_bytes_field(compare, kKey, key);
  append_int64_field(compare, kLease, lease.value());
  append_guard(static_cast<uint8_t>(Guard::Kind::kCompare), compare, 0);
  return *this;
}
CommandBuilder& CommandBuilder::if_mod_revision(ByteView key, Revision mod) {
  std::string compare;
  append_int64_field(compare, kTarget, static_cast<int64_t>(keyspace::CompareTarget::kMod));
  append_bytes_field(compare, kKey, key);
  append_int64_field(compare, kModRevision, mod.value());
  append_guard(static_cast<uint8_t>(Guard::Kind::kCompare), compare, 0);
  return *this;
}
CommandBuilder& CommandBuilder::if_mod_revision_below(ByteView key, Revision mod) {
  std::string compare;
  append_int64_field(compare, kResult, static_cast<int64_t>(keyspace::CompareResult::kLess));
  append_int64_field(compare, kTarget, static_cast<int64_t>(keyspace::CompareTarget::kMod));
  append_bytes_field(compare, kKey, key);
  append_int64_field(compare, kModRevision, mod.value());
  append_guard(static_cast<uint8_t>(Guard::Kind::kCompare), compare, 0);
  return *this;
}
CommandBuilder& CommandBuilder::if_value(ByteView key, ByteView value) {
  std::string compare;
  append_int64_field(compare, kTarget, static_cast<int64_t>(keyspace::CompareTarget::kValue));
  append_bytes_field(compare, kKey, key);
  keyspace::append_message_field(compare, kValue, value);
  append_guard(static_cast<uint8_t>(Guard::Kind::kCompare), compare, 0);
  return *this;
}
CommandBuilder& CommandBuilder::if_none_created_after(ByteView prefix, ByteView prefix_end, Revision revision) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kCompare),
               compare_create(prefix, keyspace::CompareResult::kLess, revision.next(), prefix_end), 0);
  return *this;
}
CommandBuilder& CommandBuilder::if_no_claim_created_after(ByteView prefix, Revision revision) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kNoNewerClaim), prefix, static_cast<uint64_t>(revision.value()));
  return *this;
}
CommandBuilder& CommandBuilder::if_no_group(ByteView prefix) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kNoGroup), prefix, 0);
  return *this;
}
CommandBuilder& CommandBuilder::if_record_written_at(ByteView key, LogIndex index) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kRecordVersion), key, index.value());
  return *this;
}
CommandBuilder& CommandBuilder::if_lease_exists(LeaseId lease) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kLease), {}, static_cast<uint64_t>(lease.value()));
  return *this;
}
CommandBuilder& CommandBuilder::if_no_lease(LeaseId lease) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kLeaseAbsent), {}, static_cast<uint64_t>(lease.value()));
  return *this;
}

void CommandBuilder::append_operation(const Operation& operation) {
  ByteWriter writer(operations_);
  writer.fixed(operation.kind);
  writer.fixed(static_cast<uint8_t>(operation.ignore_value ? 1 : 0));
  writer.sized(operation.key);
  writer.sized({});
  writer.sized(operation.value);
  writer.varint(static_cast<uint64_t>(operation.lease.value()));
  writer.varint(static_cast<uint64_t>(operation.milliseconds));
  ++operation_count_;
}

CommandBuilder& CommandBuilder::put(ByteView key, ByteView value, LeaseId lease) {
  append_operation(
      {.kind = static_cast<uint8_t>(InternalOperation::Kind::kPut), .key = key, .value = value, .lease = lease});
  return *this;
}
CommandBuilder& CommandBuilder::move(ByteView key, LeaseId lease) {
  append_operation(
      {.kind = static_cast<uint8_t>(InternalOperation::Kind::kPut), .ignore_value = true, .key = key, .lease = lease});
  return *this;
}
CommandBuilder& CommandBuilder::erase(ByteView key, LeaseId lease) {
  append_operation({.kind = static_cast<uint8_t>(InternalOperation::Kind::kDelete), .key = key, .lease = lease});
  return *this;
}
CommandBuilder& CommandBuilder::put_record(ByteView key, ByteView value, LeaseId lease) {
  append_operation(
      {.kind = static_cast<uint8_t>(InternalOperation::Kind::kRecordPut), .key = key, .value = value, .lease = lease});
  return *this;
}
CommandBuilder& CommandBuilder::put_record_with_revision(ByteView key, ByteView value) {
  append_operation(
      {.kind = static_cast<uint8_t>(InternalOperation::Kind::kRecordPutWithRevision), .key = key, .value = value});
  return *this;
}
CommandBuilder& CommandBuilder::erase_record(ByteView key) {
  append_operation({.kind = static_cast<uint8_t>(InternalOperation::Kind::kRecordDelete), .key = key});
  return *this;
}
CommandBuilder& CommandBuilder::grant(LeaseId lease, int64_t ttl_ms) {
  append_operation(
      {.kind = static_cast<uint8_t>(InternalOperation::Kind::kLeaseGrant), .lease = lease, .milliseconds = ttl_ms});
  return *this;
}
CommandBuilder& CommandBuilder::revoke(LeaseId lease) {
  append_operation({.kind = static_cast<uint8_t>(InternalOperation::Kind::kLeaseRevoke), .lease = lease});
  return *this;
}
CommandBuilder& CommandBuilder::raise_revision(Revision revision) {
  std::string value;
  ByteWriter(value).varint(static_cast<uint64_t>(revision.value()));
  append_operation({.kind = static_cast<uint8_t>(InternalOperation::Kind::kRaiseRevision), .value = value});
  return *this;
}
CommandBuilder& CommandBuilder::next_revision() {
  append_operation({.kind = static_cast<uint8_t>(InternalOperation::Kind::kNextRevision)});
  return *this;
}

std::string CommandBuilder::build() const {
  std::string out;
  ByteWriter writer(out);
  writer.varint(guard_count_);
  writer.raw(guards_);
  writer.varint(operation_count_);
  writer.raw(operations_);
  return out;
}

}  // namespace conclave::coordination
