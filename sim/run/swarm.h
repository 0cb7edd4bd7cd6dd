// Swarm testing: each seed enables a random subset of the fault kinds, at random rates. Enabling all faults at once
// would hide bugs that appear only when a few are enabled.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "sim/disk/disk.h"
#include "sim/world/faults.h"
#include "sim/world/network.h"

namespace conclave::sim {

// How often the nemesis (nemesis.h) starts a fault, and how long faults last.
struct NemesisOptions {
  Duration mean_tick_interval = std::chrono::milliseconds(500);  // the mean time between chances to start a fault
  PerFault<uint32_t> faults_per_thousand;                        // the probability of each kind of fault per tick
  Duration mean_fault_duration = std::chrono::seconds(2);
  Duration mean_downtime = std::chrono::milliseconds(500);  // how long a machine stays down
  int32_t excessive_drift_ppm = 50'000;
};

struct SwarmParameters {
  uint64_t seed = 0;
  size_t nodes = 3;
  FaultSet enabled;
  NetworkOptions network;
  DiskOptions disk;
  NemesisOptions nemesis;
  // The machines that may lose durable data. If `is_damage_bounded` is set, they are a minority, so a good copy of
  // everything survives and liveness is checked. Otherwise all machines may, and only safety is checked.
  std::vector<bool> damageable;
  bool is_damage_bounded = true;
  // An independent seed for the suite's own settings, such as batch sizes, queue limits and snapshot intervals.
  uint64_t knobs_seed = 0;
};

struct SwarmLimits {
  size_t nodes_min = 1;
  size_t nodes_max = 7;
  FaultSet allowed;                        // only these kinds of fault may be enabled
  uint32_t unbounded_damage_percent = 10;  // the percentage of runs in which every machine may lose data
  static SwarmLimits everything();
};

[[nodiscard]] SwarmParameters draw_swarm_parameters(uint64_t seed, const SwarmLimits& limits);
// Returns parameters with no faults and short delays.
[[nodiscard]] SwarmParameters fault_free_parameters(uint64_t seed, size_t nodes);
// Returns all machines in random order, except that those that may lose data come last.
[[nodiscard]] std::vector<size_t> shuffle_damageable_last(const SwarmParameters& parameters, Random& random);
// Formats the parameters as one line for a failure report.
[[nodiscard]] std::string describe(const SwarmParameters& parameters);

}  // namespace conclave::sim
