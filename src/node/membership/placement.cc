#include "node/membership/placement.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/ascii.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/tables/clearance.h"

namespace conclave::node {
namespace {

constexpr uint8_t kPlacementFormatVersion = 1;

}  // namespace

std::string canonical_zone(std::string_view zone) {
  return in_lower_case(zone);
}

std::string placement_record_key(NodeId member) {
  return fmt::format("member-place/{:016x}", member.value());
}

std::string encode(const Placement& placement) {
  std::string bytes(1, kPlacementFormatVersion);
  ByteWriter writer(bytes);
  writer.sized(placement.zone);
  writer.varint(placement.leader_priority);
  return bytes;
}

bool decode(ByteView bytes, Placement& out) {
  ByteReader reader(bytes);
  if (reader.fixed<uint8_t>() != kPlacementFormatVersion) return false;
  out.zone = canonical_zone(reader.sized());
  const uint64_t priority = reader.varint();
  out.leader_priority = static_cast<uint32_t>(priority);
  return reader.finished() && priority <= UINT32_MAX;
}

Placement placement_of(const keyspace::Keyspace& keyspace, NodeId member) {
  const keyspace::Record* const record = keyspace.system_record(placement_record_key(member));
  Placement placement;
  return record != nullptr && decode(record->value, placement) ? placement : Placement();
}

std::string replica_record_key(NodeId member) {
  return fmt::format("member-replica/{:016x}", member.value());
}

bool is_marked_as_replica(const keyspace::Keyspace& keyspace, NodeId member) {
  return keyspace.system_record(replica_record_key(member)) != nullptr;
}

bool is_marked_as_spare(const keyspace::Keyspace& keyspace, NodeId member) {
  const keyspace::Record* const record = keyspace.system_record(replica_record_key(member));
  return record != nullptr && record->value == kSpareRecordValue;
}

std::string member_record_key(NodeId member) {
  return fmt::format("{}{:016x}", kMemberRecordPrefix, member.value());
}

std::string url_override_record_key(NodeId member) {
  return fmt::format("member-moved/{:016x}", member.value());
}

std::array<std::string, 4> record_keys_of_member(NodeId member) {
  return {member_record_key(member), url_override_record_key(member), placement_record_key(member),
          replica_record_key(member)};
}

bool is_needed_when_full(const keyspace::CommandHeader& header, ByteView body) {
  keyspace::InternalCommand command;
  if (header.kind != keyspace::CommandKind::kInternal || keyspace::decode(body, command) != keyspace::ErrorId::kNone)
    return false;
  return std::ranges::any_of(command.operations, [](const keyspace::InternalOperation& operation) {
    return operation.kind == keyspace::InternalOperation::Kind::kRecordPut &&
           (operation.key.starts_with(kMemberRecordPrefix) ||
            operation.key.starts_with(keyspace::kTokenKeyRecordPrefix));
  });
}

void forget_members(keyspace::Tables& tables) {
  for (const std::string_view prefix : {kMemberRecordPrefix, std::string_view("member-")}) {
    for (auto at = tables.records().lower_bound(prefix); at != tables.records().end() && at->first.starts_with(prefix);)
      tables.erase_record(std::string((at++)->first));
  }
}

}  // namespace conclave::node
