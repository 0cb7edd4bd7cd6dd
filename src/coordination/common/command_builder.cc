#include "coordination/common/command_builder.h"

#include "base/raw_writer.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/common/requests.h"
#include "keyspace/common/wire.h"

namespace conclave::coordination {
namespace {

using keyspace::Compare;
using keyspace::CompareResult;
using keyspace::CompareTarget;
using keyspace::Guard;
using keyspace::InternalOperation;

// Field numbers of etcdserverpb.Compare.
constexpr uint32_t kResult = 1;
constexpr uint32_t kTarget = 2;
constexpr uint32_t kKey = 3;
constexpr uint32_t kFirstTargetField = 4;  // The others follow in the order of CompareTarget.
constexpr uint32_t kRangeEnd = 64;

// The most that a guard or an operation takes besides its keys and values.
constexpr size_t kFixedBytesMax = 64;
// Enough for the guards, or the operations, of most commands.
constexpr size_t kInitialCapacity = 255;

void write_tag(RawWriter& writer, uint32_t field, keyspace::WireType type) {
  writer.varint(field << 3 | static_cast<uint32_t>(type));
}

// Zero is left out, as in proto3.
void write_number(RawWriter& writer, uint32_t field, int64_t number) {
  if (number == 0) return;
  write_tag(writer, field, keyspace::WireType::kVarint);
  writer.varint(static_cast<uint64_t>(number));
}

void write_bytes(RawWriter& writer, uint32_t field, ByteView bytes) {
  write_tag(writer, field, keyspace::WireType::kBytes);
  writer.sized(bytes);
}

void write_compare(RawWriter& writer, const Compare& compare) {
  write_number(writer, kResult, static_cast<int64_t>(compare.result));
  write_number(writer, kTarget, static_cast<int64_t>(compare.target));
  if (!compare.key.empty()) write_bytes(writer, kKey, compare.key);
  const uint32_t field = kFirstTargetField + static_cast<uint32_t>(compare.target);
  if (compare.target == CompareTarget::kValue) {
    write_bytes(writer, field, compare.value);
  } else {
    write_number(writer, field, compare.number);
  }
  if (!compare.range_end.empty()) write_bytes(writer, kRangeEnd, compare.range_end);
}

void append(std::string& out, size_t variable_bytes, const auto& write) {
  if (out.empty()) out.reserve(kInitialCapacity);
  append_raw(out, kFixedBytesMax + variable_bytes, write);
}

}  // namespace

void CommandBuilder::append_guard(uint8_t kind, ByteView key, uint64_t number) {
  append(guards_, key.size(), [&](RawWriter& writer) {
    writer.fixed(kind);
    writer.sized(key);
    writer.varint(number);
  });
  ++guard_count_;
}

CommandBuilder& CommandBuilder::append_compare(const Compare& compare) {
  append(guards_, compare.key.size() + compare.value.size() + compare.range_end.size(), [&](RawWriter& writer) {
    writer.fixed(static_cast<uint8_t>(Guard::Kind::kCompare));
    writer.sized_by([&] { write_compare(writer, compare); });
    writer.varint(0);
  });
  ++guard_count_;
  return *this;
}

CommandBuilder& CommandBuilder::if_create_revision(ByteView key, Revision create) {
  return append_compare({.target = CompareTarget::kCreate, .key = key, .number = create.value()});
}

CommandBuilder& CommandBuilder::if_attached_to_lease(ByteView key, LeaseId lease) {
  return append_compare({.target = CompareTarget::kLease, .key = key, .number = lease.value()});
}

CommandBuilder& CommandBuilder::if_mod_revision(ByteView key, Revision mod) {
  return append_compare({.target = CompareTarget::kMod, .key = key, .number = mod.value()});
}

CommandBuilder& CommandBuilder::if_mod_revision_below(ByteView key, Revision mod) {
  return append_compare(
      {.result = CompareResult::kLess, .target = CompareTarget::kMod, .key = key, .number = mod.value()});
}

CommandBuilder& CommandBuilder::if_value(ByteView key, ByteView value) {
  return append_compare({.target = CompareTarget::kValue, .key = key, .value = value});
}

CommandBuilder& CommandBuilder::if_none_created_after(ByteView prefix, ByteView prefix_end, Revision revision) {
  return append_compare({.result = CompareResult::kLess,
                         .target = CompareTarget::kCreate,
                         .key = prefix,
                         .range_end = prefix_end,
                         .number = revision.next().value()});
}

CommandBuilder& CommandBuilder::if_no_claim_created_after(ByteView prefix, Revision revision) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kNoNewerClaim), prefix, static_cast<uint64_t>(revision.value()));
  return *this;
}
CommandBuilder& CommandBuilder::if_no_group(ByteView prefix) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kNoGroup), prefix, 0);
  return *this;
}
CommandBuilder& CommandBuilder::if_no_plain_child(ByteView prefix) {
  append_guard(static_cast<uint8_t>(Guard::Kind::kNoPlainChild), prefix, 0);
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
  append(operations_, operation.key.size() + operation.value.size(), [&](RawWriter& writer) {
    writer.fixed(operation.kind);
    writer.fixed(static_cast<uint8_t>(operation.ignore_value ? 1 : 0));
    writer.sized(operation.key);
    writer.sized({});
    writer.sized(operation.value);
    writer.varint(static_cast<uint64_t>(operation.lease.value()));
    writer.varint(static_cast<uint64_t>(operation.milliseconds));
  });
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
CommandBuilder& CommandBuilder::erase_with_note(ByteView key, uint8_t note) {
  const auto byte = static_cast<char>(note);
  append_operation({.kind = static_cast<uint8_t>(InternalOperation::Kind::kDelete), .key = key, .value = {&byte, 1}});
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
  append_raw(out, 2 * kVarintBytesMax + guards_.size() + operations_.size(), [this](RawWriter& writer) {
    writer.varint(guard_count_);
    writer.raw(guards_);
    writer.varint(operation_count_);
    writer.raw(operations_);
  });
  return out;
}

}  // namespace conclave::coordination
