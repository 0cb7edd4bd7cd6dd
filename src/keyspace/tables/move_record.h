// The part of a namespace's record that says how far its move to or from another cluster has come
// (docs/internals/moves.md).
#pragma once

#include <cstdint>

#include "base/types.h"

namespace conclave::keyspace {

// The numbers are stored, and are those of conclave.v1.MoveStatus.State, which explains each.
enum class MoveState : uint8_t {
  kNone,
  kClosing,
  kDraining,
  kExpiring,
  kDrained,
  kCommitted,
  kDeleting,
  kMoved,
  kArriving,
  kCopied,
  kOpened,
  kDiscarding,
};

// See docs/internals/safety.md, rule 7.
struct ClusterHistory {
  uint64_t id = 0;
  uint64_t generation = 0;
  friend bool operator==(const ClusterHistory&, const ClusterHistory&) = default;
};

struct MoveRecord {
  MoveState state = MoveState::kNone;
  uint64_t id = 0;
  uint64_t version = 0;  // zero until the namespace's first move
  ClusterHistory source;
  ClusterHistory destination;
  Revision revision;
  uint64_t digest = 0;
  // These say what the namespace was before, for a move that is undone.
  bool was_closed = false;
  bool had_moved = false;

  // Holders may still give back, and write what their claims guard.
  [[nodiscard]] bool is_draining() const { return state >= MoveState::kClosing && state <= MoveState::kExpiring; }
  // Nothing is granted, and nobody may write, not even root. is_draining() has the exceptions.
  [[nodiscard]] bool blocks_writes() const { return state != MoveState::kNone && state != MoveState::kOpened; }
  // The other cluster may still need this record.
  [[nodiscard]] bool is_unfinished() const { return state != MoveState::kNone && state != MoveState::kMoved; }
  [[nodiscard]] const ClusterHistory& other_cluster() const {
    return state >= MoveState::kArriving ? source : destination;
  }
  friend bool operator==(const MoveRecord&, const MoveRecord&) = default;
};

}  // namespace conclave::keyspace
