#include "timeline/cluster_events.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "access/records.h"
#include "coordination/common/timer_record.h"
#include "coordination/work/queue_records.h"
#include "keyspace/tables/clearance.h"
#include "keyspace/tables/moved_claim_record.h"
#include "text/durations.h"
#include "text/sizes.h"

namespace conclave::timeline {
namespace {

// These change with the clients' work, like those of keyspace::kOwnedRecordKinds, or with each start or stop of a
// server, or with the feature level.
constexpr auto kRoutineRecords = std::to_array<std::string_view>(
    {coordination::kQueueSequencerRecordKey, coordination::kTimerRecordPrefix, coordination::kClockRecordKey,
     coordination::kConsumerRecordPrefix, "away/", "offer/", "enqueued/", keyspace::kOwnerRecordPrefix,
     keyspace::kSessionUserRecordPrefix, keyspace::kTokenKeyRecordPrefix, keyspace::kAccessRulesVersionKey,
     "lease-remaining/", "member/", "member-upkeep", keyspace::kMovedClaimsSinceRecordKey});

constexpr auto kLimitNames = std::to_array<std::string_view>(
    {"quota", "write rate", "sessions", "leases", "watches", "waiters", "pools", "queues", "read rate", "schedules"});
static_assert(kLimitNames.size() == keyspace::kLimitCount);

bool is_routine(ByteView key) {
  return std::ranges::any_of(kRoutineRecords, [key](std::string_view start) { return key.starts_with(start); }) ||
         std::ranges::any_of(keyspace::kOwnedRecordKinds,
                             [key](const keyspace::OwnedKind& kind) { return key.starts_with(kind.start); });
}

bool has_access_control(const keyspace::Keyspace& keyspace) {
  const keyspace::Record* const record = keyspace.system_record(access::kStateRecordKey);
  access::State state;
  return record != nullptr && decode(record->value, state) && state.enabled;
}

std::string describe_setting(ByteView value) {
  const bool is_text = std::ranges::all_of(value, [](char each) { return each >= ' ' && each <= '~'; });
  return std::string(is_text ? value : "");
}

// Returns nullopt unless the whole text is a number.
std::optional<uint64_t> number_in(ByteView text, int base = 10) {
  uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, base);
  return error == std::errc() && end == text.data() + text.size() ? std::optional(number) : std::nullopt;
}

std::string describe_size_setting(ByteView value) {
  const std::optional<uint64_t> bytes = number_in(value);
  if (!bytes) return describe_setting(value);
  return *bytes == 0 ? "none" : format_size_flag(*bytes);
}

std::string describe_duration_setting(ByteView value) {
  const std::optional<uint64_t> ms = number_in(value);
  constexpr uint64_t kMsMax = kTypedDurationMax / std::chrono::milliseconds(1);
  if (!ms || *ms > kMsMax) return describe_setting(value);
  return *ms == 0 ? "none" : format_duration_flag(std::chrono::milliseconds(*ms));
}

std::string describe_limit(keyspace::Limit limit, uint64_t amount) {
  if (limit == keyspace::Limit::kStoredBytes) return format_size_flag(amount);
  if (limit == keyspace::Limit::kWriteRate || limit == keyspace::Limit::kReadRate)
    return format_size_flag(amount) + "/s";
  return std::to_string(amount);
}

std::string describe_namespace(ByteView value) {
  keyspace::NamespaceRecord record;
  if (!decode(value, record)) return {};
  std::string text = fmt::format("prefix {}{}", record.prefix, record.is_closed ? ", closed" : "");
  if (record.move != keyspace::MoveRecord()) text += ", moving or moved";
  for (size_t at = 0; at < keyspace::kLimitCount; ++at) {
    if (record.limits.at(at) == 0) continue;
    text += fmt::format(", {} {}", kLimitNames.at(at),
                        describe_limit(static_cast<keyspace::Limit>(at), record.limits.at(at)));
  }
  return text;
}

std::string describe_user(ByteView value) {
  access::User user;
  if (!decode(value, user)) return {};
  std::vector<std::string_view> roles;
  roles.reserve(user.roles.size());
  for (const auto& [name, id] : user.roles) roles.emplace_back(name);
  return roles.empty() ? "no roles" : fmt::format("roles {}", fmt::join(roles, ", "));
}

std::string describe_role(ByteView value) {
  access::Role role;
  if (!decode(value, role)) return {};
  return fmt::format("{} permission{}", role.permissions.size(), role.permissions.size() == 1 ? "" : "s");
}

// The values are those of node/membership/placement.h.
std::string describe_mark(ByteView value) {
  return value == "\2" ? "marked as a spare" : "marked as a replica";
}

struct KnownRecord {
  std::string_view prefix;
  Kind kind;
  std::string (*describe)(ByteView value);
  std::string_view name{};  // if that is not the rest of the key
};
// The first that matches counts.
constexpr auto kKnownRecords = std::to_array<KnownRecord>({
    {"member-replica/", Kind::kServer, describe_mark},
    {"member-place/", Kind::kServer, [](ByteView) { return std::string("new zone or leader priority"); }},
    {"member-moved/", Kind::kServer, [](ByteView) { return std::string("new peer address"); }},
    {"setting/quota-bytes", Kind::kSetting, describe_size_setting, "quota"},
    {"setting/election-timeout", Kind::kSetting, describe_duration_setting, "election-timeout"},
    {"setting/replace-after", Kind::kSetting, describe_duration_setting, "replace-after"},
    {"setting/", Kind::kSetting, describe_setting},
    {keyspace::kNamespaceRecordPrefix, Kind::kNamespace, describe_namespace},
    {access::kUserRecordPrefix, Kind::kUser, describe_user},
    {access::kRoleRecordPrefix, Kind::kRole, describe_role},
    {"alarm/", Kind::kAlarm, [](ByteView) { return std::string(); }},
});
constexpr size_t kDetailBytesMax = 512;

}  // namespace

