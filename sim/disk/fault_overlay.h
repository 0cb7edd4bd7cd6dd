// FaultOverlay records the damaged sectors of one file on top of its undamaged bytes. Because the original bytes are
// kept, a fault can be switched off, a checker can read the true content, and the simulator knows whether a good copy
// remains.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/limits.h"
#include "sim/world/faults.h"

namespace conclave::sim {

using Sector = std::array<char, kSectorBytes>;

struct SectorFault {
  uint64_t sector = 0;
  FaultKind kind = FaultKind::kCorruptSector;
  Sector content{};  // the bytes that a read returns; unused for kUnreadableSector
};

// A byte range of one file that reads incorrectly.
struct DamagedRange {
  std::string path;
  uint64_t offset = 0;
  uint64_t bytes = 0;
  FaultKind kind = FaultKind::kCorruptSector;
  bool acknowledged = false;  // these bytes were once reported durable
  friend bool operator==(const DamagedRange&, const DamagedRange&) = default;
};

class FaultOverlay {
 public:
  // Adds a fault, replacing any earlier fault of the same sector.
  void put(const SectorFault& fault);
  void clear(uint64_t sector);
  // Removes the faults from `sector` on, after the file was truncated.
  void clear_from(uint64_t sector);
  [[nodiscard]] bool empty() const { return faults_.empty(); }
  [[nodiscard]] const SectorFault* find(uint64_t sector) const;
  // Sorted by sector.
  [[nodiscard]] const std::vector<SectorFault>& all() const { return faults_; }
  // Returns the faults of the sectors in [first, last).
  [[nodiscard]] std::span<const SectorFault> between(uint64_t first, uint64_t last) const;

 private:
  std::vector<SectorFault> faults_;
};

}  // namespace conclave::sim
