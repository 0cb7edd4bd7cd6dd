// The kinds of fault that the simulator injects, and counters for them. The ids in the comments refer to
// docs/internals/faults.md. The faults are implemented in disk.h, network.h and nemesis.h.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

namespace conclave::sim {

enum class FaultKind : uint8_t {
  // Network.
  kMessageLost,       // the message is dropped (N1)
  kMessageDelayed,    // the message takes far longer than the link's usual delay (N1)
  kMessageReplayed,   // the message is delivered twice, possibly much later (N1)
  kMessageReordered,  // later messages overtake this one (N1)
  kMessageCorrupted,  // bytes change in flight, and the checksum rejects the message (N8)
  kQueueFull,         // a full queue drops a frame (N6)
  kLinkClogged,       // one direction stalls for a while without losing anything (N1)
  kSwizzle,           // many links stall one by one and recover in random order (N5)
  kLinkCut,           // one direction of a link is cut (N3)
  kLinkFlapping,      // a link goes down and up repeatedly (N6)
  kLinkHalfOpen,      // one direction silently drops everything (N6)
  kLinkBreakHidden,   // a link breaks and one end is not notified
  kPartition,         // the nodes are split into two sides (N2)
  kPartitionPartial,  // two groups are cut off from each other, but other nodes reach both (N4)
  kPartitionBridge,   // two groups are connected only through one node (N4)
  kPartitionRing,     // each node reaches only its neighbours (N4)
  kIsolation,         // one node is cut off in one or both directions (N2, N3)
  // Process.
  kKill,             // the process dies, but the page cache survives (P1)
  kPowerLoss,        // one machine loses power (P5)
  kPowerLossAll,     // all machines lose power at once (P5)
  kCrashInDiskCall,  // power fails in the middle of a sequence of disk calls (P2)
  kFreeze,           // the process is suspended for a while (P3, C3)
  // Clock.
  kDrift,             // the clock drifts within the supported bound (C2)
  kDriftBeyondBound,  // the clock drifts by more than the supported bound (C2)
  kWallJump,          // the wall clock jumps (C1)
  // Disk.
  kUnsyncedLost,      // a crash drops unsynced sectors
  kNameLost,          // a crash drops an unsynced directory entry
  kTornWrite,         // a sector is only partly written (D1)
  kCorruptSector,     // bits flip in a stored sector (D2, D3, D4)
  kStaleSector,       // a write is lost, and the old content remains (D6)
  kMisdirectedWrite,  // a write lands in the wrong sector (D5)
  kMisdirectedRead,   // a read returns the wrong sector (D5)
  kUnreadableSector,  // reading a sector fails with an I/O error (D7)
  kWriteError,        // a write fails with an I/O error (D7)
  kSyncError,         // a sync fails and drops the dirty pages; the next sync succeeds (D8)
  kNoSpace,           // the disk is full (D9)
  kSlowDisk,          // disk calls take much longer than usual (D10, D11)
  kHungDisk,          // disk calls do not complete for a while (D11)
  kLyingSync,         // a sync reports success, but a power loss can still drop the data (D6)
  kMissingFile,       // a file disappears (D14)
  kLostDisk,          // the machine restarts with an empty disk (D12)
  kRolledBackDisk,    // the disk reverts to an earlier state (D13)
  kCount,
};

inline constexpr size_t kFaultKindCount = static_cast<size_t>(FaultKind::kCount);

// Returns the stable name used in reports and replay files.
[[nodiscard]] std::string_view to_string(FaultKind kind);
[[nodiscard]] std::optional<FaultKind> parse_fault_kind(std::string_view name);

// Returns whether this kind of fault can lose or change acknowledged data. In a run with bounded damage, such
// faults hit only a minority of the machines.
[[nodiscard]] bool destroys_durable_data(FaultKind kind);

// An array indexed by FaultKind.
template <class T>
class PerFault {
 public:
  T& operator[](FaultKind kind) { return values_[static_cast<size_t>(kind)]; }
  const T& operator[](FaultKind kind) const { return values_[static_cast<size_t>(kind)]; }
  friend bool operator==(const PerFault&, const PerFault&) = default;

 private:
  std::array<T, kFaultKindCount> values_{};
};

using FaultCounters = PerFault<uint64_t>;
using FaultSet = PerFault<bool>;

}  // namespace conclave::sim
