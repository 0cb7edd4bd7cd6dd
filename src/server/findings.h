// Diagnoses the cluster for operators: whether it works, how many more servers may fail, what is wrong and how to fix
// it. docs/on-call.md describes each finding.
#pragma once

#include <cstdint>
#include <optional>
#include <span>

#include "api/alarms.h"
#include "conclave/v1/cluster.pb.h"

namespace conclave::server {

// A certificate that expires within this time produces a finding.
inline constexpr int64_t kCertificateWarningSeconds = int64_t{30} * 24 * 3600;
// A log write that takes longer than this produces a finding.
inline constexpr uint32_t kSlowDiskMicroseconds = 500'000;
// A follower that lags by more entries than this produces a finding. A busy cluster writes this many in seconds.
inline constexpr uint64_t kFarBehindEntries = 10'000;

// The event that a server without a state waits for.
enum class StartupWait : uint8_t {
  kNothing,
  kInit,         // `conclave init`, which creates the cluster
  kAddition,     // first contact from the leader, after the server was added
  kReadmission,  // re-admission by the leader, after the server lost its data
};

struct DiagnosisInputs {
  StartupWait waits_for = StartupWait::kNothing;
  bool has_leader = false;
  int64_t wall_seconds = 0;
  std::span<const api::Alarm> alarms;
  // Set if an operator has pinned the feature level (node/settings.h).
  std::optional<uint64_t> pinned_feature_level;
};

// Computes the quorum summary and the findings of `view` from view.servers.
void diagnose(const DiagnosisInputs& inputs, v1::StatusResponse& view);

}  // namespace conclave::server
