// What Raft shares with PersistentState and PeerSet: options, randomness, and the time and output of the current step.
#pragma once

#include "base/random.h"
#include "raft/options.h"
#include "raft/step.h"

namespace conclave::raft {

struct StepContext {
  Options options;  // only the cluster's setting of the election timeout changes them
  Random random;
  Instant now{};
  Output* output = nullptr;  // null between steps
};

}  // namespace conclave::raft