std::vector<ClusterEvent> membership_events(const Membership& before, const Membership& after) {
  // A joint configuration counts as its old half, so that a change appears once, when it is complete.
  const auto standing_of = [](const Membership& membership, NodeId id) {
    const Member* const member = membership.find(id);
    if (member == nullptr) return std::pair(MemberRole::kNone, Incarnation());
    return membership.is_joint() ? std::pair(member->old_role, member->old_incarnation)
                                 : std::pair(member->role, member->incarnation);
  };
  const auto has_change = [&](MemberRole from, MemberRole to) {
    return std::ranges::any_of(after.members(), [&](const Member& member) {
      return standing_of(before, member.id).first == from && standing_of(after, member.id).first == to;
    });
  };
  // Only a spare swaps its role with a voter in one change.
  const bool is_swap =
      has_change(MemberRole::kVoter, MemberRole::kLearner) && has_change(MemberRole::kLearner, MemberRole::kVoter);
  std::vector<ClusterEvent> events;
  const auto compare = [&](NodeId id) {
    const auto [old_role, old_incarnation] = standing_of(before, id);
    const auto [role, incarnation] = standing_of(after, id);
    if (role == old_role && incarnation == old_incarnation) return;
    ClusterEvent& event = events.emplace_back(ClusterEvent{.kind = Kind::kServer, .server = id});
    if (role == MemberRole::kNone) {
      event.cause = Cause::kDeleted;
    } else if (old_role == MemberRole::kNone) {
      event.detail = fmt::format("added as {}", to_string(role));
    } else if (role != old_role) {
      event.detail = fmt::format("from {} to {}", to_string(old_role), to_string(role));
      if (is_swap) event.detail += role == MemberRole::kVoter ? ", to replace a voter" : ", replaced by a spare";
    } else {
      event.detail = "readmitted after it lost data";
    }
  };
  for (const Member& member : after.members()) compare(member.id);
  for (const Member& member : before.members()) {
    if (!after.contains(member.id)) compare(member.id);
  }
  return events;
}

void RecordEvents::load(const keyspace::Keyspace& keyspace) {
  has_access_control_ = has_access_control(keyspace);
}

std::optional<ClusterEvent> RecordEvents::on_change(const keyspace::Keyspace& keyspace,
                                                    const keyspace::RecordChange& change) {
  if (is_routine(change.key)) return std::nullopt;
  if (change.key == access::kStateRecordKey) {
    const bool is_enabled = has_access_control(keyspace);
    if (std::exchange(has_access_control_, is_enabled) == is_enabled) return std::nullopt;
    return ClusterEvent{.kind = Kind::kSetting, .name = "access-control", .detail = is_enabled ? "on" : "off"};
  }
  const keyspace::Record* const record = keyspace.system_record(change.key);
  ClusterEvent event{.cause = record == nullptr ? Cause::kDeleted : Cause::kChanged, .name = change.key};
  if (change.key == "feature-level" && record != nullptr) {
    event.kind = Kind::kSetting;
    event.detail = std::to_string(ByteReader(record->value).varint());
  }
  const auto* const known =
      std::ranges::find_if(kKnownRecords, [&](const KnownRecord& each) { return change.key.starts_with(each.prefix); });
  if (known == kKnownRecords.end()) return event;
  event.kind = known->kind;
  event.name = known->name.empty() ? change.key.substr(known->prefix.size()) : std::string(known->name);
  if (record != nullptr) event.detail = known->describe(record->value).substr(0, kDetailBytesMax);
  if (event.kind == Kind::kServer) {
    // These go when a server is promoted or removed, which has its own event, or when it has confirmed its address.
    if (record == nullptr) return std::nullopt;
    event.server = NodeId(number_in(std::exchange(event.name, {}), 16).value_or(0));
  }
  return event;
}

}  // namespace conclave::timeline
