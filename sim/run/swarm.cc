#include "sim/run/swarm.h"

#include <numeric>

#include "base/random.h"

namespace conclave::sim {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;
using std::chrono::seconds;

// Returns the highest rate that a run may use for a fault, per million frames or disk calls.
uint32_t per_million_rate_max(FaultKind kind) {
  switch (kind) {
    case FaultKind::kMessageLost:
      return 200'000;
    case FaultKind::kMessageDelayed:
      // Each delayed frame blocks its lane for seconds, so a rate of 0.1% would almost stop a busy link.
      return 500;
    case FaultKind::kMessageReplayed:
      return 100'000;
    case FaultKind::kMessageReordered:
      return 200'000;
    case FaultKind::kMessageCorrupted:
      return 20'000;
    case FaultKind::kLinkBreakHidden:
      return 300'000;
    case FaultKind::kTornWrite:
      return 1'000'000;
    case FaultKind::kCorruptSector:
      return 5'000;
    case FaultKind::kStaleSector:
      return 1'000;
    case FaultKind::kMisdirectedWrite:
      return 1'000;
    case FaultKind::kMisdirectedRead:
      return 20'000;
    case FaultKind::kUnreadableSector:
      return 5'000;
    case FaultKind::kWriteError:
      return 2'000;
    case FaultKind::kSyncError:
      return 2'000;
    case FaultKind::kLyingSync:
      return 20'000;
    default:
      return 0;
  }
}

// Returns the highest rate that a run may use for a fault, per thousand nemesis ticks.
uint32_t nemesis_rate_max(FaultKind kind) {
  switch (kind) {
    case FaultKind::kLinkClogged:
    case FaultKind::kLinkCut:
    case FaultKind::kLinkFlapping:
    case FaultKind::kLinkHalfOpen:
      return 100;
    case FaultKind::kSwizzle:
    case FaultKind::kPartition:
    case FaultKind::kPartitionPartial:
    case FaultKind::kPartitionBridge:
    case FaultKind::kPartitionRing:
    case FaultKind::kIsolation:
      return 60;
    case FaultKind::kKill:
    case FaultKind::kPowerLoss:
    case FaultKind::kCrashInDiskCall:
    case FaultKind::kFreeze:
      return 80;
    case FaultKind::kPowerLossAll:
      return 20;
    case FaultKind::kDrift:
    case FaultKind::kDriftBeyondBound:
    case FaultKind::kWallJump:
      return 60;
    case FaultKind::kNoSpace:
    case FaultKind::kSlowDisk:
    case FaultKind::kHungDisk:
      return 50;
    case FaultKind::kCorruptSector:
    case FaultKind::kStaleSector:
    case FaultKind::kUnreadableSector:
      return 50;
    case FaultKind::kMissingFile:
    case FaultKind::kLostDisk:
    case FaultKind::kRolledBackDisk:
      return 30;
    default:
      return 0;
  }
}

}  // namespace

SwarmLimits SwarmLimits::everything() {
  SwarmLimits limits;
  for (size_t i = 0; i < kFaultKindCount; ++i) limits.allowed[static_cast<FaultKind>(i)] = true;
  return limits;
}

SwarmParameters fault_free_parameters(uint64_t seed, size_t nodes) {
  SwarmParameters parameters;
  parameters.seed = seed;
  parameters.nodes = nodes;
  parameters.damageable.assign(nodes, false);
  parameters.knobs_seed = Random(seed).next();
  return parameters;
}

