#include "node/membership/removals.h"

#include <string>

#include <fmt/format.h>

#include "base/assert.h"
#include "coordination/common/command_builder.h"
#include "keyspace/tables/feature_record.h"
#include "node/common/features.h"

namespace conclave::node {
namespace {

constexpr std::string_view kRemovalRecordValue = "\1";

std::string removal_record_key(NodeId member) {
  return fmt::format("member-removed/{:016x}", member.value());
}

}  // namespace

std::vector<NodeId> leaving_members(const Membership& before, const Membership& after) {
  std::vector<NodeId> leaving;
  for (const Member& member : before.members()) {
    if (!after.contains(member.id)) leaving.push_back(member.id);
  }
  return leaving;
}

void apply_configuration(keyspace::Keyspace& keyspace, const Entry& entry, const Membership& before,
                         const Membership& after) {
  const std::vector<NodeId> leaving = leaving_members(before, after);
  if (leaving.empty() || feature_level(keyspace).value_or(0) < kRemovalsFeatureLevel) return keyspace.skip(entry.index);
  coordination::CommandBuilder command;
  for (const NodeId id : leaving) command.put_record(removal_record_key(id), kRemovalRecordValue, LeaseId());
  const SharedBytes bytes = keyspace::encode_command({.kind = keyspace::CommandKind::kInternal}, command.build());
  const bool is_done = keyspace.apply(entry.index, entry.term, bytes, UINT32_MAX);
  ASSERT(is_done);
}

bool is_recorded_as_removed(const keyspace::Keyspace& keyspace, NodeId id) {
  return keyspace.system_record(removal_record_key(id)) != nullptr;
}

std::optional<LogIndex> removals_recorded_since(const keyspace::Keyspace& keyspace) {
  if (feature_level(keyspace).value_or(0) < kRemovalsFeatureLevel) return std::nullopt;
  return keyspace.system_record(keyspace::kFeatureLevelRecordKey)->last_write_index;
}

}  // namespace conclave::node
