// Nemesis injects the enabled faults into a World at random times and repairs them later. For the liveness phase it
// permanently heals a subset of the machines (the "core") and leaves the others as they are.
//
// All its choices come from Decisions, so suppressing a decision removes one fault without moving the others. Per-call
// and per-frame faults are injected by SimDisk and SimNetwork instead.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "sim/world/world.h"

namespace conclave::sim {

class Nemesis {
 public:
  explicit Nemesis(World& world);

  // Starts injecting faults, including crashes and restarts of machines, until stop().
  void start();
  // Stops all new faults in the world. Ongoing faults continue until heal() repairs them.
  void stop();
  // Stops, picks a random majority or more of the machines (preferring those that cannot have lost data), repairs them
  // and the links between them, and starts those that are down. Returns which machines were healed.
  std::vector<bool> heal_majority();
  // Like heal_majority(), for all machines.
  void heal_all();
  void heal(const std::vector<bool>& core);

 private:
  void tick();
  bool should_inject(FaultKind kind);
  // These return false if the fault found no target.
  bool inject(FaultKind kind, Random detail);
  bool inject_network_fault(FaultKind kind, Random& detail, Duration lasting);
  bool inject_process_fault(FaultKind kind, Random& detail, Duration lasting);
  bool inject_disk_fault(FaultKind kind, Random& detail, Duration lasting);
  bool crash(size_t node, CrashMode mode, Duration down);
  void save_disk_image();
  // Picks a machine that is allowed to lose durable data. Returns false if there is none.
  bool pick_damageable_node(Random& random, size_t& node) const;

  World& world_;
  bool is_injecting_ = false;
  uint64_t partition_epoch_ = 0;  // counts partitions, so that the timer of an old one cannot heal a newer one
  std::array<Decisions::Stream, kFaultKindCount> streams_{};
  Decisions::Stream tick_delay_stream_{};
  std::vector<std::vector<DiskImage>> saved_disk_images_;  // earlier images of each disk, for rollback faults
};

}  // namespace conclave::sim