SwarmParameters draw_swarm_parameters(uint64_t seed, const SwarmLimits& limits) {
  Random random(seed ^ 0x5377'6172'6d00'0000ULL);
  // Favour clusters of three and five nodes, which are the most common in practice.
  static constexpr uint32_t kSizeWeights[] = {0, 1, 1, 5, 2, 5, 1, 2};
  uint32_t weights[8] = {};
  for (size_t n = limits.nodes_min; n <= limits.nodes_max && n < 8; ++n) weights[n] = kSizeWeights[n];
  SwarmParameters parameters = fault_free_parameters(seed, random.weighted(weights));
  parameters.knobs_seed = random.next();
  parameters.is_damage_bounded = !random.chance(limits.unbounded_damage_percent, 100);

  // Runs enable few, half or most of the fault kinds, with equal probability.
  static constexpr uint64_t kOnPercent[] = {15, 50, 80};
  const uint64_t on_percent = kOnPercent[random.below(3)];
  for (size_t i = 0; i < kFaultKindCount; ++i) {
    const auto kind = static_cast<FaultKind>(i);
    const bool on = random.chance(on_percent, 100) && limits.allowed[kind];
    const uint32_t percent = static_cast<uint32_t>(1 + random.below(100));
    parameters.enabled[kind] = on;
    if (!on) continue;
    // Squaring skews the distribution towards low rates.
    const uint32_t scale = percent * percent;
    parameters.network.faults_per_million[kind] = parameters.disk.faults_per_million[kind] =
        per_million_rate_max(kind) == 0
            ? 0
            : 1 + per_million_rate_max(kind) / 10'000 * scale + per_million_rate_max(kind) % 10'000 * scale / 10'000;
    parameters.nemesis.faults_per_thousand[kind] =
        nemesis_rate_max(kind) == 0 ? 0 : 1 + nemesis_rate_max(kind) * percent / 100;
  }

  static constexpr Duration kDelays[] = {microseconds(100), milliseconds(1), milliseconds(5), milliseconds(30)};
  parameters.network.delay_min = kDelays[random.below(3)] / 4;
  parameters.network.delay_mean = kDelays[random.below(4)];
  parameters.network.long_delay_max = random.between(milliseconds(100), seconds(10));
  parameters.network.replay_delay_max = random.between(milliseconds(100), seconds(20));
  parameters.network.replay_across_restarts = random.coin();
  static constexpr size_t kQueues[] = {16, 64, 256, 1024};
  parameters.network.queue_frames_max =
      parameters.enabled[FaultKind::kQueueFull] ? kQueues[random.below(2)] : kQueues[2 + random.below(2)];
  parameters.network.connect_delay_max = random.between(milliseconds(1), milliseconds(500));
  parameters.network.break_delay_max = random.between(milliseconds(1), seconds(5));

  parameters.disk.mean_sync_latency = random.between(microseconds(50), milliseconds(10));
  parameters.disk.mean_write_latency = random.between(microseconds(5), microseconds(50));

  parameters.nemesis.mean_tick_interval = random.between(milliseconds(200), seconds(2));
  parameters.nemesis.mean_fault_duration = random.between(milliseconds(200), seconds(5));
  parameters.nemesis.mean_downtime = random.between(milliseconds(50), seconds(2));

  std::vector<size_t> order(parameters.nodes);
  std::iota(order.begin(), order.end(), size_t{0});
  random.shuffle(std::span<size_t>(order));
  const size_t damageable = parameters.is_damage_bounded ? (parameters.nodes - 1) / 2 : parameters.nodes;
  for (size_t i = 0; i < damageable; ++i) parameters.damageable[order[i]] = true;
  return parameters;
}

std::vector<size_t> shuffle_damageable_last(const SwarmParameters& parameters, Random& random) {
  std::vector<size_t> order(parameters.nodes);
  std::iota(order.begin(), order.end(), size_t{0});
  random.shuffle(std::span<size_t>(order));
  // Partition manually, because std::stable_partition allocates a buffer of unspecified size.
  std::vector<size_t> damageable;
  std::erase_if(order, [&](size_t node) {
    if (!parameters.damageable[node]) return false;
    damageable.push_back(node);
    return true;
  });
  order.insert(order.end(), damageable.begin(), damageable.end());
  return order;
}

std::string describe(const SwarmParameters& parameters) {
  std::string text = fmt::format(
      "nodes={} regime={} delay={}us+{}us sync={}us tick={}ms episode={}ms restart={}ms queue={} damageable=",
      parameters.nodes, parameters.is_damage_bounded ? "bounded" : "unbounded",
      parameters.network.delay_min.count() / 1000, parameters.network.delay_mean.count() / 1000,
      parameters.disk.mean_sync_latency.count() / 1000, to_milliseconds(parameters.nemesis.mean_tick_interval),
      to_milliseconds(parameters.nemesis.mean_fault_duration), to_milliseconds(parameters.nemesis.mean_downtime),
      parameters.network.queue_frames_max);
  for (bool damageable : parameters.damageable) text += damageable ? '1' : '0';
  for (size_t i = 0; i < kFaultKindCount; ++i) {
    const auto kind = static_cast<FaultKind>(i);
    if (!parameters.enabled[kind]) continue;
    text += fmt::format(" {}", to_string(kind));
    if (parameters.network.faults_per_million[kind] > 0)
      text += fmt::format("={}ppm", parameters.network.faults_per_million[kind]);
    if (parameters.nemesis.faults_per_thousand[kind] > 0)
      text += fmt::format("~{}/1000", parameters.nemesis.faults_per_thousand[kind]);
  }
  return text;
}

}  // namespace conclave::sim
