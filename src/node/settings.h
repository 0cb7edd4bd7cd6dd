// Cluster settings. They are stored as system records, so every replica changes its behavior at the same log index. A
// missing or unrecognized value means the default.
#pragma once

#include <string_view>

#include "keyspace/keyspace.h"

namespace conclave::node {

// Allows reads on the leader's clock lease (docs/internals/safety.md, rule 1). Off by default.
inline constexpr std::string_view kClockLeaseReadsSettingKey = "setting/clock-lease-reads";
inline constexpr std::string_view kSettingOn = "on";
inline constexpr std::string_view kSettingOff = "off";

// Keeps the feature level (features.h) from rising, so that a downgrade stays possible. Off by default.
inline constexpr std::string_view kFeatureLevelHeldSettingKey = "setting/feature-level-held";

[[nodiscard]] inline bool is_setting_on(const keyspace::Keyspace& keyspace, std::string_view setting) {
  const keyspace::Record* record = keyspace.system_record(setting);
  return record != nullptr && record->value == kSettingOn;
}
[[nodiscard]] inline bool clock_lease_reads(const keyspace::Keyspace& keyspace) {
  return is_setting_on(keyspace, kClockLeaseReadsSettingKey);
}
[[nodiscard]] inline bool is_feature_level_held(const keyspace::Keyspace& keyspace) {
  return is_setting_on(keyspace, kFeatureLevelHeldSettingKey);
}

}  // namespace conclave::node
