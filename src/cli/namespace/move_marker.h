// A key on each of the two clusters tells how far the move of a namespace has come. The source's decides: the
// namespace has moved once it says so. docs/internals/namespaces.md has the steps.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cli/calls/endpoints.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {

inline constexpr std::string_view kMoveMarkerPrefix = "/conclave-move/";

struct MoveMarker {
  enum class State : uint8_t {
    kNone,
    kLeaving,   // at the source
    kAborted,   // at the source, until the namespace is open again
    kMoved,     // at the source, for good
    kArriving,  // at the destination, whose ImportWriter appends its position
  };
  State state = State::kNone;
  uint64_t other_cluster = 0;
  int64_t wait_ms = 0;  // how long a holder that the move has ended may believe that it still holds
  int64_t mod_revision = 0;

  [[nodiscard]] std::string encode() const;
  // Completes a sentence that begins with the namespace.
  [[nodiscard]] std::string describe() const;
};

[[nodiscard]] std::string move_marker_key(const std::string& name);
[[nodiscard]] etcdserverpb::Compare compare_move_marker(const std::string& name, const MoveMarker& marker);
[[nodiscard]] Failure move_taken_over();

[[nodiscard]] Outcome<MoveMarker> read_move_marker(Endpoints& cluster, const std::string& name);
// Fails with move_taken_over() unless the marker is still `before`. The state kNone deletes it.
[[nodiscard]] Outcome<MoveMarker> replace_move_marker(Endpoints& cluster, const std::string& name,
                                                      const MoveMarker& before, MoveMarker after);

}  // namespace conclave::cli
